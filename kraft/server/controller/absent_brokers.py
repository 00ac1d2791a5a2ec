"""Warns of a broker that has left with its replicas, and stays away for longer than a restart takes.

A broker that stops cleanly causes no other warning, as when `kubectl scale` removes its pod.
"""

from typing import Final

from kraft.process.events import Events
from metadata.autopilot.survey import ReplicaCounts

REPORT_AFTER: Final = 20.0
"""Seconds of absence after which the autopilot's next decision reports a broker."""
_ADVICE: Final = (
    "Start the broker. To remove it, run `kraft brokers drain` first. On Kubernetes, restore the number of "
    "pods, keep their volume claims, and scale down with `helm upgrade`."
)


class AbsentBrokers:
    """Reports each absence once in a controller's term."""

    def __init__(self) -> None:
        self._since: dict[int, float] = {}
        self._reported: set[int] = set()
        self._events = Events("controller")

    def note(self, survey: ReplicaCounts, now: float) -> None:
        """Log the new absences in a survey. `now` is monotonic seconds."""
        brokers = survey.image.brokers
        self._since = {
            broker_id: self._since.get(broker_id, now)
            for broker_id, load in survey.loads.items()
            if brokers[broker_id].fenced and load.before.replicas
        }
        overdue = {broker_id for broker_id, since in self._since.items() if now - since >= REPORT_AFTER}
        for broker_id in sorted(overdue - self._reported):
            held = survey.loads[broker_id].before
            self._events.warning(
                "broker.absent",
                broker=broker_id,
                host=brokers[broker_id].node_endpoint.host,
                replicas=held.replicas,
                without_leader=held.leaderless,
                advice=_ADVICE,
            )
        self._reported = overdue
