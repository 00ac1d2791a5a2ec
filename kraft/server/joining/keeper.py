"""Keeps the files of a running member current: the join token, the membership and the admin's files.

A file that cannot be written is logged and tried again. It never stops the node.
"""

import asyncio
import contextlib
import hashlib
import secrets
from collections.abc import Callable
from functools import partial
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from kafkawire.access.scram_keys import DIGESTS, MIN_ITERATIONS, SALT_BYTES, derive_keys
from kafkawire.errors import KafkaError
from kraft.credentials.private_files import PRIVATE, replace_file
from kraft.process.events import Events
from kraft.process.readiness import NodeAddresses
from kraft.server.broker.cluster.lifecycle import BrokerSupersededError
from kraft.server.config import Address, NodeConfig
from kraft.server.config.start import JOIN_VARIABLE
from kraft.server.joining.admission import JoinAdmission
from kraft.server.joining.declaration import token_secret
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import JOIN_PATH, Granted
from kraft.server.joining.member_roles import MemberRoles
from kraft.server.joining.membership import (
    MembershipFile,
    keep_membership_copy,
    read_membership,
    write_membership,
)
from kraft.server.joining.secure_layout import ADMIN, MECHANISMS, SecureLayout
from kraft.server.joining.settings import STANDALONE
from kraft.server.joining.tokens import MAX_ADDRESSES, TOKEN_FILE, JoinToken, naming
from kraft.server.security.audit import AuditLog
from kraft.server.security.join_audit import JoinAudit
from kraft.server.transport.server.routes import PROBES
from kraft.server.transport.server.server import NodeServer
from kraft.system.files import has_mode
from kraft.system.shielding import shielded
from metadata.configs.join_keys import JOIN_NODES, JOIN_SECRET
from metadata.configs.restore_keys import RESTORE, RESTORE_URL
from metadata.controller.commands.client_commands import AlterUserScramCredentials, ScramUpsertion
from metadata.controller.commands.join_commands import AdmitNode
from metadata.image import MetadataImage, ScramKey
from metadata.levels import CLUSTER_VERSION, Level, allows
from metadata.node_addresses import node_endpoints
from metadata.records import PeerEndpoint, ScramMechanism

if TYPE_CHECKING:
    from kraft.server.joining.secure_files import SecureFiles

CHECK_INTERVAL: Final = 10.0
"""Seconds between two checks of the files while the metadata do not change."""
_CONTROLLER_TIMEOUT: Final = 5.0
_CATCH_UP_INTERVAL: Final = 0.1


