"""Chooses the produced batches whose records are checked, on a broker that does not check all of them.

With uncompiled kernels, checking every record would cost many times more than the rest of an append. A broken
producer is usually broken from its first batch, so batches are sampled, for each connection and codec:

1. The first FIRST_BATCHES batches are decoded, or fewer if one of them has ENOUGH_RECORDS records.
2. After these, one batch in SAMPLE_INTERVAL is decoded.
3. After an invalid record, the next SAMPLE_INTERVAL batches are decoded.

In cases 1 and 2, a large batch is not decoded if it would wait for another batch. After a failover, all
producers send their first batches at once.

`logstore.preparation` lists the batches that are always decoded.
"""

from typing import Final

from kraft.server.broker.network.session import ClientSession

FIRST_BATCHES: Final = 3
ENOUGH_RECORDS: Final = 200
SAMPLE_INTERVAL: Final = 2000


def is_sampled(session: ClientSession, codec: int) -> bool:
    """Whether the client's next batch of this codec is decoded."""
    batches = session.accepted_batches[codec]
    return batches < FIRST_BATCHES or not batches % SAMPLE_INTERVAL


def note_accepted(session: ClientSession, codec: int, records: int) -> None:
    """Count an appended batch with this many records."""
    batches = session.accepted_batches[codec]
    ends_first_batches = records >= ENOUGH_RECORDS and 0 <= batches < FIRST_BATCHES
    session.accepted_batches[codec] = FIRST_BATCHES if ends_first_batches else batches + 1


def note_invalid(session: ClientSession) -> None:
    """Have the client's next SAMPLE_INTERVAL batches of each codec decoded."""
    session.accepted_batches = [-SAMPLE_INTERVAL] * len(session.accepted_batches)


def is_trusted(session: ClientSession) -> bool:
    """Whether the client has made up for each invalid record."""
    return min(session.accepted_batches) >= 0
