"""A broker has the ACLs before its first client, and names settings that protect less than they seem to."""

import asyncio
import contextlib
import logging
from pathlib import Path

import pytest
from msgspec.structs import replace

from kafkawire.access.index import AclIndex
from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.broker.access.stored_acls import check_stored_acls
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.config import ConfigError, build_config
from kraft.server.config.sources import from_assignments
from kraft.server.security.access_control import AccessControl
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from metadata.delta import MetadataDelta
from metadata.image import EMPTY_IMAGE
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.security.access.guarded import TOPIC_DENIED, codes_of, create_acls, create_topics, rule
from tests.waiting import eventually

ON = f"authorizer.class.name={STANDARD_AUTHORIZER}"
SASL = (
    "listener.security.protocol.map=A:SASL_PLAINTEXT,B:PLAINTEXT",
    "sasl.enabled.mechanisms=SCRAM-SHA-256",
)


def first_answer(port: int, *topics: str) -> set[int]:
    """Connect as early as the port allows, and ask for the topics."""

    def connect() -> Wire | None:
        with contextlib.suppress(ConnectionError):
            return Wire((HOST, port))
        return None

    with contextlib.closing(eventually(connect)) as wire:
        return codes_of(wire.call(ApiKey.METADATA, 12, topics=[{"name": name} for name in topics]).topics)


@pytest.mark.cluster
async def test_the_first_client_after_a_restart_meets_all_acls(tmp_path: Path) -> None:
    """Without its ACLs, this broker would allow everything. One ACL is in a snapshot, and one is after it."""
    settings = {
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "allow.everyone.if.no.acl.found": "true",
        "metadata.log.max.record.bytes.between.snapshots": "50000",
    }
    async with forked_cluster(plan_cluster(1, 2, tmp_path), settings) as cluster:
        address = (await cluster.start())[1].kafka
        assert address is not None
        controller, broker, absent = (cluster.processes[node_id] for node_id in (101, 1, 2))
        await absent.terminate()
        with contextlib.closing(Wire(address)) as wire:
            create_topics(wire, "early", "late")
            create_acls(wire, rule("a", "READ", "TOPIC", "early"))
            create_acls(wire, *(rule("a", "READ", "GROUP", f"filler-{number}") for number in range(2000)))
            eventually(
                lambda: [
                    each
                    for each in (tmp_path / "controller-101").rglob("*")
                    if "snapshot" in each.name or "checkpoint" in each.name
                ]
            )
            create_acls(wire, rule("a", "READ", "TOPIC", "late"))
        await cluster.stop()
        # The brokers start before the controller, so their clients arrive while no metadata can.
        brokers = [asyncio.create_task(each.start()) for each in (broker, absent)]
        ports = [node.kafka_port for node in cluster.plan.nodes if node.kafka_port]
        answers = asyncio.gather(*(asyncio.to_thread(first_answer, port, "early", "late") for port in ports))
        await controller.start()
        await asyncio.gather(*brokers)
        assert await answers == [{TOPIC_DENIED}] * 2


def warnings_of(*lines: str) -> list[str]:
    config = build_config(from_assignments(("node.id=1", f"cluster.secret={'0' * 32}", *lines)))
    return [each for each in config.warnings if "authorizer" in each or "super.users" in each]


@pytest.mark.parametrize(
    ("lines", "warning"),
    [
        (["super.users=User:admin"], "super.users: has no effect without an authorizer"),
        (["allow.everyone.if.no.acl.found=false"], "EVERY CLIENT MAY DO EVERYTHING"),
        ([ON], "every client is User:ANONYMOUS"),
        ([ON, *SASL, "listeners=A://:1,B://:2", "super.users=User:ANONYMOUS"], "clients of B need no login"),
        ([ON, *SASL, "listeners=A://:1", "super.users=User:a,User:b"], "Separate principals by semicolons"),
        ([ON, *SASL, "listeners=A://:1", "super.users=user:a"], "Begin the principal with User:"),
        ([ON, *SASL, "listeners=A://:1", "super.users=User:*"], "not a wildcard"),
        ([ON, *SASL, "listeners=A://:1", "super.users=User:CN=a, O=b"], "Remove the spaces"),
        ([ON, *SASL, "listeners=A://:1", "super.users=User:CN = a"], "Remove the spaces"),
        (
            [ON, *SASL, "listeners=A://:1", "super.users=User:EMAILADDRESS=a@b,CN=a"],
            "EMAILADDRESS as numbers",
        ),
    ],
)
def test_a_setting_that_only_looks_secure_is_named(lines: list[str], warning: str) -> None:
    (found,) = warnings_of(*lines)
    assert warning in found


@pytest.mark.parametrize(
    "lines",
    [
        ["allow.everyone.if.no.acl.found=true"],
        ["authorizer.class.name=", "super.users="],
        [ON, *SASL, "listeners=A://:1,B://:2", "super.users=User:CN=a,OU=b; User:c;"],
        [ON, *SASL, "listeners=A://:1", r"super.users=User:CN=Ann Lee,O=Acme\, Inc.,2.5.4.5=#1301;User:a, b"],
        ["authorizer.class.name=kafka.security.authorizer.AclAuthorizer", *SASL, "listeners=A://:1"],
    ],
)
def test_a_sound_setting_gets_no_warning(lines: list[str]) -> None:
    assert not warnings_of(*lines)


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("authorizer.class.name=io.acme.Opa", STANDARD_AUTHORIZER),
        ("super.users=admin", "User:alice"),
        (f"listener.name.plaintext.{ON}", "setting is unknown"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(line: str, advice: str) -> None:
    with pytest.raises(ConfigError, match=advice):
        warnings_of(line)


@pytest.mark.parametrize(
    ("settings", "events"),
    [
        ({}, [None, "acls.unenforced", None, None]),
        ({"authorizer.class.name": STANDARD_AUTHORIZER}, ["acls.deny_all", None, None, "acls.deny_all"]),
        ({"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:a"}, [None] * 4),
    ],
)
def test_acls_that_do_not_fit_the_settings_are_named(
    caplog: pytest.LogCaptureFixture, settings: dict[str, str], events: list[str | None]
) -> None:
    caplog.set_level(logging.WARNING, "kraft")
    images = [EMPTY_IMAGE]
    control = AccessControl(BrokerConfiguration(1, settings).value, lambda: images[-1], float)
    for count, event in zip((0, 1, 2, 0), events, strict=True):
        acls = AclIndex.of(rule("a", "READ", "TOPIC", str(number)) for number in range(count))
        images.append(replace(EMPTY_IMAGE, offset=len(images), acls=acls))
        caplog.clear()
        check_stored_acls(control, MetadataDelta(*images[-2:]))
        assert caplog.messages == ([event] if event else [])
