"""Collects the counts of the audit log."""

from kraft.server.metrics.catalogue import NodeMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.security.audit import AuditLog, Category


async def collect_audit(audit: AuditLog, out: Exposition) -> None:
    """Add every category, so that an alert sees the first denial as an increase."""
    for category in Category:
        out.add(NodeMetrics.AUDIT_EVENTS, audit.counts[category], category.value)
        out.add(NodeMetrics.AUDIT_OMITTED, audit.omitted[category], category.value)
