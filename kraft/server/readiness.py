"""Tells probes and systemd whether a node is in sync, and whether another node may restart."""

import asyncio
from collections.abc import Callable
from itertools import chain, islice
from typing import TYPE_CHECKING, Final, NamedTuple

from aiohttp import web

from kafkawire.errors import KafkaError
from kraft.process.systemd import notify_systemd
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.quorum.config import MAX_LEARNERS
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.stepping.budgets import DEADLINES_PER_STEP
from metadata.calls import QuorumDescription
from metadata.image import TopicsImage
from metadata.log import Leadership
from metadata.readiness import MissingReplicas, lagging_controllers

if TYPE_CHECKING:
    from kraft.server.processes.further import FurtherProcesses

QUORUM_TIMEOUT: Final = 1.0
"""Seconds to wait for the active controller. A probe's own timeout must be longer."""
SYSTEMD_INTERVAL: Final = 0.25
"""Seconds between the checks of a starting service."""
_SCOPES: Final = ("cluster", "node")


class Phases(NamedTuple):
    """The events of a node's life."""

    started: asyncio.Event
    stopping: asyncio.Event


class Readiness:
    """The checks of one node. `controller` returns its way to the active controller.

    Anybody may ask, so concurrent callers share one check, and no reason names a topic or an address.
    """

    def __init__(
        self,
        node_id: int,
        member: QuorumMember | None,
        broker: BrokerServer | None,
        controller: Callable[[], ControllerClient],
        phases: Phases,
        tls: NodeTls,
        further: FurtherProcesses | None = None,
    ) -> None:
        self._further = further
        self._node_id = node_id
        self._member = member
        self._broker = broker
        self._controller = controller
        self._started, self._stopping = phases
        self._tls = tls
        self._checking = asyncio.Lock()
        self._checks = 0
        self._is_new = True
        self._quorum: QuorumDescription | None = None
        self._counted: TopicsImage | None = None
        self._missing = MissingReplicas()

    async def respond(self, request: web.Request) -> web.Response:
        """Answer `GET /ready`."""
        scope = request.query.get("scope", "cluster")
        if scope not in _SCOPES:
            return web.Response(status=400, text=f"Unknown scope. Choose from: {', '.join(_SCOPES)}.\n")
        reasons = await self.reasons(only_own=scope == "node")
        return web.json_response({"ready": not reasons, "reasons": reasons}, status=503 if reasons else 200)

    async def tell_systemd(self, address: str) -> None:
        """Report the reasons until this node is in sync, then its readiness, and later its stop."""
        told: list[str] = []
        while not self._stopping.is_set() and (reasons := await self.reasons(only_own=True)):
            if reasons != told:
                notify_systemd(address, STATUS=f"Waiting: {'; '.join(reasons)}")
                told = reasons
            await asyncio.sleep(SYSTEMD_INTERVAL)
        if not self._stopping.is_set():
            notify_systemd(address, READY="1", STATUS=f"Running as node {self._node_id}")
        await self._stopping.wait()
        notify_systemd(address, STOPPING="1", STATUS="Stopping")

    async def reasons(self, *, only_own: bool) -> list[str]:
        """The reasons why the node is not ready. Unless `only_own`, all voters and replicas count."""
        # A node is due a vote only after these two events, so the check must be newer than both.
        served = self._broker is None or self._broker.serving
        had_applied = self._member is None or not self._member.has_yet_to_apply
        await self._check()
        own = self._node_id
        quorum = self._quorum
        if self._stopping.is_set():
            return [f"node {own} is stopping"]
        if self._tls.out_of_date():
            return [f"a certificate of node {own} is not valid at the node's date. See the node's log"]
        if quorum is None:
            return ["no controller is active, or none is reachable"]
        if not self._started.is_set():
            return [f"node {own} is starting"]
        if not served or (self._broker is not None and not self._broker.serving):
            return [f"broker {own} does not serve"]
        if self._further is not None and (absent := self._further.not_serving()):
            return absent
        if not (had_applied and self._follows(quorum)):
            return [f"controller {own} has not heard from the active controller"]
        lagging = lagging_controllers(quorum, own, only_own=only_own, is_new=self._is_new)
        self._is_new &= bool(lagging)
        if not only_own:
            return lagging + self._missing.reasons(None)
        brokers = (own, *(() if self._further is None else self._further.broker_ids))
        return lagging + [reason for broker_id in brokers for reason in self._missing.reasons(broker_id)]

    def _follows(self, quorum: QuorumDescription) -> bool:
        """Whether this very process follows. The active controller's figures may be its predecessor's."""
        member = self._member
        if member is None:
            return True
        is_full = sum(observer.is_learner for observer in quorum.observers) >= MAX_LEARNERS
        is_static = all(voter.directory_id is None for voter in quorum.voters)
        if (is_full or is_static) and self._broker is not None and not member.is_voter:
            return True  # the active controller may not take this learner
        is_listed = any(
            node.node_id == self._node_id
            for node in (*quorum.voters, *(observer for observer in quorum.observers if observer.is_learner))
        )
        return is_listed and member.service.leadership == Leadership(quorum.term, quorum.leader_id)

    async def _check(self) -> None:
        """Renew the facts, by a check that begins after this call."""
        begun = self._checks
        async with self._checking:
            if self._checks > begun:
                return
            self._checks += 1
            self._quorum = None  # stays if the caller is cancelled
            try:
                quorum = await self._controller().describe_quorum(QUORUM_TIMEOUT)
            except KafkaError:
                return
            await self._count_missing()
            self._quorum = quorum

    async def _count_missing(self) -> None:
        if self._broker is not None:
            topics = self._broker.metadata.image.topics
        else:
            assert self._member is not None, "a node has a role"
            topics = self._member.service.image.topics
        if topics is not self._counted:
            missing = MissingReplicas()
            partitions = chain.from_iterable(topic.partitions for topic in topics)
            while chunk := list(islice(partitions, DEADLINES_PER_STEP)):
                missing.count(chunk)
                await asyncio.sleep(0)
            self._counted = topics
            self._missing = missing
