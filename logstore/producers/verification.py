"""Guards the start of a transaction in a partition (KIP-890, first part).

A batch may open a transaction only after the coordinator has confirmed the partition. Otherwise no marker
would come, and the last stable offset would hang. A marker revokes a pending verification, so a late
confirmation opens nothing.

A producer without state may start at any sequence. If its first batch is rejected temporarily, the second
must not overtake it. The lowest requested sequence is therefore kept until a batch or marker is written. In
version 2 transactions that sequence is always 0. Source: Kafka's `VerificationGuard` and
`VerificationStateEntry`.
"""

NO_SEQUENCE = -1


class Verification:
    """A pending verification, compared by identity."""

    __slots__ = ("epoch", "producer_id")

    def __init__(self, producer_id: int, epoch: int) -> None:
        self.producer_id = producer_id
        self.epoch = epoch


class _LowestSequence:
    """The lowest sequence requested in a producer epoch. `seen_ms` is when `expire` first saw it."""

    __slots__ = ("epoch", "seen_ms", "sequence")

    def __init__(self, epoch: int, sequence: int) -> None:
        self.epoch = epoch
        self.sequence = sequence
        self.seen_ms: int | None = None


class Verifications:
    """One partition's pending and granted verifications, with their lowest sequences."""

    __slots__ = ("_asked", "_first", "_granted")

    def __init__(self) -> None:
        self._asked: dict[int, Verification] = {}
        self._granted: dict[int, int] = {}
        self._first: dict[int, _LowestSequence] = {}

    def __len__(self) -> int:
        return len(self._asked) + len(self._granted) + len(self._first)

    def start(self, producer_id: int, epoch: int, sequence: int = NO_SEQUENCE) -> Verification:
        """Start a verification. A producer without state may not start above `sequence`.

        A pending verification of the same epoch is reused. A verification of an older epoch is revoked.
        """
        if sequence != NO_SEQUENCE:
            first = self._first.get(producer_id)
            if first is None or first.epoch < epoch or (first.epoch == epoch and sequence < first.sequence):
                self._first[producer_id] = _LowestSequence(epoch, sequence)
        known = self._asked.get(producer_id)
        if known is not None and known.epoch == epoch:
            return known
        verification = Verification(producer_id, epoch)
        if known is None or known.epoch < epoch:
            self._asked[producer_id] = verification
        return verification

    def grant(self, verification: Verification) -> bool:
        """Record the coordinator's confirmation; return False if the verification was revoked."""
        if self._asked.get(verification.producer_id) is not verification:
            return False
        self._granted[verification.producer_id] = verification.epoch
        return True

    def is_granted(self, producer_id: int, epoch: int) -> bool:
        """Whether this producer epoch may open a transaction."""
        return self._granted.get(producer_id) == epoch

    def overtakes(self, producer_id: int, epoch: int, sequence: int) -> bool:
        """Whether a batch at `sequence` would overtake an earlier batch that awaits verification."""
        first = self._first.get(producer_id)
        return first is not None and first.epoch == epoch and first.sequence < sequence

    def revoke(self, producer_id: int) -> None:
        """Revoke a failed or unneeded verification."""
        self._asked.pop(producer_id, None)
        self._granted.pop(producer_id, None)

    def forget(self, producer_id: int) -> None:
        """Drop a producer's verification state after a batch or marker was written."""
        self.revoke(producer_id)
        self._first.pop(producer_id, None)

    def expire(self, now_ms: int, expiration_ms: int) -> None:
        """Expire old verifications that led to no write."""
        for producer_id, first in tuple(self._first.items()):
            if first.seen_ms is None:
                first.seen_ms = now_ms
            elif now_ms - first.seen_ms >= expiration_ms:
                del self._first[producer_id]
