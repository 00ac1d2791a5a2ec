"""Names the batches that a cleaning keeps because producer state is rebuilt from them.

The cleaned range is committed, and everything after it may still be truncated. So the state at the range's
end decides: each producer keeps its last batch there, or its last marker if its epoch has no batch. Source:
`UnifiedLog.lastRecordsOfActiveProducers`, which takes the state at the log's end.
"""

from collections.abc import Iterable

from kafkawire.records import BatchHeader
from logstore.producers.producers import RESET_PRODUCER_ID, ProducerState


class LastBatches:
    """The last batch of each producer. `states` are the unexpired producers at the cleaned range's end."""

    __slots__ = ("_markers", "_states")

    def __init__(self, states: Iterable[ProducerState] = ()) -> None:
        self._states = {state.producer_id: state for state in states}
        self._markers: dict[int, int] = {}

    def pass_marker(self, header: BatchHeader) -> None:
        """Note a marker of the dirty range, in offset order. The producer's earlier markers may then go."""
        if header.record_count and header.producer_id in self._states:
            self._markers[header.producer_id] = header.base_offset

    def holds(self, header: BatchHeader) -> bool:
        """Whether the batch holds its producer's last sequence or epoch, or resets all producers."""
        if header.is_control and header.producer_id == RESET_PRODUCER_ID:
            return True  # a new replica would learn the forgotten producers again from their batches
        state = self._states.get(header.producer_id)
        if state is None:
            return False
        if not header.is_control:
            return header.last_offset == state.last_offset
        has_no_data_batch = state.last_offset < 0
        is_last_marker = header.base_offset >= self._markers.get(header.producer_id, -1)
        return has_no_data_batch and header.producer_epoch == state.epoch and is_last_marker
