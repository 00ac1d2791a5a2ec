"""Reads the site's navigation from the manual's index."""

import posixpath
import re

INDEX = "docs/README.md"
_HEADING = re.compile(r"(##|###) (.+)")
_ENTRY = re.compile(r"- \[(.+?)\]\(([^)#]+)\)")

Navigation = list[dict[str, "str | Navigation"]]


def navigation_of(index: str) -> Navigation:
    """Headings become sections, and each list item that begins with a link becomes a page of its section."""
    parts: Navigation = [{"Contents": INDEX}]
    part = None
    section = None
    for line in index.splitlines():
        if heading := _HEADING.fullmatch(line):
            level, title = heading.groups()
            section = []
            if level == "##":
                part = section
                parts.append({title: part})
            else:
                part.append({title: section})
        elif section is not None and (entry := _ENTRY.match(line)):
            title, target = entry.groups()
            section.append({title: posixpath.normpath(f"docs/{target}")})
    return parts
