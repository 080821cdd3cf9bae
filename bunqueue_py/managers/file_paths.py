"""Checks the path of a queue's file. It imports no storage, so `Tasks("jobs.db")` stays cheap.

These checks are not in `storage`, so that `Tasks("jobs.db")` can make them without importing it.
"""

from __future__ import annotations

import os
import re

from bunqueue_py._arguments import shown
from bunqueue_py.errors import StorageError, ValidationError
from bunqueue_py.managers.addresses import WITHOUT_SCHEME, is_postgres_address, without_address
from bunqueue_py.types import PathInput

MAX_PATH_BYTES = 480
MAX_NAME_BYTES = 230
"""SQLite allows paths of 512 bytes, and file systems names of 255. These limits leave room for
endings such as `-wal`."""
_MAX_EXAMINED = 2048
"""A longer text is refused unread, because the patterns below take quadratic time."""


def absolute(path: PathInput, option: str = "storage") -> str:
    """Returns `path` as an absolute path, without looking at any file. Raises `ValidationError` for
    a value that cannot name a file. `option` is the name of the option in error messages."""
    text = path_text(path, option)
    if not text:
        raise ValidationError(f"{option} must name a file, not be empty; None keeps jobs in memory")
    if text == ":memory:":
        raise ValidationError(f'{option} must not be ":memory:"; None keeps jobs in memory')
    if text.startswith("file:"):
        raise ValidationError(f"{option} must be a path rather than a URI, not {shown(text)}")
    if text.endswith(("/", os.sep)):
        raise ValidationError(f"{option} must name a file rather than a folder, not {shown(text)}")
    text = join_current_folder(text, option)
    check_length(text, option)
    return text


def path_text(path: object, option: str) -> str:
    """Returns `path` as text. Raises `ValidationError` for another type, a URL, and text that
    cannot be a file's name."""
    try:
        text = os.fsdecode(path)  # type: ignore[arg-type]
        if len(text) > _MAX_EXAMINED:
            raise ValidationError(
                f"{option} must have at most {MAX_PATH_BYTES} bytes, not {len(text):,} characters"
            )
        _refuse_setting(text, option)
        _refuse_address(text, option)
        _refuse_password(text, option)
        os.fsencode(text)
    except TypeError:  # also if `__fspath__` returns another type
        raise ValidationError(
            f"{option} must be a path, as str, bytes or Path, not {without_address(path)}"
        ) from None
    except UnicodeError as error:
        raise ValidationError(
            f"{option} must be text that can be encoded as a file's name, not {shown(path)}"
        ) from error
    if "\0" in text:
        raise ValidationError(f"{option} must not contain NUL, as {shown(text)} does")
    return text


# `Path` turns "//" into one separator. A "scheme" of one letter is a drive on Windows.
_ADDRESS = re.compile(r"([A-Za-z][A-Za-z0-9+.-]+):/(?:/(.*)|.*@|.*[?&]password=)", re.S)
_KEYWORDS = re.compile(
    r"""[\s"']* (?: data\ source \s*=
        | (?: host | hostaddr | port | dbname | user | password | passfile | service | options
            | ssl\w+ | \w+_timeout | application_name | target_session_attrs
            | server | database | username | dsn | driver
          ) \s*= (?! [^\s;]* \.(?:db|sqlite3?)$ )
        | [\w\ ]+ = [^/;=]* [\s;] \w+ \s*= (?! .* \.(?:db|sqlite3?)$ )  # any two pairs
    )""",
    re.I | re.X,
)
"""Matches the start of a connection string of libpq, ODBC or .NET, but not `user=17.db`."""
_VARIABLE = re.compile(r"\$\{.+\}|\$\(\w+\)|\{\{.+\}\}|^\$[A-Z_][A-Z0-9_]*$|^%\w+%$")


def _refuse_setting(text: str, option: str) -> None:
    """Raises `ValidationError` for a connection string, an address without its scheme, or a
    variable that was not expanded: a new file of that name would hide the mistake. The message
    leaves out the text, which may contain a password."""
    start = text[:MAX_PATH_BYTES]
    if _KEYWORDS.match(start):
        problem = "a connection string of keywords: write postgresql://user:password@host/database"
    elif _VARIABLE.search(start):
        problem = "a variable that was not expanded: pass its value"
    elif WITHOUT_SCHEME.match(text.replace(os.sep, "/")):
        problem = "an address without its scheme: begin an address with postgresql://"
    else:
        return
    if not (os.path.lexists(text) or os.path.isdir(os.path.dirname(text))):
        raise ValidationError(f"{option} looks like {problem}. For a file, give an absolute path")


