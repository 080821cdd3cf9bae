"""`Secrets`: masks known secret values in the texts that quote them."""

from __future__ import annotations

import json
import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import takewhile
from operator import eq

from bunqueue_py.core.util.display import HIDDEN

SHORTEST_SECRET = 4
"""Shorter values are not looked for in errors and logs, where they would match by chance."""
SHORTEST_COPY = 8
"""A shorter text is not masked in other fields, nor as a part of a secret without a mark of the
cut. It is likely to be an ordinary word, and masking that word would give the secret away."""

_CUT_MARKS = ("...", "…", "***")
# This pattern matches how `as_json_value` writes bytes.
_BYTES = re.compile(r"""b(['"])(?P<escaped>(?:[ -\[\]-~]|\\[\\'tnr]|\\x[0-9a-f]{2})*)\1""")
_URL_ESCAPE = re.compile(r"%(?:25)*([0-9a-fA-F]{2})")
"""An address within an address is encoded twice, which turns each % into %25."""

Span = tuple[int, int]


def _spellings(secret: str) -> Iterator[str]:
    """Yields the ways in which a text may quote a value, apart from URL escapes."""
    if match := _BYTES.fullmatch(secret):
        yield match["escaped"]
        raw = match["escaped"].encode().decode("unicode_escape").encode("latin-1")
        yield raw.decode("latin-1")
        secret = raw.decode(errors="replace")
    if len(secret) >= SHORTEST_SECRET:
        yield from (secret, repr(secret)[1:-1], json.dumps(secret)[1:-1])
        yield from secret.splitlines()  # A stack trace keeps only its last lines.
        # `_UrlDecoded` has one character for each byte, and a form writes a space as a plus.
        as_bytes = secret.encode(errors="replace").decode("latin-1")
        for spelling in (as_bytes, as_bytes.replace(" ", "+")):
            # It also decodes the escapes that are part of the secret itself.
            yield from (spelling, _without_escapes(spelling))


def _without_escapes(text: str) -> str:
    return _URL_ESCAPE.sub(lambda escape: chr(int(escape[1], 16)), text)


def _candidates(wanted: set[str], sizes: Iterable[int], text: str) -> set[str]:
    """Returns at least those wanted texts that the text contains. `sizes` are their lengths. Data
    can have thousands of secrets and of short texts, and trying every pair would take seconds."""
    starts = {size: range(len(text) - size + 1) for size in sizes}
    if sum(map(len, starts.values())) >= len(wanted):
        return wanted
    return wanted & {text[start : start + size] for size in starts for start in starts[size]}


class Secrets:
    """Masks the values that have at least `shortest` characters, also if they are URL-encoded.
    With `may_be_cut`, it also masks the beginning or the end of a value."""

    def __init__(
        self, values: Iterable[str], shortest: int = SHORTEST_SECRET, *, may_be_cut: bool = True
    ) -> None:
        long_enough = (value for value in values if len(value) >= shortest)
        self._texts = {t for value in long_enough for t in _spellings(value) if len(t) >= shortest}
        self._sizes = set(map(len, self._texts))
        self._may_be_cut = may_be_cut

    def __bool__(self) -> bool:
        return bool(self._texts)

    @cached_property
    def _beginnings(self) -> _Beginnings:
        return _Beginnings(self._texts)

    @cached_property
    def _reversed_ends(self) -> _Beginnings:
        return _Beginnings(text[::-1] for text in self._texts)

    def replace_in(self, text: str) -> str:
        if not self._texts:
            return text
        spans = list(self._find(text))
        if _URL_ESCAPE.search(text):
            decoded = _UrlDecoded(text)
            spans += map(decoded.in_original, self._find(decoded.text))
        pieces: list[str] = []
        position = 0
        for start, end in sorted(spans):
            if start >= position:
                pieces += text[position:start], HIDDEN
            position = max(position, end)
        return "".join([*pieces, text[position:]])

    def _find(self, text: str) -> Iterator[Span]:
        for secret in _candidates(self._texts, self._sizes, text):
            start = text.find(secret)
            while start >= 0:
                yield start, start + len(secret)
                start = text.find(secret, start + len(secret))
        if self._may_be_cut:
            yield from self._beginnings.find(text)
            size = len(text)
            ends = self._reversed_ends.find(text[::-1])
            yield from ((size - end, size - start) for start, end in ends)


class _Beginnings:
    """Finds the beginnings of secrets in a text."""

    def __init__(self, secrets: Iterable[str]) -> None:
        self._sorted = sorted(secrets)
        self._heads = {secret[:SHORTEST_SECRET] for secret in self._sorted}
        self._max_size = max(map(len, self._sorted))

    def find(self, text: str) -> Iterator[Span]:
        for head in _candidates(self._heads, [SHORTEST_SECRET], text):
            start = text.find(head)
            while start >= 0:
                end = start + self._common_size(text[start : start + self._max_size])
                is_secret = end - start >= SHORTEST_COPY or text.startswith(_CUT_MARKS, end)
                if is_secret:
                    yield start, end
                start = text.find(head, end if is_secret else start + 1)

    def _common_size(self, text: str) -> int:
        """Returns the length of the longest beginning that the text shares with a secret."""
        index = bisect_left(self._sorted, text)
        neighbours = self._sorted[max(0, index - 1) : index + 1]
        return max(sum(takewhile(bool, map(eq, text, secret))) for secret in neighbours)


class _UrlDecoded:
    """A text in which each URL escape is replaced by one character."""

    def __init__(self, original: str) -> None:
        self.text = _without_escapes(original)
        #: the position after each replaced escape, and by how much the text has shrunk until there
        self._positions = [0]
        self._shrunk = [0]
        for escape in _URL_ESCAPE.finditer(original):
            self._shrunk.append(self._shrunk[-1] + len(escape[0]) - 1)
            self._positions.append(escape.end() - self._shrunk[-1])

    def in_original(self, span: Span) -> Span:
        start, end = (at + self._shrunk[bisect_right(self._positions, at) - 1] for at in span)
        return start, end
