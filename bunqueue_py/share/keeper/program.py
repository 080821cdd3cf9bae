"""The keeper's script: `python -S program.py FILE`. The script ignores `FILE`, which is there only
so that tools such as `ps` show it.

The first line of the standard input has the parent's `sys.path` and release, as JSON. That line
and the text of a refusal are all that a keeper and a parent of different releases exchange.
"""

import sys


def main() -> None:
    # Python has put this folder first, where its modules could hide those of the standard library.
    if not getattr(sys.flags, "safe_path", False):
        del sys.path[0]

    import json
    import os
    import signal
    from contextlib import suppress

    # The parent decides when the keeper ends; see `core/util/signals.py`.
    for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK"):
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), signal.SIG_IGN)

    # The pipes get new descriptors, so that nothing else reads from them or prints to them.
    from_parent = os.fdopen(os.dup(0), "rb", buffering=0)
    to_parent = os.fdopen(os.dup(1), "wb", buffering=0)
    nothing = os.open(os.devnull, os.O_RDWR)
    os.dup2(nothing, 0)
    os.dup2(nothing, 1)

    try:
        folders, parents_release = json.loads(from_parent.readline())
        # The standard library stays first, because the application may have its own `queue.py`.
        sys.path += folders
        from bunqueue_py.share.keeper import messages, service

        if messages.release() != parents_release:
            raise ImportError(
                f"the installed bunqueue_py is {messages.release()}, and this process runs "
                f"{parents_release}"
            )
    except Exception as error:  # A deployment may be replacing the package's files right now.
        with suppress(OSError):  # The parent may have ended already.
            to_parent.write(f"{type(error).__name__}: {error}\n".encode(errors="replace"))
    else:
        service.serve(from_parent, to_parent)
    # The exit code is always 0, because gunicorn's master halts when a child exits with 3 or 4.
    # A regular exit is not possible while a thread reads from the parent.
    os._exit(0)


if __name__ == "__main__":
    main()
