"""Connects the `CertificateKeeper` of a secure member with the node and with the other members."""

from collections.abc import Coroutine
from typing import Any, Final

from aiohttp import web

from kraft.credentials.shared_authority import Version
from kraft.process.clock import SystemClock
from kraft.server.config import Address, NodeConfig
from kraft.server.joining.calls import ask, respond
from kraft.server.joining.certificate_keeper import CertificateKeeper
from kraft.server.joining.exchange import AUTHORITY_PATH, Answer, Comparison, Deferred, Question, Standing
from kraft.server.joining.member_roles import MemberRoles
from kraft.server.joining.membership import MembershipFile
from kraft.server.joining.tokens import JoinToken
from kraft.server.transport.errors import PeerUnavailable
from kraft.server.transport.handshake import mac
from kraft.server.transport.server.routes import PROBES
from kraft.server.transport.server.server import NodeServer
from metadata.levels import CLUSTER_VERSION, FIRST_RELEASES, Level
from metadata.node_addresses import node_endpoints

ANSWER_TIMEOUT: Final = 5.0


def keep_certificates(
    config: NodeConfig, stored: MembershipFile, roles: MemberRoles, server: NodeServer
) -> Coroutine[Any, Any, None]:
    """Add the route for other members, and return the keeper's work."""
    # A node with only the links' secret is no member, and a former member lacks the present secret.
    secret = mac(stored.secrets.token_key, "authority", config.cluster.secret.reveal())
    token = JoinToken((), stored.cluster_id, secret)
    keeper = CertificateKeeper(config, _Members(config, stored, token, roles), SystemClock())

    async def answer(question: Question) -> Answer:
        comparison = question.comparison
        return Deferred("only compares") if comparison is None else await keeper.answer(comparison)

    async def handle(request: web.Request) -> web.Response:
        return await respond(request, token, answer)

    server.routes.add("POST", AUTHORITY_PATH, handle, PROBES)  # the exchange has its own encryption
    return keeper.run()


class _Members:
    """The `KnownNodes` of a running node."""

    def __init__(
        self, config: NodeConfig, stored: MembershipFile, token: JoinToken, roles: MemberRoles
    ) -> None:
        self._config = config
        self._own = config.network.advertised_node_listener
        self._stored = stored
        self._token = token
        self._roles = roles

    @property
    def is_served(self) -> bool:
        return self._roles.is_current

    @property
    def voters(self) -> int:
        return self._roles.voter_count

    def others(self) -> set[Address]:
        known = {Address(*endpoint) for endpoint in node_endpoints(self._roles.metadata.image).values()}
        if not self.is_served:  # the metadata may be missing or old
            known.update(self._stored.others, self._config.cluster.bootstrap_servers)
        return known - {self._own}

    async def compare(self, address: Address, version: Version) -> Standing | None:
        if self.is_served and self._registered().get(address, Level.BEST_COPY) < Level.BEST_COPY:
            return Standing(Version(), f"is older than {FIRST_RELEASES[Level.BEST_COPY]}. Upgrade that node.")
        question = Question(comparison=Comparison(self._own, version))
        try:
            answer = await ask(address, self._token, question, ANSWER_TIMEOUT, AUTHORITY_PATH)
        except PeerUnavailable:
            return None
        if isinstance(answer, Standing):
            return answer
        return Standing(Version(), "has a different cluster.secret. Correct the secret, or stop that node.")

    def _registered(self) -> dict[Address, int]:
        """The highest level that each registered node supports."""
        return {
            Address(*broker.node_endpoint): max(
                (feature.max_version for feature in broker.features if feature.name == CLUSTER_VERSION),
                default=0,
            )
            for broker in self._roles.metadata.image.brokers.values()
            if broker.process_of is None
        }
