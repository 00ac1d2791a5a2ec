"""Secures a local cluster: SCRAM over TLS for clients, TLS between nodes, and ACLs.

The launcher is a super user, whose PLAIN password is new for each `LocalSecurity`, and reaches the nodes in
their environment. The launcher creates the other users after the start. So a cluster with data can become
secure, and no change of users or ACLs locks the launcher out.
"""

import asyncio
import re
import secrets
from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import msgspec

from kafkawire.access.acls import Acl, AclOperation, ResourceType
from kafkawire.errors import KafkaError
from kraft.client.cluster import Backoff, ClusterClient, ClusterOptions
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.security.options import Security
from kraft.client.security.passwords import PlainLogin
from kraft.credentials.certificate_folder import CertificateFolder, CertificateFolderError
from kraft.credentials.certificates import LOOPBACK
from kraft.credentials.client_forms import MECHANISM, PROTOCOL, ClientLogin
from kraft.credentials.private_files import replace_file
from kraft.launch import CONTAINER_LISTENER
from kraft.launch.children import StartError
from kraft.launch.secure import ADMIN, PASSWORD_FILE, READER, USERS, WRITER
from kraft.launch.secure.accounts import (
    Accounts,
    accounts_of,
    add_accounts,
    allow,
    read_accounts,
    remove_accounts,
)
from kraft.process.fair_timeout import ProcessIds, fair_timeout

LAUNCHER: Final = "kraft-launcher"

ACLS: Final = (
    allow(WRITER, AclOperation.WRITE, ResourceType.TOPIC),
    allow(WRITER, AclOperation.WRITE, ResourceType.TRANSACTIONAL_ID),
    allow(READER, AclOperation.READ, ResourceType.TOPIC),
    allow(READER, AclOperation.READ, ResourceType.GROUP),
)
"""The permissions of the users. `admin` is a super user."""

RENEW_WITHIN: Final = timedelta(days=60)

_USERS_MECHANISMS: Final = f"{MECHANISM},SCRAM-SHA-256"
_NODES: Final = "local"
"""The name of the certificate that all nodes share, since they share their addresses."""
_LISTS: Final = {"super.users": ";", "sasl.enabled.mechanisms": ","}
"""The separator of each key whose given values are added to ours."""
_PASSWORD: Final = re.compile(r"[\w-]+", re.ASCII)


