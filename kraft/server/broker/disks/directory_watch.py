"""Keeps the metadata and this broker's log directories in agreement (KIP-858, KIP-1066).

When a directory fails:

1. Its replicas stop at once. The other directories go on.
2. Heartbeats name the directory and its replicas, until the metadata show them as offline.
3. Without that confirmation within `log.dir.failure.timeout.ms` the node stops. The broker would otherwise
   stay the leader of partitions that it cannot serve.

Cordons come from the broker's configuration, and reach the controller in the same report.
"""

from collections.abc import Callable, Collection
from typing import Final
from uuid import UUID

from kafkawire.aliases import TopicIdPartition
from kraft.process.clock import Clock
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.part import Part
from logstore.disk.storage import StorageError
from metadata.configs.broker_keys import CORDONED_LOG_DIRS
from metadata.controller.commands.all_commands import LogDirsReport, OfflineReplica
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.levels import Level, allows

_TIMEOUT: Final = "log.dir.failure.timeout.ms"


class DirectoryWatch(Part):
    """Passes each new report to `send`; None means that the metadata agree with the directories.

    `stop_replicas` is called with the replicas whose logs have gone offline.
    """

    def __init__(
        self,
        node_id: int,
        directories: LogDirectories,
        configuration: BrokerConfiguration,
        clock: Clock,
        stop_replicas: Callable[[Collection[TopicIdPartition]], None],
        send: Callable[[LogDirsReport | None], None],
    ) -> None:
        self._node_id = node_id
        self._directories = directories
        self._states = directories.states
        self._configuration = configuration
        self._clock = clock
        self._stop_replicas = stop_replicas
        self._send = send
        self._image = EMPTY_IMAGE
        self._report: LogDirsReport | None = None
        self._unconfirmed_since: float | None = None

    def metadata_received(self, image: MetadataImage) -> None:
        """Follow an image of this incarnation, before the replicas get the image. Raises StorageError."""
        before = self._image
        self._image = image
        self._states.follow(self._node_id, image.topics)
        if image.features is not before.features:
            self._states.may_go_offline = allows(image, Level.SELF_MANAGEMENT)
            if not self._states.may_go_offline:
                for path, reason in self._states.offline.items():
                    raise StorageError(path, reason)
        if image.configs is not before.configs:
            names = self._configuration.current_value(image, CORDONED_LOG_DIRS)
            assert isinstance(names, tuple)
            self._states.cordon(names)
        self._revise_report()
        self._states.insist(lambda: self._directories.memory.record(image))

    def tick(self, now: float) -> None:
        """Raise StorageError if the controller has not confirmed a failure in time."""
        since = self._unconfirmed_since
        if since is not None and now - since > self._configuration.seconds(_TIMEOUT):
            path = next(reversed(self._states.offline), self._states.paths[0])
            raise StorageError(path, f"has failed, and no controller has confirmed that within {_TIMEOUT}")

    def logs_went_offline(self) -> None:
        """Stop the replicas of `LogDirectories.offline_logs`, and report them to the controller."""
        self._stop_replicas(self._directories.offline_logs)
        self._revise_report()

    def _revise_report(self) -> None:
        states = self._states
        broker = self._image.brokers.get(self._node_id)
        if broker is None or not states.may_go_offline:
            return
        offline = tuple(states.ids[path] for path in states.offline if path in states.ids)
        cordoned = tuple(
            directory_id
            for path, directory_id in states.ids.items()
            if path in states.cordoned and path in states.online
        )
        replicas = self._unconfirmed_replicas()
        is_confirmed = not replicas and set(broker.log_dirs).isdisjoint(offline)
        if is_confirmed:
            self._unconfirmed_since = None
        elif self._unconfirmed_since is None:
            self._unconfirmed_since = self._clock.monotonic()
        agrees = is_confirmed and set(cordoned) == set(broker.cordoned_log_dirs)
        report = None if agrees else LogDirsReport(offline, cordoned, replicas)
        if report != self._report:
            self._report = report
            self._send(report)

    def _unconfirmed_replicas(self) -> tuple[OfflineReplica, ...]:
        """The offline logs that the metadata still count on. The metadata take charge of the others."""
        logs = self._directories.offline_logs
        unconfirmed = []
        for key in tuple(logs):
            partition = self._image.topics.partition(*key)
            if (
                partition is None
                or self._node_id not in partition.replicas
                or self._node_id in partition.offline
            ):
                del logs[key]
            else:
                unconfirmed.append(OfflineReplica(UUID(bytes=key[0]), key[1], partition.leader_epoch))
        return tuple(unconfirmed)
