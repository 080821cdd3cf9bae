"""Builds the site into build/site: `python docs/site/build.py`, with the extra `docs`.

The pages are written to be read in the repository, so Zensical gets a copy of them. In that copy,
a linked file from outside docs/ is a page too, and Mermaid diagrams are drawn as text, because
the theme would fetch Mermaid from another host. The reference loses its generated summaries, and
mkdocstrings expands each entry in full.

The build fails on any warning, on a page that the navigation lacks, on a link or an anchor that
leads nowhere, and on a script, style or picture from another host.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

import entries
import termaid

HERE = Path(__file__).resolve().parent
DOCS = HERE.parent
ROOT = DOCS.parent
SITE = ROOT / "build" / "site"
PICTURES = {".png", ".svg"}
# Code is matched too, so that what looks like a link in there stays as it is.
CODE_OR_LINK = re.compile(r"^```.*?^```$|`[^`]+`|\]\((?P<path>[^)#:\s]+)(?=[)#])", re.M | re.S)
NUMBERED_ITEM = re.compile(r"^\d\. .*\n(?:\n?   .*\n)*", re.M)
DIAGRAM = re.compile(r"^```mermaid\n(.*?)^```$", re.M | re.S)


def place_of(source: Path) -> Path:
    """Where a file of the repository stands in the copy."""
    if source == ROOT / "README.md":
        return Path("index.md")
    if source.is_relative_to(DOCS):
        place = source.relative_to(DOCS)
    else:
        place = Path("repository", *(part.lstrip(".") for part in source.relative_to(ROOT).parts))
    return place if place.suffix in {".md", *PICTURES} else place.with_name(f"{place.name}.md")


def copy_with_links(source: Path, folder: Path) -> None:
    """Copies a file, and each file that it links to."""
    copy = folder / place_of(source)
    if copy.exists() or source == ROOT / "README.md":
        return
    copy.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, copy)
    if source.suffix in PICTURES:
        return

    def relink(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = (source.parent / match["path"]).resolve()
        if not target.is_file():
            sys.exit(f"{source.relative_to(ROOT)} links to {match['path']}, which is not a file")
        copy_with_links(target, folder)
        return "](" + Path(os.path.relpath(folder / place_of(target), copy.parent)).as_posix()

    text = source.read_text(encoding="utf-8")
    if source.parent == DOCS / "reference" / "api":
        text = entries.directives_only(text)
    if source.suffix == ".md":
        text = DIAGRAM.sub(draw, CODE_OR_LINK.sub(relink, text))
        text = NUMBERED_ITEM.sub(indent, text)
    else:
        text = f"# `{source.relative_to(ROOT).as_posix()}`\n\n````{source.suffix[1:]}\n{text}````\n"
    copy.write_text(text, encoding="utf-8")


def indent(item: re.Match[str]) -> str:
    """GitHub nests by three spaces. Zensical needs four, and an empty line before the next item."""
    return item[0].replace("\n   ", "\n    ") + "\n"


def draw(diagram: re.Match[str]) -> str:
    return f"```{{.text .diagram}}\n{termaid.render(diagram[1])}\n```"


def rank_the_guide_first(site: Path) -> None:
    """Gives the API's search results their full names, such as `bunqueue_py.Repeat.cron`.

    Zensical has no weights for pages. It prefers the titles in which the word comes early, so a
    bare `cron` would come before the guide's "Cron expressions".
    """
    file = site / "search.json"
    index = json.loads(file.read_bytes())
    for item in index["items"]:
        anchor = urlsplit(item["location"]).fragment
        if anchor.startswith("bunqueue_py."):
            item["title"] = anchor
    file.write_text(json.dumps(index), encoding="utf-8")


class Page(HTMLParser):
    """The anchors of a built page, and the addresses that it links to or loads."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.addresses: set[tuple[str, str]] = set()
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.addresses.add((tag, value))


def problems_of(site: Path) -> Iterator[str]:
    """What the built pages load from elsewhere, and their links that lead nowhere."""
    # This leaves out 404.html, which is shown at any address, so that its links are not relative.
    pages = {path: Page(path) for path in site.rglob("index.html")}
    for path, page in pages.items():
        for tag, address in sorted(page.addresses):
            url = urlsplit(address)
            if url.scheme or url.netloc:
                if url.netloc and tag != "a":
                    yield f"{path.relative_to(site)} loads {address}"
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            if target.is_dir():
                target /= "index.html"
            anchors = pages[target].anchors if target in pages else {""}
            if not target.exists() or unquote(url.fragment) not in anchors:
                yield f"{path.relative_to(site)} links to {address}, which is not there"


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    pages = sorted(DOCS.rglob("*.md"))
    listed = re.findall(r"\S+\.md$", (HERE / "mkdocs.yml").read_text(encoding="utf-8"), re.M)
    if unlisted := {place_of(page).as_posix() for page in pages} - set(listed):
        sys.exit(f"add to the navigation in docs/site/mkdocs.yml: {', '.join(sorted(unlisted))}")

    with tempfile.TemporaryDirectory() as scratch:
        work = Path(scratch).resolve()
        for page in pages:
            copy_with_links(page, work / "docs")
        shutil.copy(HERE / "mkdocs.yml", work)
        shutil.copy(HERE / "docstrings.py", work)
        shutil.copy(HERE / "style.css", work / "docs")
        shutil.copy(ROOT / "bunqueue_py" / "web" / "templates" / "icon.svg", work / "docs")
        command = [sys.executable, "-m", "zensical", "build", "--strict"]
        if status := subprocess.call(command, cwd=work, env=os.environ | {"PYTHONPATH": str(ROOT)}):
            sys.exit(status)
        if problems := "\n".join(problems_of(work / "site")):
            sys.exit(problems)
        rank_the_guide_first(work / "site")
        shutil.rmtree(SITE, ignore_errors=True)
        shutil.copytree(work / "site", SITE)
    print(f"To read it: python -m http.server -b 127.0.0.1 -d {SITE}")


if __name__ == "__main__":
    main()
