"""Shows the examples of docstrings as code: in Markdown, a bare `>>>` begins a quotation."""

import re
from typing import Any

import griffe

EXAMPLE = re.compile(r"^>>>.*(?:\n.+)*", re.M)


class ExamplesAsCode(griffe.Extension):
    def on_instance(self, *, obj: griffe.Object, **kwargs: Any) -> None:
        if obj.docstring:
            obj.docstring.value = EXAMPLE.sub(r"```pycon\n\g<0>\n```", obj.docstring.value)
