"""A cluster with TLS, SCRAM, PLAIN, OAUTHBEARER and ACLs: one controller and one broker."""

import contextlib
import json
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm

from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.access.users import UserCredential, set_credential
from kraft.admin.operations.target import Target
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan, LocalCluster, NodePlan
from tests.forked_nodes import forked_cluster
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.waiting import PATIENCE

ISSUER = "https://login.example.org"
PASSWORD = "hush: ü,=1"
"""The password of the users that tests add."""


class SecuredCluster(NamedTuple):
    """`admin` is a super user, `reader` reads everything, and `writer` writes everything."""

    nodes: LocalCluster
    signing_key: ec.EllipticCurvePrivateKey

    @property
    def listener(self) -> dict[str, str]:
        """The settings of a client, without credentials."""
        return {
            "bootstrap.servers": self.nodes.plan.bootstrap,
            "ssl.truststore.location": str(self.nodes.security.authority),
        }

    def password(self, user: str) -> str:
        return self.nodes.security.passwords.get(user, PASSWORD)

    def settings(self, user: str) -> dict[str, str]:
        login = {
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": self.password(user),
        }
        return self.listener | login

    def flags(self, user: str | None = None) -> list[str]:
        return [f"-X{key}={value}" for key, value in (self.settings(user) if user else self.listener).items()]

    def target(self, user: str = "admin") -> Target:
        return Target(self.settings(user), timeout=PATIENCE)

    def token(self, user: str, audience: str = "kafka") -> str:
        now = int(time.time())
        claims = {"iss": ISSUER, "aud": audience, "sub": user, "iat": now, "exp": now + 3600}
        return jwt.encode(claims, jwt.Key.load(self.signing_key, "ES256"), "ES256", {"kid": "one"})

    def console_url(self, role: str) -> str:
        (node,) = (each for each in self.nodes.plan.nodes if each.roles == role)
        return f"https://{HOST}:{node.node_port}/"

    async def add_user(self, user: str, *topics: str) -> None:
        """Add a user of SCRAM-SHA-256, who may read `topics` and nothing else."""
        async with self.target() as admin:
            await set_credential(admin, UserCredential(user, "SCRAM-SHA-256", 4096), PASSWORD)
            if topics:
                resources = [("topic", each) for each in topics]
                await create_acls(admin, AclSelection([user], resources, ["read"]).expand())


@contextlib.asynccontextmanager
async def secured_cluster(directory: Path) -> AsyncIterator[SecuredCluster]:
    key = ec.generate_private_key(ec.SECP256R1())
    public = ECAlgorithm.to_jwk(key.public_key(), as_dict=True) | {"kid": "one", "alg": "ES256"}
    (directory / "keys.json").write_text(json.dumps({"keys": [public]}), encoding="utf-8")
    settings = BROKER_SETTINGS | {
        "broker.session.timeout.ms": "60000",
        "connection.failed.authentication.delay.ms": "0",
        "console.writes.enable": "true",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": (directory / "keys.json").as_uri(),
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": "kafka",
    }
    nodes = (
        NodePlan(101, "controller", reserve_port(), None),
        NodePlan(1, "broker", reserve_port(), reserve_port()),
    )
    async with forked_cluster(ClusterPlan(nodes, directory), settings, secure=True) as cluster:
        await cluster.start(PATIENCE)
        yield SecuredCluster(cluster, key)
