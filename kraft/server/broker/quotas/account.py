"""What a broker remembers about the quotas of one connection."""

import msgspec

from metadata.quotas.rules import Limit, QuotaKind, StoredQuotas, client_limits


class QuotaAccount(msgspec.Struct, eq=False):
    """The limits of a connection's latest request, and the connection's wait. The usage is in the buckets."""

    stored: StoredQuotas | None = None
    principal: str = ""
    client_id: str | None = None
    produce: Limit | None = None
    fetch: Limit | None = None
    request: Limit | None = None
    mutation: Limit | None = None
    is_limited: bool = False

    muted_until: float = 0.0
    """The end of the latest wait, in monotonic seconds."""
    has_produced: bool = False
    has_fetch_waited: bool = False
    """Whether the latest fetch was throttled. The next fetch is served, so that no consumer starves."""

    def look_up(self, stored: StoredQuotas, principal: str, client_id: str | None) -> bool:
        """Find the limits of this client. Returns whether they differ from the earlier limits."""
        self.stored = stored
        self.principal = principal
        self.client_id = client_id
        limits = client_limits(stored, principal.partition(":")[2], client_id or "")
        before = self.produce, self.fetch, self.request, self.mutation
        self.produce = limits.get(QuotaKind.PRODUCE)
        self.fetch = limits.get(QuotaKind.FETCH)
        self.request = limits.get(QuotaKind.REQUEST)
        self.mutation = limits.get(QuotaKind.MUTATION)
        self.is_limited = bool(limits)
        return before != (self.produce, self.fetch, self.request, self.mutation)
