"""One Apache Kafka broker with a listener for each kind of security."""

import asyncio
import contextlib
import hashlib
import os
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec

from interop import apache_kafka
from interop.jvm import SHORT_LIVED, fetch, java, serving
from interop.targets import SETTINGS
from kafkawire.apis import ApiKey
from kafkawire.protocol.security.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.launch.children import reserve_port

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kraft-node"
"""The folder for downloads, which all checkouts share."""

BROKER_SETTINGS = {
    **SETTINGS,
    "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "group.min.session.timeout.ms": "100",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "100",
    "share.coordinator.state.topic.num.partitions": "2",
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": "200",
    "group.share.assignment.interval.ms": "0",
    "group.share.min.record.lock.duration.ms": "1000",
}
USER = "alice"
PASSWORD = "alice-secret"
ODD_USER = "a=b,c"
ODD_PASSWORD = 'pä ß"ª'
"""A SCRAM user whose name needs escapes, and whose password SASLprep would change."""
FORBIDDEN = "forbidden"
"""The topic, group and transactional id that ACLs deny to every user with a login."""
SESSION_SECONDS = 1.5
"""The lifetime of SASL sessions on the listener EXPIRING."""

PROTOCOLS = {
    "PLAINTEXT": "PLAINTEXT",
    "SSL": "SSL",
    "MUTUAL": "SSL",
    "SASL_PLAINTEXT": "SASL_PLAINTEXT",
    "SASL_SSL": "SASL_SSL",
    "EXPIRING": "SASL_SSL",
}
"""Security protocols by listener. MUTUAL asks for client certificates."""

KRAFT_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
LOGIN_PACKAGE = "org.apache.kafka.common.security"
LOGINS = {
    "PLAIN": f'plain.PlainLoginModule required user_{USER}="{PASSWORD}"',
    "SCRAM-SHA-256": "scram.ScramLoginModule required",
    "SCRAM-SHA-512": "scram.ScramLoginModule required",
    "OAUTHBEARER": 'oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker"',
}


class ApacheKafka(msgspec.Struct, frozen=True):
    """A running broker: its addresses by listener, and the folder of `write_certificates`."""

    version: str
    addresses: dict[str, str]
    certificates: str


@contextlib.asynccontextmanager
async def running_kafka(directory: Path, release: int = 4) -> AsyncIterator[ApacheKafka]:
    """Run Apache Kafka 4 or 3, or Apache Kafka 2 with ZooKeeper."""
    jars = await jars_of(release)
    addresses = reserve_addresses()
    listeners = listeners_at(addresses)
    settings = common_settings(directory / "certificates")
    async with contextlib.AsyncExitStack() as stack:
        if release == 2:
            keeper = await stack.enter_async_context(zookeeper(jars, directory))
            settings |= {"zookeeper.connect": keeper, "broker.id": "1", "listeners": listeners}
            settings["authorizer.class.name"] = "kafka.security.authorizer.AclAuthorizer"
        else:
            settings |= apache_kafka.quorum_settings(listeners)
            settings["authorizer.class.name"] = KRAFT_AUTHORIZER
        await stack.enter_async_context(apache_kafka.broker(jars, directory, settings, SHORT_LIVED))
        await prepare(addresses["PLAINTEXT"])
        yield ApacheKafka(apache_kafka.version(jars), addresses, str(directory / "certificates"))


def reserve_addresses() -> dict[str, str]:
    return {name: f"127.0.0.1:{reserve_port()}" for name in PROTOCOLS}


def listeners_at(addresses: dict[str, str]) -> str:
    return ",".join(f"{name}://{address}" for name, address in addresses.items())


def common_settings(certificates: Path) -> dict[str, str]:
    return {
        **BROKER_SETTINGS,
        **security_settings(certificates),
        "allow.everyone.if.no.acl.found": "true",
        "super.users": "User:ANONYMOUS",
        "num.network.threads": "1",
        "log.cleaner.dedupe.buffer.size": "4000000",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
    }


