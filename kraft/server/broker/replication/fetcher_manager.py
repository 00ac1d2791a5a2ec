"""Sends this broker's replica fetches: one loop for each leader that the broker follows."""

import asyncio
from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.disks.disk_waits import DiskWaits
from kraft.server.broker.part import Part, Stage
from kraft.server.broker.replication.fetch_streams import FetchSettings, StreamReceiver
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.loading import loaded
from kraft.server.stepping.pace import in_turns
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError, PeerTimeout
from logstore.disk.storage import StorageError
from logstore.log import EpochEnd
from replication.fetches.fetch_messages import StreamFetch, decode_as
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.streams import RESTING_WAIT
from replication.reused_epochs import (
    batch_to_compare,
    load_for_comparison,
    truncate_if_different,
)

CHECKSUMS = "replica.checksums"
"""The call by which a follower compares its logs with the leader's; see `replication.reused_epochs`."""

ERROR_BACKOFF = 1.0
"""Seconds to back off after an unexpected exception."""

_LINK_WAIT = 1.0
"""Seconds after which a fetcher without a link looks again. Its leader may have registered anew."""

_LOST_SESSION = (ErrorCode.FETCH_SESSION_ID_NOT_FOUND, ErrorCode.INVALID_FETCH_SESSION_EPOCH)


class ReplicaFetcherManager(Part):
    """Fetches from each leader that some partition here follows."""

    runs_from = Stage.STARTED

    def __init__(
        self,
        controller: ControllerClient,
        peer_of: Callable[[int], Peer | None],
        clock: Clock,
        settings: FetchSettings,
        on_storage_failure: Callable[[BaseException], None],
        waits: DiskWaits,
    ) -> None:
        self._waits = waits
        self._controller = controller
        self._peer_of = peer_of
        self._clock = clock
        self._settings = settings
        self._on_storage_failure = on_storage_failure
        self._wakes: dict[int, asyncio.Event] = {}
        self._group: asyncio.TaskGroup | None = None
        self._events = Events("fetcher")

    async def run(self) -> None:
        """Run the fetch loops until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            await asyncio.get_running_loop().create_future()

    def changed(self, fetcher: ReplicaFetcher) -> None:
        """Start a changed fetcher's loop, or end its waiting fetch."""
        wake = self._wakes.get(fetcher.leader_id)
        if wake is None:
            assert self._group is not None
            wake = asyncio.Event()
            self._wakes[fetcher.leader_id] = wake
            self._group.create_task(self._follow(fetcher, wake))
        wake.set()

    async def _follow(self, fetcher: ReplicaFetcher, wake: asyncio.Event) -> None:
        """Fetch from one leader for ever. After any failure, start a new session."""
        leader_id = fetcher.leader_id
        while True:
            if not fetcher.partitions and not fetcher.has_changes:
                wake.clear()
                await wake.wait()
            peer = self._peer_of(leader_id)
            if peer is None or not peer.connected:
                fetcher.reset()
                await (asyncio.sleep(0.02) if peer is None else peer.wait_connected(_LINK_WAIT))
                continue
            try:
                await self._stream(fetcher, peer, wake)
            except PeerError as error:
                self._events.info("fetch.failed", leader=leader_id, reason=str(error))
                if isinstance(error, PeerTimeout):
                    peer.drop_if_resting(str(error))
                fetcher.reset()
                await asyncio.sleep(0.02)
            except KafkaError as error:
                if error.code not in _LOST_SESSION:
                    self._events.warning("fetch.refused", leader=leader_id, reason=error.code.name)
                    await asyncio.sleep(0.05)
                fetcher.reset()
            except StorageError as error:
                self._on_storage_failure(error)  # the other log directories may go on
                fetcher.reset()
                await asyncio.sleep(0.02)
            except Exception as error:  # noqa: BLE001 - one bad reply must not stop the other fetchers
                self._events.error("fetch.failed", failure=error, leader=leader_id)
                fetcher.reset()
                await asyncio.sleep(ERROR_BACKOFF)

    async def _stream(self, fetcher: ReplicaFetcher, peer: Peer, wake: asyncio.Event) -> None:
        """Fetch over a stream until the stream fails."""
        settings = self._settings
        controller = self._controller
        usual_ms = round(settings.wait * 1000)
        resting_ms = round(max(settings.wait, RESTING_WAIT) * 1000)

        def next_fetch(now: float, is_idle: bool) -> StreamFetch:
            wait_ms = resting_ms if is_idle and peer.is_resting else usual_ms
            return fetcher.next_on_stream(
                controller.broker_epoch, now, wait_ms, settings.max_bytes, settings.partition_bytes
            )

        fetcher.reset()  # a stream has a session of its own
        receiver = StreamReceiver(
            fetcher, wake, self._clock, next_fetch, partial(self._compared, fetcher, peer), self._waits
        )
        await receiver.run(peer, settings)

    async def _compared(self, fetcher: ReplicaFetcher, peer: Peer, request: StreamFetch) -> StreamFetch:
        """Compare the request's uncompared logs. Returns the request without the logs that still differ."""
        await self._compare_logs(fetcher, peer)
        request = fetcher.without_uncompared(request, self._clock.monotonic())
        return replace(request, wait_ms=0)  # a change during the comparison could not end the wait

    async def _compare_logs(self, fetcher: ReplicaFetcher, peer: Peer) -> None:
        """Compare the logs of an earlier process with the leader's, and truncate logs that differ."""
        asked = [(replica, batch_to_compare(replica)) for replica in fetcher.uncompared]
        reply = await peer.call(CHECKSUMS, [batch for _, batch in asked], timeout=self._settings.timeout)
        checksums = decode_as(reply.value, list[int | EpochEnd])
        async for (replica, batch), checksum in in_turns(
            zip(asked, checksums, strict=True), self._clock, WorkClass.REPLICATION
        ):
            still_follows = partial(replica.follows, fetcher.leader_id, batch.leader_epoch)
            while still_follows():
                load = load_for_comparison(replica, batch)
                if load is None:
                    break
                await loaded(load)
            if still_follows() and truncate_if_different(replica, batch, checksum):
                self._events.warning(
                    "log.epoch_reused", topic=replica.topic, partition=replica.index, epoch=batch.epoch
                )
