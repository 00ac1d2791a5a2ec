"""The generated page of the metrics."""

from kraft.server.metrics.reference_page import render
from tests.docs.snippets import ROOT


def test_the_page_lists_the_catalogue() -> None:
    assert (ROOT / "docs/metrics.md").read_text(encoding="utf-8") == render(), "run make generate"