_TAKE_ADDRESSES = ("storage", "--at")
"""The options that take the address of a database as well as a path."""


def _refuse_address(text: str, option: str) -> None:
    """Raises `ValidationError` for the address of a server, and for a path written as a URL. The
    message leaves out whatever may contain a password."""
    match = _ADDRESS.search(text.replace(os.sep, "/"))
    if match is None:
        return
    scheme, location = match.groups(default="")
    begins = match.start() == 0 and text.startswith("://", len(scheme))
    if not begins and os.path.isdir(os.path.dirname(text)):
        return  # It only looks like an address: a folder of that name exists.
    place = location.partition("?")[0]
    if scheme.partition("+")[0].lower() not in ("sqlite", "file") or "@" in place:
        wanted = "the path of a file"
        if option in _TAKE_ADDRESSES:
            wanted += " or a str that begins with postgresql://"
            if match.start() and is_postgres_address(text[match.start() :]):
                raise ValidationError(
                    f"{option} must begin with {scheme}://: remove the prefix, such as jdbc:"
                )
        raise ValidationError(f"{option} must be {wanted}, not an address such as {scheme}://...")
    if scheme.lower() != "file":
        place = place.removeprefix("/")  # sqlite:///jobs.db is relative, sqlite:////jobs.db is not
    hint = "None keeps jobs in memory" if place in ("", ":memory:") else f"write {shown(place)}"
    raise ValidationError(f"{option} must be a path, not a URL ({scheme}://...): {hint}")


def _refuse_password(text: str, option: str) -> None:
    """Raises `ValidationError` for any other text that may have `user:password@`, such as an
    address with a mistyped `://`. Later errors would show the password."""
    if not _has_password(os.path.splitdrive(text)[1]) or os.path.lexists(text):
        return
    folder, name = os.path.split(text)
    if not os.path.isdir(folder) or (_has_password(name) and not os.path.isabs(text)):
        raise ValidationError(
            f"{option} looks like a mistyped address with a password: begin an address with "
            "postgresql://. For a file, give an absolute path in a folder that exists"
        )


def _has_password(text: str) -> bool:
    return "@" in text.partition(":")[2]


_STRAY_CHARACTERS = re.compile(
    r"""[\r\n"] | '$ | [/\\]'.*'[/\\]  # a line break or quotes
    | \s$ | [/\\]\s[^/\\]*$  # a space after or before the file's name
    | \.(?:db|sqlite)3? '? \s+\# | \s\#\s[a-z]{2}[^/\\.]*$  # a comment""",
    re.X,
)
"""Matches what env files leave in an absolute path, but not the apostrophe in `Ada's jobs`."""


def refuse_mistyped_file(path: str, given_path: str) -> None:
    """Raises `ValidationError` if the queue's file does not exist, and its name is evidently a
    mistake: a new, empty queue would hide it. `path` is `given_path` as an absolute path."""
    if os.path.lexists(path):
        return
    if _STRAY_CHARACTERS.search(path):
        raise ValidationError(
            f"the path {path!r} contains quotes, a stray space, a comment or a line break. If it "
            "comes from an env file, remove them there, and save that file with Unix line endings. "
            "If the name is intended, first create an empty file with it"
        )
    if given_path.startswith("jdbc:"):
        raise ValidationError("storage must be the path of a file, without a prefix such as jdbc:")
    if given_path.lower().strip(":") in ("memory", "postgres", "postgresql"):
        raise ValidationError(
            f"storage {given_path!r} would create an SQLite file of that name. For another "
            f"storage, pass MemoryStorage() or a postgresql:// address; for this file, write "
            f"'./{given_path}'"
        )


def join_current_folder(text: str, option: str) -> str:
    """Makes the path absolute. Raises `StorageError` if the current folder was deleted, as can
    happen to a daemon."""
    if os.path.isabs(text) and os.name != "nt":
        return text
    try:
        return os.path.join(os.getcwd(), text)
    except OSError as error:
        raise StorageError(
            f"{option} {shown(text)} is relative to the current folder, which cannot be "
            f"determined: {error.strerror}"
        ) from error


def check_length(text: str, option: str) -> None:
    size = len(os.fsencode(text))
    name_size = len(os.fsencode(os.path.basename(text)))
    if size > MAX_PATH_BYTES or name_size > MAX_NAME_BYTES:
        raise ValidationError(
            f"{option} must have at most {MAX_PATH_BYTES} bytes, {MAX_NAME_BYTES} of them in the "
            f"file's name, not {size} and {name_size}: {shown(text)}"
        )