class LocalSecurity:
    """The certificates and passwords below a cluster's directory. Raises StartError or OSError.

    The constructor makes what is missing, and renews what expires soon. Clients connect to `bootstrap`,
    or to `container_host`.
    """

    def __init__(
        self, directory: Path, bootstrap: str, now: datetime | None = None, container_host: str | None = None
    ) -> None:
        self.clients = directory / "clients"
        self._bootstrap = bootstrap
        self._serves_containers = container_host is not None
        self._password_file = directory / PASSWORD_FILE
        self._kept = _read_passwords(self._password_file)
        self.passwords: Mapping[str, str] = self._kept or {user: secrets.token_hex(16) for user in USERS}
        self._launcher_password = secrets.token_hex(16)
        now = now or datetime.now(UTC)
        self._folder = CertificateFolder(directory / "certificates", now)
        self.authority = self._folder.trust_store
        hosts = [*LOOPBACK, *(address.rpartition(":")[0] for address in bootstrap.split(","))]
        hosts += [container_host] if container_host else []
        try:
            with self._folder.locked():
                _provide_certificates(self._folder, hosts, now + RENEW_WITHIN)
        except CertificateFolderError as error:
            raise StartError(f"{error} To get new certificates, remove {self._folder.path}.") from None

    def node_settings(self, given: Mapping[str, str]) -> dict[str, str]:
        """The settings of every node, with the `given` settings. None is a secret."""
        own = {
            "listener.security.protocol.map": f"{PROTOCOL}:{PROTOCOL},NODE:SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self._folder.key_store("node", _NODES)),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(self.authority),
            "sasl.enabled.mechanisms": f"{_USERS_MECHANISMS},PLAIN",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:{ADMIN};User:{LAUNCHER}",
            "console.writes.enable": "true",  # the ACLs decide
        }
        if self._serves_containers:  # PLAIN is for the launcher, which never connects there
            own[f"listener.name.{CONTAINER_LISTENER.lower()}.sasl.enabled.mechanisms"] = _USERS_MECHANISMS
        joined = {
            key: mark.join(
                dict.fromkeys(filter(None, map(str.strip, f"{own[key]}{mark}{given[key]}".split(mark))))
            )
            for key, mark in _LISTS.items()
            if key in given
        }
        return {**own, **given, **joined}

    def node_environment(self) -> dict[str, str]:
        """The secret settings of every node."""
        module = "org.apache.kafka.common.security.plain.PlainLoginModule"
        entry = f'{module} required user_{LAUNCHER}="{self._launcher_password}";'
        return {"KRAFT_LISTENER_NAME_SASL__SSL_PLAIN_SASL_JAAS_CONFIG": entry}

    def login(self, user: str = ADMIN) -> ClientLogin:
        """The settings of a user's clients. Raises ValueError for an unknown user."""
        if user not in USERS:
            raise ValueError(f"{user!r} is not a user of the cluster. Choose from {', '.join(USERS)}.")
        return ClientLogin(self._bootstrap, user, self.passwords[user], self.authority)

    def launcher(self) -> Security:
        """The security of the launcher's own connections."""
        return self.login().security()._replace(sasl=PlainLogin(LAUNCHER, self._launcher_password))

    async def set_up(self, brokers: Sequence[int], timeout: float, nodes: ProcessIds = tuple) -> None:
        """Create the users and their ACLs, and write the clients' files. Raises StartError or OSError.

        A cluster that was set up before keeps its users and ACLs, unless it has lost `admin`.
        """
        limit = fair_timeout(timeout, nodes)
        await self._provide(accounts_of(USERS, ACLS), brokers, limit, unless_set_up=bool(self._kept))
        self._kept = self.passwords
        replace_file(
            self._password_file, msgspec.json.format(msgspec.json.encode(self._kept)).decode() + "\n"
        )
        for user in USERS:
            for name, text in self.login(user).files().items():
                replace_file(self.clients / name, text)

    async def grant(self, acls: Collection[Acl], brokers: Sequence[int], timeout: float) -> None:
        """Create more ACLs, and wait until the brokers know them. Raises StartError."""
        await self._provide(accounts_of((), acls), brokers, asyncio.timeout(timeout), unless_set_up=False)

    async def restore(self, client: ClusterClient, brokers: Sequence[int]) -> bool:
        """Undo all changes of users and ACLs; returns whether no broker knew of a change."""
        wanted = accounts_of(USERS, ACLS)
        for broker in brokers:
            if (known := await read_accounts(client, broker)) != wanted:
                await remove_accounts(client, broker, known.without(wanted))
                await add_accounts(client, broker, wanted.without(known), self.passwords)
                return False
        return True

    async def _provide(
        self,
        wanted: Accounts,
        brokers: Sequence[int],
        limit: AbstractAsyncContextManager[object],
        *,
        unless_set_up: bool,
    ) -> None:
        options = ClusterOptions(LAUNCHER, security=self.launcher())
        reason = "no broker responds"
        backoff = Backoff()
        written = False
        try:
            async with ClusterClient(self._bootstrap, options) as client, limit:
                while True:
                    try:
                        await client.metadata([])
                        known = [await read_accounts(client, broker) for broker in brokers]
                        if unless_set_up and all(map(_has_admin, known)):
                            return
                        if not written:
                            unless_set_up = False
                            await add_accounts(client, brokers[0], wanted, self.passwords)
                            written = True
                        elif not any(any(wanted.without(accounts)) for accounts in known):
                            return
                    except (KafkaError, *CONNECTION_FAILURES) as error:
                        reason = str(error) or reason
                    await backoff.pause()
        except TimeoutError:
            raise StartError(f"cannot create the users and ACLs in time: {reason}") from None


def _has_admin(accounts: Accounts) -> bool:
    return any(credential.user == ADMIN for credential in accounts.credentials)


def _read_passwords(path: Path) -> Mapping[str, str]:
    """The kept passwords, or none if the file is missing."""
    try:
        passwords = msgspec.json.decode(path.read_text("utf-8-sig"), type=dict[str, str])
    except FileNotFoundError:
        return {}
    except msgspec.DecodeError, UnicodeError:
        passwords = {}
    if not all(_PASSWORD.fullmatch(passwords.get(user, "")) for user in USERS):
        raise StartError(
            f"{path} lacks a password of {', '.join(USERS)}. Remove the file to get new passwords."
        )
    return passwords


def _provide_certificates(folder: CertificateFolder, hosts: Sequence[str], deadline: datetime) -> None:
    """Leave the folder with an authority and the nodes' certificate, both valid until `deadline`."""
    if not folder.has_authority:
        folder.make_authority()
    if max(authority.expires for authority in folder.authorities()) < deadline:
        folder.trust_next_authority()
        folder.issue_by_next_authority()
        folder.retire_old_authorities()
    issued = [stored for stored in folder.issued() if stored.path == folder.key_store("node", _NODES)]
    if not any(stored.expires >= deadline and set(stored.hosts) >= set(hosts) for stored in issued):
        folder.issue("node", _NODES, hosts)
