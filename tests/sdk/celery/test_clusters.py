"""One tour of the transport's features: on Apache Kafka, and on three brokers with the manual's ACLs."""

import asyncio
import os
from pathlib import Path

import pytest
from celery.exceptions import TaskRevokedError
from kombu import Connection, Exchange, Queue

import kraft.sync
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.access.users import UserCredential, set_credential
from kraft.admin.operations.target import Target
from kraft.celery import DeadLetterError
from kraft.testing import Cluster
from tests.sdk.celery.sites import Site
from tests.sdk.celery.test_sending import config_of
from tests.waiting import PATIENCE, eventually

OPTIONS = {"attempts": 2, "max_message_bytes": 3_000_000}


def tour(site: Site) -> None:
    site.settings["worker_direct"] = True
    site.send("note", "purged", priority=3)
    site.send("note", "purged", countdown=3600)
    assert site.app.control.purge() == 2
    patient = site.send("note", "patient", priority=9)
    revoked = site.send("note", "no", countdown=3600)
    revoked.revoke()
    worker = site.worker("-Pthreads", "-c2", "-E")
    assert patient.get(PATIENCE)
    with pytest.raises(TaskRevokedError):
        revoked.get(PATIENCE)
    assert site.send("note", "new step", priority=6, countdown=1).get(PATIENCE)
    assert site.send("note", "direct", queue=Queue("w0@test.dq2", Exchange("C.dq2"), "w0@test")).get(PATIENCE)
    assert site.send("note", "large", countdown=1, headers={"load": os.urandom(10**6).hex()}).get(PATIENCE)
    with pytest.raises(DeadLetterError):
        site.send("refuse").get(PATIENCE)
    assert site.ask("ping") == {"ok": "pong"}
    eventually(lambda: site.depth() == 0)
    worker.terminate()
    assert worker.wait(PATIENCE) == 0
    assert site.journal == {"patient": 1, "new step": 1, "direct": 1, "large": 1, "refuse": 2}
    assert "AUTHORIZATION" not in site.log(worker)


@pytest.mark.apache
def test_on_apache_kafka(apache_bootstrap: str, tmp_path: Path) -> None:
    with Site(apache_bootstrap, tmp_path, **OPTIONS) as site:
        tour(site)


async def grant(kafka: Cluster, user: str, resources: list[tuple[str, str]], operation: str) -> None:
    async with Target(kafka.settings(), timeout=PATIENCE) as admin:
        await create_acls(admin, AclSelection([user], resources, [operation]).expand())
        await set_credential(admin, UserCredential(user, kafka.settings()["sasl_mechanism"], 4096), "secret")


@pytest.mark.long
@pytest.mark.cluster
@pytest.mark.kafka(brokers=3, secure=True)
def test_on_three_brokers_with_the_documented_acls(kafka: Cluster, tmp_path: Path) -> None:
    left_out = ("bootstrap_servers", "sasl_username", "sasl_password")
    options = {key: str(value) for key, value in kafka.settings().items() if key not in left_out}
    with Site(kafka.bootstrap_servers, tmp_path, "shop:secret@", replicas=3, **OPTIONS, **options) as site:
        prefixes = [f"{each}{site.namespace}*" for each in ("", "kraft-delayed.", "dlq.")]
        kinds = ("topic", "group", "transactional-id")
        asyncio.run(grant(kafka, "shop", [(kind, each) for kind in kinds for each in prefixes], "all"))
        asyncio.run(grant(kafka, "sender", [("topic", f"{site.namespace}.celery")], "write"))
        for each in kafka.bootstrap_servers.split(","):
            eventually(lambda: knows_user(each, kafka, "sender"))  # noqa: B023
        tour(site)
        with Connection(site.url.replace("shop:", "sender:"), transport_options=options) as sender:
            site.app.send_task("note", ["narrow"], connection=sender, ignore_result=True)
        assert site.depth() == 1


@pytest.mark.cluster
@pytest.mark.kafka(brokers=1, secure=True)
def test_the_warnings_of_a_sender_end_with_its_missing_rights(
    kafka: Cluster, caplog: pytest.LogCaptureFixture, name: str
) -> None:
    left_out = ("bootstrap_servers", "sasl_username", "sasl_password")
    options = {key: str(value) for key, value in kafka.settings().items() if key not in left_out}
    with kraft.sync.connect(kafka.settings()) as k:
        k.topic(f"{name}.jobs").create()
    texts = ("are not notified of queue", "cannot raise max.message.bytes")
    for user, topics, operation, warnings in (("narrow", ".jobs", "write", texts), ("wide", "*", "all", ())):
        asyncio.run(grant(kafka, user, [("topic", name + topics)], operation))
        eventually(lambda user=user: knows_user(kafka.bootstrap_servers, kafka, user))
        caplog.clear()
        url = f"kraft://{user}:secret@{kafka.bootstrap_servers}/{name}"
        with Connection(url, transport_options=options | {"max_message_bytes": 3_000_000}) as sender:
            queue = Queue(user, Exchange("work"), user)  # each text is logged only once
            queue(sender.default_channel).declare()
            if warnings:
                eventually(lambda: all(text in caplog.text for text in texts))
            else:
                eventually(lambda: int(config_of(sender, f"{name}.jobs", "max.message.bytes")) > 3_000_000)
        assert tuple(text for text in texts if text in caplog.text) == warnings


def knows_user(address: str, kafka: Cluster, user: str) -> bool:
    login = {"bootstrap_servers": address, "sasl_username": user, "sasl_password": "secret"}
    try:
        kraft.sync.connect(kafka.settings() | login).close()
    except kraft.SecurityError:
        return False
    return True