class MembershipKeeper:
    """The part of a node that has founded or joined its cluster. The constructor raises JoinError."""

    def __init__(self, config: NodeConfig, roles: MemberRoles, server: NodeServer, audit: AuditLog) -> None:
        stored = read_membership(config.metadata_dir)
        if stored is None:
            raise JoinError(f"{config.metadata_dir}: was emptied during the start. Start the node again.")
        self._config = config
        self._roles = roles
        self._metadata = roles.metadata
        self._stored = stored
        self._copied: MembershipFile | None = None
        self._secrets = replace(stored.secrets, link_secret=config.cluster.secret.reveal().decode())
        if declared := config.secrets.get(JOIN_SECRET):
            self._secrets = replace(self._secrets, first_token=token_secret(declared.reveal()))
        self._secure: SecureFiles | None = None
        if stored.is_secure:
            from kraft.server.joining import secure_files

            self._secure = secure_files.SecureFiles(config.metadata_dir)
        self._caught_up: asyncio.Future[NodeAddresses] = asyncio.get_running_loop().create_future()
        self._admits = False
        self._owes_clients = config.is_broker and not stored.has_served
        self._expects_no_others = config.is_set_up_single
        self._anchor = stored.anchor
        self._checked_credentials: object = None
        self._problems: dict[str, str] = {}
        self._events = Events("join")
        own = config.network.advertised_node_listener
        admission = JoinAdmission(
            own=own,
            controller=roles.client,
            token=self._current_token,
            grant=self._grant,
            refused=server.failures.add,
            audit=JoinAudit(audit, config.network.node_listener_name),
        )
        server.routes.add("POST", JOIN_PATH, admission.handle, PROBES)  # the exchange has its own encryption
        if roles.broker is not None:
            roles.broker.lifecycle.on_unregistered.append(self._stop_if_removed)
            roles.broker.lifecycle.removal_advice = _removal_advice(config)

    @property
    def membership(self) -> MembershipFile:
        return self._stored

    def admit_nodes(self, addresses: NodeAddresses) -> None:
        """Note that the node listens. Its broker, if any, serves, or has a restore that awaits nodes."""
        self._caught_up.set_result(addresses)

    async def run(self, ready: Callable[[NodeAddresses], None]) -> None:
        """Write the files after `admit_nodes`, and call `ready`. Then keep them until cancelled."""
        addresses = await shielded(self._caught_up)
        is_first = not self._stored.has_served
        if not self._config.is_broker:
            await self._catch_up_as_controller()
        if is_first and self._stored.is_founder and self._secrets.admin_password:
            await self._provide_admin()
        self._admits = True
        written = await self._write_current()
        if is_first:
            self._log_first_start()
        ready(addresses)
        while True:
            await self._metadata.wait_until(partial(_outdates, written), CHECK_INTERVAL)
            if not self._config.is_broker:
                await self._record_own_address()
            written = await self._write_current()

    async def _catch_up_as_controller(self) -> None:
        def is_caught_up(image: MetadataImage) -> bool:
            return self._roles.is_current and CLUSTER_VERSION in image.features

        while not is_caught_up(self._metadata.image):
            await self._metadata.wait_until(is_caught_up, _CATCH_UP_INTERVAL)
        await self._record_own_address()

    async def _record_own_address(self) -> None:
        """Let the metadata name this controller, as a broker's registration would. The next check retries."""
        node_id = self._config.node_id
        endpoint = PeerEndpoint(*self._config.network.advertised_node_listener)

        def is_recorded(image: MetadataImage) -> bool:
            return image.controller_nodes.get(node_id) == endpoint

        image = self._metadata.image
        if is_recorded(image):
            return
        generation = image.join_token.generation
        command = AdmitNode(endpoint, generation, wanted_id=node_id, has_data=True, is_only_controller=True)
        with contextlib.suppress(KafkaError):
            await self._roles.client.call(command, _CONTROLLER_TIMEOUT)
            await self._metadata.wait_until(is_recorded, _CONTROLLER_TIMEOUT)

    async def _write_current(self) -> MetadataImage:
        """Write the files; returns the image for which they are right."""
        controller = self._roles.controller
        if self._anchor is None and controller is not None:
            if self._config.node_id in node_endpoints(controller.service.image):
                self._anchor = controller.driver.last_committed
        image = self._metadata.image
        await asyncio.to_thread(self._write_all, image)
        if self._expects_no_others and self._stored.others:
            self._expects_no_others = False
            self._events.warning(
                "join.not_single",
                reason="this node is set up as a single node, and other nodes have joined it. On an empty "
                "disk, or from an earlier snapshot, it would run a second cluster",
                advice=f"Restart it without {STANDALONE}, and with a fresh copy of its file {TOKEN_FILE} in "
                f"--join or {JOIN_VARIABLE}. If it has {JOIN_NODES}, list all nodes there instead.",
            )
        return image

    def _log_first_start(self) -> None:
        directory = self._config.metadata_dir
        values = {"cluster": self._stored.cluster_id, "token": f"{directory}/{TOKEN_FILE}"}
        if self._secrets.admin_password and self._config.is_broker:
            values["admin"] = str(SecureLayout(directory).clients / f"{ADMIN}.properties")
        if self._stored.is_founder:
            self._events.info("cluster.founded", **values)
        else:
            self._events.info("cluster.joined", **values)

    def _stop_if_removed(self) -> None:
        if not self._roles.is_voter:  # the quorum needs its voters
            raise BrokerSupersededError(_removal_advice(self._config))

    # -- the token --------------------------------------------------------------------------------

    def _current_token(self) -> JoinToken | None:
        return self._token(self._metadata.image) if self._admits else None

    def _token(self, image: MetadataImage) -> JoinToken:
        return JoinToken(
            addresses=self._addresses(image),
            cluster_id=self._stored.cluster_id,
            secret=self._secrets.token_secret(image.join_token),
            generation=image.join_token.generation,
            is_secure=self._stored.is_secure,
        )

    def _addresses(self, image: MetadataImage) -> tuple[Address, ...]:
        return naming(self._config.network.advertised_node_listener, _nodes(image).values())

    def _grant(self, node_id: int) -> Granted:
        authority = None if self._secure is None else self._secure.authority()
        image = self._metadata.image
        return Granted(
            node_id=node_id,
            secrets=self._secrets,
            nodes=self._addresses(image),
            authority=authority,
            keeps_defaults=self._stored.keeps_defaults,
            restore={} if image.restore.catalog else _restore_settings(self._config),
        )

    # -- files: on a thread -----------------------------------------------------------------------

    def _write_all(self, image: MetadataImage) -> None:
        self._forget_changed_password(image)
        jobs: dict[str, Callable[[MetadataImage], None]] = {
            "token": self._write_token,
            "membership": self._write_membership,
        }
        if self._secure is not None:
            jobs["clients"] = self._write_clients
        for name, job in jobs.items():
            try:
                job(image)
            except (JoinError, OSError) as error:
                reason = str(error) if isinstance(error, JoinError) else error.strerror or str(error)
                if self._problems.get(name) != reason:
                    self._events.warning("join.file_outdated", file=name, reason=reason)
                self._problems[name] = reason
            else:
                self._problems.pop(name, None)

    def _write_token(self, image: MetadataImage) -> None:
        authority = "" if self._secure is None else self._secure.fingerprint()
        text = replace(self._token(image), authority=authority).text + "\n"
        path = Path(self._config.metadata_dir, TOKEN_FILE)
        if not (path.is_file() and path.read_bytes() == text.encode() and has_mode(path, PRIVATE)):
            replace_file(path, text)

    def _write_membership(self, image: MetadataImage) -> None:
        others = tuple(address for node, address in _nodes(image).items() if node != self._config.node_id)
        wanted = replace(
            self._stored,
            secrets=self._secrets,
            host=self._config.network.advertised_node_listener.host,
            others=others or self._stored.others,
            has_served=True,
            anchor=self._anchor,
            restore=self._stored.restore if self._config.is_broker else _restore_settings(self._config),
        )
        if wanted != self._stored:
            write_membership(self._config.metadata_dir, wanted)
            self._stored = wanted
        if wanted != self._copied and allows(image, Level.RESTORABLE_TABLES):
            keep_membership_copy(self._config.metadata_dir)
            self._copied = wanted

    def _write_clients(self, image: MetadataImage) -> None:
        assert self._secure is not None
        own = image.brokers.get(self._config.node_id)
        if own is None or not self._secrets.admin_password:
            return
        for endpoint in own.endpoints:
            if own.security_protocol(endpoint.listener) == "SASL_SSL":
                bootstrap = str(Address(endpoint.host, endpoint.port))
                if self._owes_clients:  # only once, since an operator may take the password off the disk
                    self._secure.write_clients(bootstrap, self._secrets.admin_password)
                    self._owes_clients = False
                self._secure.update_clients(bootstrap, self._secrets.admin_password)
                return

    # -- the first user ---------------------------------------------------------------------------

    async def _provide_admin(self) -> None:
        """Create `admin` in a metadata log that began without that user. An existing `admin` stays."""
        metadata = self._metadata
        password = self._secrets.admin_password.encode()
        for name in MECHANISMS:
            key = ScramKey(ADMIN, ScramMechanism.of(name))
            while key not in metadata.image.scram_credentials:
                if _has_other_admin(metadata.image, password):
                    break
                salt = secrets.token_bytes(SALT_BYTES)
                salted = hashlib.pbkdf2_hmac(DIGESTS[name], password, salt, MIN_ITERATIONS)
                change = ScramUpsertion(ADMIN, key.mechanism, MIN_ITERATIONS, salt, salted)
                try:
                    await self._roles.client.call(
                        AlterUserScramCredentials((), (change,)), _CONTROLLER_TIMEOUT
                    )
                except KafkaError as error:
                    self._events.warning("broker.waits_for_controller", reason=error.message)
                await metadata.wait_until(partial(_has_credential, key), _CONTROLLER_TIMEOUT)

    def _forget_changed_password(self, image: MetadataImage) -> None:
        """Neither store nor pass on the first password of `admin` once that user has another, or is gone."""
        password = self._secrets.admin_password.encode()
        if not password or image.scram_credentials is self._checked_credentials:
            return
        self._checked_credentials = image.scram_credentials
        is_deleted = not self._owes_clients and all(key.user != ADMIN for key in image.scram_credentials)
        if is_deleted or _has_other_admin(image, password):
            self._secrets = replace(self._secrets, admin_password="")


