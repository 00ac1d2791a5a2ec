"""The pages name what the code has, and lead to each other."""

import re
from collections.abc import Iterator
from pathlib import Path

from tests.docs.command_lines import all_commands
from tests.docs.snippets import ROOT

DOCS = ROOT / "docs"
PAGES = [ROOT / "README.md", *sorted(DOCS.rglob("*.md"))]


def text_of(page: Path) -> str:
    return page.read_text(encoding="utf-8")


def test_the_rule_for_changes_lists_the_commands_that_preview_by_default() -> None:
    (listed,) = re.findall(r"^\| previews \|(.*)\|$", text_of(DOCS / "cli.md"), re.MULTILINE)
    previewing = {
        name
        for name, command in all_commands().items()
        if any("--execute" in each.opts and "preview" in each.help for each in command.params)
    }
    assert set(re.findall(r"`(.*?)`", listed)) == previewing


def links_of(page: Path) -> Iterator[tuple[Path, str]]:
    """The file and the anchor of each relative link."""
    prose = re.sub(r"```.*?```|`[^`]*`", "", text_of(page), flags=re.DOTALL)
    for target, anchor in re.findall(r"\]\((?!\w+:)([^)#\s]*)#?([^)\s]*)\)", prose):
        yield (page.parent / target).resolve() if target else page, anchor


def anchors_of(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", text_of(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def test_each_link_leads_to_a_file_and_a_heading() -> None:
    broken = [
        f"{page.name}: {target.name}#{anchor}"
        for page in {*PAGES, *ROOT.glob("*.md"), *ROOT.glob("[a-z]*/*.md")}
        for target, anchor in links_of(page)
        if not target.exists() or (anchor and anchor not in anchors_of(target))
    ]
    assert broken == []


def test_each_page_that_a_message_or_a_comment_names_has_that_heading() -> None:
    packages = [each.parent for each in ROOT.glob("*/__init__.py") if each.parent.name != "tests"]
    sources = [*ROOT.glob("deploy/*.*"), *(file for package in packages for file in package.rglob("*.py"))]
    named = {
        (ROOT / page, anchor)
        for source in sources
        for page, anchor in re.findall(r"(docs/[\w/-]+\.md)#?([\w-]*)", text_of(source))
    }
    assert any(anchor for _, anchor in named)
    broken = [
        f"{page}#{anchor}"
        for page, anchor in named
        if not page.exists() or (anchor and anchor not in anchors_of(page))
    ]
    assert broken == []


def test_each_alert_has_the_form_that_github_renders() -> None:
    """The site also accepts titles, other kinds and alerts inside lists, which GitHub shows as plain text."""
    malformed = [
        f"{page.name}: {line}"
        for page in PAGES
        for line in re.findall(r"^ *> *\[!.*", text_of(page), re.MULTILINE)
        if line not in ("> [!WARNING]", "> [!NOTE]", "> [!TIP]")
    ]
    assert malformed == []


def test_the_index_leads_to_each_page() -> None:
    index = DOCS / "README.md"
    assert {*PAGES} - {index} - {target for target, _ in links_of(index)} == set()
