"""Writes the pages of the lists."""

from tests.docs.lists.pages import PAGES

for path, render in PAGES.items():
    path.write_text(render(), encoding="utf-8")
