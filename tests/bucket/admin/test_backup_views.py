"""The backup in other commands, the doctor, the metrics, the console and `kraft top`."""

import re

import pytest
from msgspec.structs import replace

from kafkawire.private.backups import (
    OVERDUE_ERASURE,
    BackupProblem,
    BackupStatus,
    RestorePoint,
    TopicInBucket,
)
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.doctor.examination import apply_rules
from kraft.server.metrics.catalogue import BucketMetrics, metrics_of
from tests.admin.cluster.test_doctor_rules import evidence
from tests.admin.console.calling import console_of
from tests.admin.mirror_views.scenes import send
from tests.bucket.admin.scenes import back_up
from tests.waiting import until

HOUR_MS = 3_600_000
SOUND = BackupStatus("file:///bucket", RestorePoint(1, 0), age_ms=40_000, interval_ms=30_000)
AWAY = (BackupProblem(1, "the store is away"), BackupProblem(2, "the store is away"))


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"url": None, "restore_point": None, "lacks_secrets": True}, ""),
        ({"topics": (TopicInBucket("a", 1, behind=1),)}, ""),
        ({"age_ms": HOUR_MS, "interval_ms": HOUR_MS}, ""),
        ({"restore_point": None}, "backup-missing"),
        (
            {"age_ms": HOUR_MS, "topics": (TopicInBucket("a", 1, behind=1),)},
            "backup-old backup-holds-retention",
        ),
        ({"age_ms": HOUR_MS, "problems": AWAY}, "bucket-problem backup-old backup-holds-retention"),
        ({"url": None, "problems": AWAY}, "bucket-problem"),
        ({"topics": (TopicInBucket("a", 1, is_restoring=True),)}, "topic-restoring"),
        ({"problems": (BackupProblem(1, "a-0 is behind", is_backlog=True),)}, ""),
        ({"url": None, "problems": (BackupProblem(1, OVERDUE_ERASURE),)}, "erasure-overdue"),
        ({"lacks_secrets": True}, "backup-lacks-secrets"),
        ({"url": None, "topics": (TopicInBucket("a", 1, needs_origin="file:///old"),)}, "topic-needs-origin"),
    ],
)
def test_each_state_has_its_findings(changes, expected):
    assert [
        finding.rule for finding in apply_rules(evidence(backup=replace(SOUND, **changes)))
    ] == expected.split()


async def test_commands_and_metrics_agree_on_the_bytes(site, cli, folder):
    (topic,) = (await cli.run_json("topics list"))["topics"]
    size = topic["size"]
    await send(site, "orders", *"def")
    assert f"{2 * size} B {size} B" in (await cli.run("topics list -o table")).rows[1]
    assert f"{size} B in the bucket" in (await cli.run("topics describe orders -o table")).stdout
    assert f"orders {2 * size} B {size} B -" in (await cli.run("backups status")).rows
    assert re.search(f"backup: .+ old, {size} B in file:", (await cli.run("cluster", status=None)).stdout)
    samples = await site.scraped.shows("kraft_backup_lag", [3])
    assert samples(BucketMetrics.SIZE.strimzi.name, topic="orders") == [size]
    assert [
        name for name, metric in metrics_of(BucketMetrics).items() if not samples(metric.strimzi.name)
    ] == []
    assert samples("kraft_bucket_requests_total", verb="put") == [len([*folder.glob("*/*")])]
    await cli.run("users set shop", input="s3cret\n")
    await back_up(site)
    await site.scraped.shows("kraft_backup_lag", [0])
    report = await cli.run_json("doctor --observe 0", status=None)
    assert "backup-lacks-secrets" in [finding["rule"] for finding in report["findings"]]


async def test_the_api_creates_and_lists_restore_points(site):
    await send(site, "orders", "d")
    async with console_of(site, writable=True) as api:
        ticket = (await api.post("backups/points"))["ticket"]
        made = await until(
            lambda: api.post("backups/points", ticket=ticket), lambda status: status["restore_point"]
        )
        assert (await api.get("backups/points"))["points"][0] == made["restore_point"]
        assert (await api.get("backups"))["status"]["restore_point"] == made["restore_point"]


@pytest.mark.tools
async def test_top_shows_the_backup(site):
    from tests.admin.top.seat import top

    async with top(site.address) as seat:
        await seat.sees(r"backup \S+ old +in the bucket \d+ B")
        await seat.press("2")
        await seat.sees("SIZE +BUCKET", r"orders .* (\d+) B +\1 B")


@pytest.mark.tools
async def test_the_console_shows_the_backup_and_creates_a_point(site):
    from playwright.async_api import expect

    from tests.admin.console.browser import gestures
    from tests.admin.console.browser.chromium import PHONE, console_page, visit
    from tests.admin.console.browser.test_accessibility import violations

    await send(site, "orders", "d")
    async with console_page(site, ConsoleOptions(writable=True)) as page:
        for place, text in (
            ("cluster", "Backup age"),
            ("topics", "In the bucket"),
            ("backups", "Restore points"),
        ):
            await visit(page, f"#/{place}")
            await expect(page.get_by_role("main")).to_contain_text(text)
        await page.set_viewport_size(PHONE)
        assert not await violations(page)
        await gestures.confirm(await gestures.open_dialog(page, "Create restore point"), "Create")
        await site.scraped.shows("kraft_backup_lag", [0])
