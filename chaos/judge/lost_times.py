"""Takes back the promises that a cluster gave between its last backup and the loss of all its disks."""

from collections.abc import Iterable, Iterator, Sequence

from chaos.judge.history import Committed, Ended, Event, OffsetFetched, Outcome, Polled, Sent, Settled


def after_restores(events: Iterable[Event], losses: Sequence[tuple[float, float]]) -> Iterator[Event]:
    """The history as far as it binds the restored clusters. No client may outlive a loss.

    A loss lasts from the request of a backup until all clients are dead. Reads of that time prove nothing,
    and acknowledged writes may be gone. Their offsets may be given again. A transaction's records stay
    acknowledged: if one of them turns out to be committed, all must be there.
    """
    transactional: set[int] = set()
    for event in events:
        if isinstance(event, Sent) and event.transaction is not None:
            transactional.add(event.record)
        match event if any(start <= event.at <= end for start, end in losses) else None:
            case Polled() | OffsetFetched():
                pass
            case Settled(outcome=Outcome.ACKNOWLEDGED) as settled:
                outcome = settled.outcome if settled.record in transactional else Outcome.UNKNOWN
                yield settled._replace(outcome=outcome, offset=None)
            case Ended(outcome=Outcome.ACKNOWLEDGED) | Committed(outcome=Outcome.ACKNOWLEDGED) as answered:
                yield answered._replace(outcome=Outcome.UNKNOWN)
            case _:
                yield event
        if isinstance(event, Settled):
            transactional.discard(event.record)
