"""Keeps a starting broker out while its clock is far from the clocks of the other machines.

A broker with such a clock would take records, offsets and producers for expired, or write records that expire
at once. Its followers would delete what it deletes. A broker opens no log before it is registered.

Registrations and heartbeats state their sender's clock. Each machine has one vote. The controller may share a
machine with a broker, so its clock counts only on a side that has no other broker.
"""

from typing import Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError

TOLERANCE_MS: Final = 86_400_000
"""A hardware clock in local time is off by less."""


class _Reading(NamedTuple):
    """A clock was `lead_ms` ahead of the controller's clock. `until` is monotonic seconds."""

    lead_ms: int
    until: float


class MachineClocks:
    """The clocks that brokers have stated within the last `lifetime` seconds, by machine."""

    def __init__(self, lifetime: float) -> None:
        self._lifetime = lifetime
        self._readings: dict[int, _Reading] = {}

    def note(self, machine: int, wall_ms: int | None, now: float, now_ms: int) -> None:
        """Note a machine's clock. A broker of an earlier release states none."""
        if wall_ms is not None:
            self._readings[machine] = _Reading(wall_ms - now_ms, now + self._lifetime)

    def check(self, machine: int, wall_ms: int | None, now: float, now_ms: int) -> None:
        """Note the clock of a starting broker. Raises KafkaError(INVALID_TIMESTAMP) unless most agree."""
        if wall_ms is None:
            return
        self._readings = {
            machine_id: reading for machine_id, reading in self._readings.items() if now < reading.until
        }
        self.note(machine, wall_ms, now, now_ms)
        own = wall_ms - now_ms
        leads = [own - reading.lead_ms for other, reading in self._readings.items() if other != machine]
        near = [lead_ms for lead_ms in leads if _is_near(lead_ms)] or ([own] if _is_near(own) else [])
        far = [lead_ms for lead_ms in leads if not _is_near(lead_ms)] or ([own] if not _is_near(own) else [])
        if len(far) > len(near):
            lead = min(far, key=abs)
            raise KafkaError(
                ErrorCode.INVALID_TIMESTAMP,
                f"this machine's clock is {abs(lead) / TOLERANCE_MS:,.0f} days "
                f"{'ahead of' if lead > 0 else 'behind'} the other nodes. "
                "Correct the wrong clock, for example with NTP. The broker then starts automatically",
            )


def _is_near(lead_ms: int) -> bool:
    return abs(lead_ms) <= TOLERANCE_MS
