"""Dials and admits the links of a node whose file for Kafka supplies the proofs, instead of `cluster.secret`.

`kraft.server.config.file_proofs` says what each kind of link must prove. A link that has only the proof for
controllers gets only the controller's handlers, and so can neither fetch nor write records. With an
authorizer, a link without a login also needs CLUSTER_ACTION, as in Kafka.

A node's link to itself has a random secret. So a single node works whatever its ACLs and trust store say.
"""

import secrets
from collections import deque
from collections.abc import Callable
from typing import Final

from aiohttp import web
from msgspec.structs import replace

from kafkawire.access.acls import ANONYMOUS, CLUSTER_NAME, AclOperation, ResourceType
from kraft.server.config import NodeConfig
from kraft.server.config.model import FileProofs, LinkProof
from kraft.server.config.values import PUBLIC_SECRET
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditedAction
from kraft.server.security.tls.clients import RefusedClientError, certificate_user
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.transport.errors import AuthenticationError
from kraft.server.transport.node_security import LentTls
from kraft.server.transport.security import LinkSecurity, certificate_of
from metadata.image import EMPTY_IMAGE, MetadataImage

_CLUSTER_ACTION: Final = AuditedAction(AclOperation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
_REMEMBERED_CERTIFICATES: Final = 64


class LinkGate:
    """The links of one node. `security` is that of `node.listener`, and `image` gives the newest metadata."""

    def __init__(
        self,
        config: NodeConfig,
        proofs: FileProofs,
        tls: NodeTls,
        security: LinkSecurity,
        image: Callable[[], MetadataImage],
        now: Callable[[], float],
    ) -> None:
        self._proofs = proofs
        self._tls = tls
        self._security = security
        self._image = image
        self._control = AccessControl(config.settings.__getitem__, image, now)
        self._allows_everyone = bool(config.settings["allow.everyone.if.no.acl.found"])
        self._own_secret = secrets.token_bytes(32)
        self._of_controllers: deque[bytes] = deque(maxlen=_REMEMBERED_CERTIFICATES)
        """The certificates that this node has met at the addresses of controllers."""
        listener = proofs.between_brokers.tls_listener
        self._lent = LentTls(config, tls, listener) if listener and security.tls is None else None

    def for_server(self) -> LinkSecurity:
        """The security of the node's server."""
        further = (self._own_secret, self._proofs.between_brokers.secret.reveal())
        return replace(
            self._security, further_secrets=lambda: further, lent_tls=self._lent, admit=self._admit
        )

    def for_peer(self, *, is_own: bool, is_between_brokers: bool) -> tuple[bytes, LinkSecurity]:
        """The secret and the security with which this node dials a link."""
        if is_own:
            return self._own_secret, self._security
        proof = self._proofs.between_brokers if is_between_brokers else self._proofs.to_controllers
        tls = self._security.tls or (self._lent if proof.tls_listener else None)
        security = replace(self._security, tls=tls)
        if not is_between_brokers:
            security = replace(security, dialled=self._note_controller)
        return proof.secret.reveal(), security

    def _note_controller(self, certificate: bytes) -> None:
        if certificate not in self._of_controllers:
            self._of_controllers.append(certificate)

    def _admit(self, request: web.Request, secret: bytes) -> bool:
        """See `LinkSecurity.admit`."""
        if secret == self._own_secret:
            return True
        of_controllers = self._proofs.to_controllers
        of_brokers = self._proofs.between_brokers
        shortfall = self._shortfall(of_brokers, request, secret)
        if shortfall is None:
            return True
        has_tried = request.secure and of_controllers.tls_listener is None
        shortfall = shortfall if has_tried else self._shortfall(of_controllers, request, secret)
        if shortfall is not None:
            raise AuthenticationError(f"the node at {request.remote} {shortfall}")
        return False

    def _shortfall(self, proof: LinkProof, request: web.Request, secret: bytes) -> str | None:
        """What the link lacks of this proof, with the remedy."""
        if secret not in self._security.secrets(proof.secret.reveal()):
            return "has the login of another listener. Give all nodes the same listeners"
        connection = request.get_extra_info("ssl_object")
        if proof.tls_listener and connection is None:
            return f"has no TLS, and listener {proof.tls_listener} has. Give all nodes the same listeners"
        if proof.needs_certificate and not request.get_extra_info("peercert"):
            return f"has no certificate, and listener {proof.tls_listener} needs one. Give it a key store"
        if proof.secret != PUBLIC_SECRET:
            return None
        try:
            served = self._tls.serving(proof.tls_listener) if proof.tls_listener else None
            user = served and certificate_user(connection, served)
        except RefusedClientError as error:
            return f"is refused: {error}"
        principal = f"User:{user}" if user else ANONYMOUS
        if self._may_be_node(principal, request):
            return None
        return (
            f"is {principal}, which lacks CLUSTER_ACTION on the cluster. "
            "Add it to super.users, or give all nodes the same cluster.secret"
        )

    def _may_be_node(self, principal: str, request: web.Request) -> bool:
        """Without metadata only super users pass, unless the file leaves the nodes open to everybody.

        Even then, an ACL that is not loaded yet may shut out a client's certificate. So a certificate passes
        only if this node has met it at a controller's address, where it already trusts that certificate.
        """
        is_known = principal == ANONYMOUS or certificate_of(request) in self._of_controllers
        if is_known and self._allows_everyone and self._image() is EMPTY_IMAGE:
            return True
        return self._control.would_allow(principal, request.remote or "", _CLUSTER_ACTION)
