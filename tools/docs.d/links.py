#!/usr/bin/env python3
"""Fails if a page of a built site links to a missing file or heading of that site: links.py DIRECTORY"""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.ids: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.ids.update(value for name, value in attrs if name == "id" and value)
        self.links += [value for name, value in attrs if name in ("href", "src") and value and tag != "base"]


def main(site: Path) -> None:
    pages = {path: Page(path) for path in site.rglob("*.html")}
    problems, count = [], 0
    for path, page in pages.items():
        for url in (url for url in map(urlsplit, page.links) if not url.scheme):
            count += 1
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            target = target / "index.html" if target.is_dir() else target
            if not (target.is_file() and target.is_relative_to(site)):
                problems.append(f"{path.relative_to(site)}: {url.geturl()}: no such file")
            elif url.fragment and target in pages and unquote(url.fragment) not in pages[target].ids:
                problems.append(f"{path.relative_to(site)}: {url.geturl()}: no such heading")
    if problems or not count:
        sys.exit("\n".join(problems) or f"{site} has no links")
    print(f"checked {count} links on {len(pages)} pages")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
