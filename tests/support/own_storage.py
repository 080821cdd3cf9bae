"""The storage of the page `docs/own_storage.md`."""

from tests.support.manual import code_with

CODE = code_with("own_storage.md", "class TableStorage")
_names = {"__name__": __name__}
exec(CODE, _names)
TableStorage = _names["TableStorage"]
