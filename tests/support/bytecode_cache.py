"""A bytecode cache outside the sources, for runs with PYTHONDONTWRITEBYTECODE.

Without a cache, each run would compile all tests, and each of the hundreds of interpreters that
the tests start would compile the package.
"""

import atexit
import os
import shutil
import stat
import sys
import tempfile
from contextlib import suppress
from pathlib import Path


def use_bytecode_cache() -> None:
    """Makes this process and its children use the cache."""
    folder = cache_folder(Path(tempfile.gettempdir()))
    remove_orphans(folder, Path(folder.anchor))
    os.environ["PYTHONPYCACHEPREFIX"] = sys.pycache_prefix = str(folder)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False


def cache_folder(parent: Path) -> Path:
    """Returns this user's lasting folder. Python runs the code that it finds there, so a folder
    that is not known to be private is replaced by one that lasts for this run only."""
    if os.name == "posix":
        folder = parent / f"bunqueue-compiled-{os.geteuid()}"
        with suppress(FileExistsError):
            folder.mkdir(mode=0o700)
        found = folder.lstat()
        is_private = found.st_uid == os.geteuid() and not found.st_mode & 0o077
        if stat.S_ISDIR(found.st_mode) and is_private:
            return folder
    folder = Path(tempfile.mkdtemp(prefix="bunqueue-compiled-", dir=parent))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder


def remove_orphans(cache: Path, sources: Path) -> None:
    """Deletes the bytecode of folders that are gone. Tests import from temporary folders, so the
    cache would otherwise grow with every run."""
    for folder, _, _ in os.walk(cache):
        if not os.path.isdir(sources / Path(folder).relative_to(cache)):
            shutil.rmtree(folder, ignore_errors=True)