def _outdates(written: MetadataImage, image: MetadataImage) -> bool:
    """Whether the files that were written for one image are wrong for a later image."""
    may_have_moved = (
        image.brokers is not written.brokers or image.controller_nodes is not written.controller_nodes
    )
    has_moved = may_have_moved and _nodes(image) != _nodes(written)
    has_other_users = image.scram_credentials is not written.scram_credentials
    return has_moved or has_other_users or image.join_token != written.join_token


def _has_credential(key: ScramKey, image: MetadataImage) -> bool:
    return key in image.scram_credentials


def _has_other_admin(image: MetadataImage, password: bytes) -> bool:
    stored = (credential for key, credential in image.scram_credentials.items() if key.user == ADMIN)
    return any(
        derive_keys(credential.mechanism.label, password, credential.salt, credential.iterations).stored_key
        != credential.stored_key
        for credential in stored
    )


def _nodes(image: MetadataImage) -> dict[int, Address]:
    """The node listeners of as many nodes as a token can name."""
    first = islice(node_endpoints(image).items(), MAX_ADDRESSES)
    return {node_id: Address(*endpoint) for node_id, endpoint in first}


def _restore_settings(config: NodeConfig) -> dict[str, str]:
    """The settings of this node's `--restore`. Only a broker can carry out a restore."""
    if not config.static.get(RESTORE_URL, "").strip():
        return {}
    return {key.name: config.static[key.name] for key in RESTORE if key.name in config.static}


def _removal_advice(config: NodeConfig) -> str:
    directories = " and ".join(dict.fromkeys((config.metadata_dir, *config.log_dirs)))
    return (
        f"node {config.node_id} was removed from the cluster. "
        f"To add this machine again, empty {directories}, and start it with --join. "
        "On Kubernetes, delete the pod's volume claim, and then the pod."
    )
