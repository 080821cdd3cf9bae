"""The tests that fail under Wine 8 for what Wine lacks. `conftest.py` skips them there only.

A test that fails on Windows itself does not belong here: fix it, or mark it `posix`.
"""

import ctypes
import sys

IS_WINE = sys.platform == "win32" and hasattr(ctypes.CDLL("ntdll"), "wine_get_version")

NO_LINKS = "os.symlink reports success and makes no link"

GAPS = {
    "test_every_spelling_of_a_path_leads_to_the_same_file": NO_LINKS,
    "test_a_link_to_a_missing_file_creates_that_file": NO_LINKS,
    "test_a_backup_to_a_link_replaces_the_file_behind_it": NO_LINKS,
    "test_a_backup_to_the_file_itself_is_refused_under_any_name": NO_LINKS,
    "test_different_paths_to_one_file_are_treated_as_the_same_file": NO_LINKS,
}
"""The reason for each name of a test, with or without its `[parameters]`."""
