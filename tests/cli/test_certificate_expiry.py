"""The log, the metrics and the doctor warn before a certificate expires, and a renewal ends the warnings."""

import logging
import re
import ssl
import time
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from pathlib import Path

import aiohttp
import pytest

from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.security.expiry import MAX_WARNINGS, ExpiryWarnings
from kraft.server.security.tls.contexts import CertificateInUse
from tests.admin.support import CommandRunner, isolate
from tests.forked_nodes import forked_cluster
from tests.waiting import until

cli = CommandRunner()
NOW = datetime(2030, 1, 1, tzinfo=UTC)


def certificate(
    subject: str, days: float, store: str = "keystore", listener: str = "SSL"
) -> CertificateInUse:
    end = NOW + timedelta(days=days)
    return CertificateInUse(listener, store, subject, NOW, end, frozenset(), f"{subject}{days}".encode())


def test_a_certificate_is_logged_once_a_day_and_at_its_end(caplog: pytest.LogCaptureFixture) -> None:
    in_use = [certificate("CN=a", 30.5), certificate("CN=a", 30.5, listener="NODE")]
    in_use += [certificate("CN=renewed", -5, "truststore"), certificate("CN=renewed", 900, "truststore")]
    warnings = ExpiryWarnings(lambda: in_use)
    levels = []
    for days in (0, 1, 1.5, 2, 30.4, 30.6, 30.7):
        caplog.clear()
        warnings.check(NOW + timedelta(days=days))
        levels.append([each.levelno for each in caplog.records])
    assert levels == [[], [logging.WARNING], [], [logging.WARNING], [logging.WARNING], [logging.ERROR], []]


def test_old_authorities_do_not_crowd_out_the_own_certificate(caplog: pytest.LogCaptureFixture) -> None:
    in_use = [
        *(certificate(f"CN={number}", -1, "truststore") for number in range(99)),
        certificate("CN=a", 9),
    ]
    ExpiryWarnings(lambda: in_use).check(NOW)
    assert [each.levelno for each in caplog.records] == [logging.WARNING] + [logging.ERROR] * (
        MAX_WARNINGS - 1
    )


@pytest.mark.cluster
async def test_a_running_node_warns_until_its_certificate_is_renewed(tmp_path: Path, monkeypatch) -> None:
    isolate(monkeypatch, tmp_path)
    plan = plan_cluster(1, 1, tmp_path)
    folder = ("--dir", tmp_path / "certificates")

    async def findings() -> dict[str, list[str]]:
        config = ("--command-config", tmp_path / "clients/admin.properties")
        report = await cli.run_json("doctor --observe 0", *config, status=None)
        return {each["rule"]: each["subjects"] for each in report["findings"]}

    async def days_left() -> set[int]:
        login = nodes.security.login()
        async with aiohttp.ClientSession() as session:
            response = await session.get(
                f"https://{HOST}:{plan.nodes[0].node_port}/metrics",
                headers={
                    "Authorization": "Basic " + b64encode(f"{login.user}:{login.password}".encode()).decode()
                },
                ssl=ssl.create_default_context(cafile=login.authority),
            )
            ends = re.findall(
                r'^kraft_certificate_expiry\w+\{.*"keystore".*\} (\S+)$', await response.text(), re.MULTILINE
            )
        return {round((float(each) - time.time()) / 86400) for each in ends}

    async def is_renewed() -> bool:
        return await days_left() == {200}

    async with forked_cluster(plan, secure=True) as nodes:
        await cli.run("certificates renew --days 5", *folder)
        await nodes.start()
        assert re.search(
            r"certificate.expiring .*CN=local.* days_left=4", nodes.processes[1].log_path.read_text()
        )
        assert await days_left() == {5}
        assert (await findings())["certificate-expires"][0].startswith("broker 1 (CN=local, until 2")
        await cli.run("certificates renew --within 30d --days 200", *folder)
        await until(is_renewed)
        assert "certificate-expires" not in await findings()