async def jars_of(release: int) -> Path:
    """The folder with the jars of a major release."""
    if release == 4:
        return await asyncio.to_thread(apache_kafka.download, CACHE)
    return await fetched({2: "oldest-kafka", 3: "kafka-3"}[release])


async def fetched(name: str, goal: str = "copy-dependencies") -> Path:
    """The folder with the dependencies of a Maven file beside this module."""
    return await asyncio.to_thread(
        fetch, Path(__file__).with_name(f"{name}.xml"), CACHE / name / "jars", goal
    )


def security_settings(certificates: Path) -> dict[str, str]:
    from tests.sdk.servers.certificates import write_certificates

    def pem(name: str) -> str:
        return (certificates / name).read_text().replace("\n", "\\n")

    write_certificates(certificates)
    protocols = {**PROTOCOLS, "CONTROLLER": "PLAINTEXT"}
    return {
        "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.key": pem("broker.key"),
        "ssl.keystore.certificate.chain": pem("broker.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.certificates": pem("ca.pem"),
        "listener.name.mutual.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": ",".join(LOGINS),
        "listener.name.expiring.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "listener.name.expiring.connections.max.reauth.ms": f"{SESSION_SECONDS * 1000:.0f}",
        "listener.name.sasl_ssl.oauthbearer.connections.max.reauth.ms": "3600000",
        **{
            f"listener.name.{listener}.{mechanism}.sasl.jaas.config".lower(): f"{LOGIN_PACKAGE}.{login};"
            for listener, protocol in PROTOCOLS.items()
            if protocol.startswith("SASL")
            for mechanism, login in LOGINS.items()
        },
    }


@contextlib.asynccontextmanager
async def zookeeper(jars: Path, directory: Path) -> AsyncIterator[str]:
    port = reserve_port()
    home = directory / "zookeeper"
    settings = {
        "dataDir": str(home),
        "clientPortAddress": "127.0.0.1",
        "clientPort": str(port),
        "admin.enableServer": "false",
        "forceSync": "no",
    }
    properties = apache_kafka.write_properties(home, settings)
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    command = java(jars, main, str(properties), options=["-Xmx128m", *SHORT_LIVED])
    async with serving(command, directory / "zookeeper.log", b"binding to port"):
        yield f"127.0.0.1:{port}"


async def prepare(bootstrap: str) -> None:
    """Create internal topics, ACLs and SCRAM users. A broker that has the last topic knows them all."""
    upsertions = [
        AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
            user, mechanism, 4096, b"salt", hashlib.pbkdf2_hmac(digest, password.encode(), b"salt", 4096)
        )
        for user, password in ((USER, PASSWORD), (ODD_USER, ODD_PASSWORD))
        for mechanism, digest in ((1, "sha256"), (2, "sha512"))
    ]
    options = ClusterOptions(connect_timeout=60, metadata_timeout=60)
    async with asyncio.timeout(120), ClusterClient(bootstrap, options) as cluster:
        await Coordinator(cluster, CoordinatorType.GROUP, "first").connection()
        topic = 2
        group = 3
        transactional_id = 5
        every_operation = 2
        deny = 2
        denial = {"principal": "User:*", "host": "*", "operation": every_operation, "permission_type": deny}
        acls = [
            CreateAclsRequest.AclCreation(kind, FORBIDDEN, **denial)
            for kind in (topic, group, transactional_id)
        ]
        await cluster.call_any(ApiKey.CREATE_ACLS, CreateAclsRequest(acls))
        for upsertion in upsertions:
            request = AlterUserScramCredentialsRequest(upsertions=[upsertion])
            response = await cluster.call_any(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, request)
            assert not response.results[0].error_code, response
        await Coordinator(cluster, CoordinatorType.TRANSACTION, "first").connection()
