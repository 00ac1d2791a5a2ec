"""The lists of events, findings, routes and settings are those of the code."""

from pathlib import Path

import pytest

from tests.docs.lists import findings
from tests.docs.lists.pages import PAGES


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_page_is_current(page: Path) -> None:
    assert page.read_text(encoding="utf-8") == PAGES[page](), "run make generate"


def test_a_finding_that_only_the_code_or_only_the_table_has_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    renamed = findings.CONDITIONS.read_text(encoding="utf-8").replace('"no-quorum"', '"lost-quorum"')
    monkeypatch.setattr(findings, "CONDITIONS", tmp_path / "findings.toml")
    findings.CONDITIONS.write_text(renamed, encoding="utf-8")
    with pytest.raises(ValueError, match=r"\['lost-quorum', 'no-quorum'\]"):
        findings.page()
