"""Writes the report of a run into a directory: a page and a picture."""

import importlib.util
from pathlib import Path

from chaos.report.report import RunRecord
from kraft.system.extras import how_to_get

HTML_NAME = "report.html"
PNG_NAME = "report.png"


class ReportError(Exception):
    """The report cannot be written; the message names what is missing."""


def require_drawing() -> None:
    """Raises ReportError if matplotlib is not installed. Call this before a long run."""
    if importlib.util.find_spec("matplotlib") is None:
        raise ReportError(f"a report needs matplotlib: {how_to_get('chaos')}")


def write_report(record: RunRecord, directory: Path) -> tuple[Path, Path]:
    """Write `report.html` and `report.png` into `directory`, creating it if needed. Returns both paths.

    Raises ReportError without matplotlib, and OSError.
    """
    require_drawing()
    from chaos.report.drawing import draw_png, draw_svg
    from chaos.report.page import page

    directory.mkdir(parents=True, exist_ok=True)
    html = directory / HTML_NAME
    png = directory / PNG_NAME
    html.write_text(page(record, draw_svg(record)), encoding="utf-8")
    draw_png(record, png)
    return html, png
