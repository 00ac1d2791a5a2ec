"""The function that renders each page."""

from tests.docs.lists import console_metrics, events, findings, foreign_settings, http_routes, routes
from tests.docs.snippets import ROOT

PAGES = {
    ROOT / "docs/events.md": events.page,
    ROOT / "docs/admin/findings.md": findings.page,
    ROOT / "docs/admin/console-routes.md": routes.page,
    ROOT / "docs/admin/console-metrics.md": console_metrics.page,
    ROOT / "docs/http-routes.md": http_routes.page,
    ROOT / "docs/sdk/foreign-settings.md": foreign_settings.page,
}
