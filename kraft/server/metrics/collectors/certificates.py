"""Collects the dates on which a node's certificates expire."""

from kraft.server.metrics.catalogue import CertificateMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.security.expiry import by_expiry
from kraft.server.security.tls.node_tls import NodeTls


async def collect_certificates(tls: NodeTls, out: Exposition) -> None:
    """Add a sample for each subject in each store of each listener."""
    for certificate in by_expiry(tls.certificates()):
        out.add(
            CertificateMetrics.EXPIRY,
            certificate.not_after.timestamp(),
            certificate.listener,
            certificate.store,
            certificate.subject,
        )
