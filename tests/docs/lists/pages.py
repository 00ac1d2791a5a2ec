"""The function that renders each page."""

from __future__ import annotations

from tests.docs.lists import events, findings, routes
from tests.docs.snippets import ROOT

PAGES = {
    ROOT / "docs/events.md": events.page,
    ROOT / "docs/admin/findings.md": findings.page,
    ROOT / "docs/admin/console-routes.md": routes.page,
}
