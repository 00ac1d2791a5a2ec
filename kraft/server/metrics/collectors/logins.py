"""Collects the logins of a broker's SASL listeners."""

from kraft.server.broker.network.login_report import LoginReport
from kraft.server.metrics.catalogue import LoginMetrics
from kraft.server.metrics.collectors.connections import PROCESSOR
from kraft.server.metrics.exposition import Exposition


async def collect_logins(report: LoginReport, out: Exposition) -> None:
    """Add the counts of each listener."""
    for listener, counts in report.counts.items():
        repeats = counts.successful_reauthentications
        for metric, value in (
            (LoginMetrics.SUCCESSFUL, counts.successful),
            (LoginMetrics.WITHOUT_REAUTHENTICATION, counts.successful_without_reauthentication),
            (LoginMetrics.FAILED, counts.failed),
            (LoginMetrics.REPEATED, repeats),
            (LoginMetrics.FAILED_REPEATS, counts.failed_reauthentications),
            (LoginMetrics.REPEAT_TIME, 1000 * counts.reauthentication_seconds / max(1, repeats)),
            (LoginMetrics.EXPIRED, counts.expired),
        ):
            out.add(metric, value, listener, PROCESSOR)
        out.add(LoginMetrics.REVOKED, counts.revoked, listener)
