#!/usr/bin/env python3
"""Copies the manual's pages, and all that they link to, into mdBook's source directory: collect.py DIRECTORY

Every file keeps its path in the repository, so the same links work in both places."""

import html
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

HOME = Path("README.md")
CONTENTS = Path("docs/README.md")


def links(page: Path, text: str) -> list[Path]:
    prose = "".join(text.split("```")[::2])
    targets = [target.partition("#")[0] for target in re.findall(r"\]\(([^)\s]+)\)", prose) if "://" not in target]
    return [Path(os.path.normpath(page.parent / target)) for target in targets if target]


def entry(page: Path) -> str:
    return f"[{page.read_text().splitlines()[0].removeprefix('# ')}]({page})"


def copy(path: Path, source: Path) -> None:
    (source / path).parent.mkdir(parents=True, exist_ok=True)
    if path.is_file():
        shutil.copyfile(path, source / path)
        return
    # A browser cannot list a directory of a site.
    listed = subprocess.run(["git", "-c", "safe.directory=*", "ls-files", "-z"], cwd=path, check=True, capture_output=True, text=True)
    names = [name for name in listed.stdout.split("\0") if name and not name.endswith(".md")]
    for name in names:
        copy(path / name, source)
    items = "".join(f'<li><a href="{name}">{name}</a></li>' for name in map(html.escape, names))
    (source / path / "index.html").write_text(f"<!doctype html><title>{path}</title><h1>{path}</h1><ul>{items}</ul>\n")


def main(source: Path) -> None:
    pages, summary = [HOME, CONTENTS], ["# Summary", "", f"[Overview]({HOME})", f"[Manual]({CONTENTS})"]
    for task, row in re.findall(r"^\| ([^|]+) \| (\[.*) \|$", CONTENTS.read_text(), re.MULTILINE):
        listed = links(CONTENTS, row)
        pages += listed
        summary += ["", f"# {task}", "", *(f"- {entry(page)}" for page in listed)]
    if unlisted := sorted(set(Path("docs").rglob("*.md")) - set(pages)):
        sys.exit(f"add these pages to the table in {CONTENTS}: {', '.join(map(str, unlisted))}")
    # This loop also visits the pages that it appends. They end the last section, which is for developers.
    for page in pages:
        copy(page, source)
        for target in links(page, page.read_text()):
            if not target.exists():
                sys.exit(f"{page} links to {target}, which does not exist")
            if target.suffix != ".md":
                copy(target, source)
            elif target not in pages:
                pages.append(target)
                summary.append(f"- {entry(target)}")
    (source / "SUMMARY.md").write_text("\n".join(summary) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
