"""The lines of `kraft-node takeover check`, and of the previews of a release and of a discard."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_size
from kraft.server.broker.network.unsupported_clients import STREAMS_REMEDY
from kraft.server.quorum.identity import listed
from kraft.server.takeover.only_copies import OnlyCopies, Reason
from kraft.server.takeover.space import Disk
from kraft.server.takeover.start import DryRun

_MOST_NAMES: Final = 5


def dry_run_lines(result: DryRun) -> list[str]:
    """A line for each fact, with its subject in front."""
    verdict = f"Nothing {'on this node ' if result.awaited else ''}prevents the takeover"
    if result.is_live:
        ending = (
            f"{verdict} so far, and nothing has changed. Stop Kafka, and start the node with --take-over."
        )
    else:
        ending = f"{verdict}, and nothing has changed. Start the node with --take-over."
    return [*_rows(_facts(result)), "", ending]


def release_lines(lost: OnlyCopies) -> list[str]:
    """What a release keeps and loses."""
    reasons = {
        Reason.NEVER_SHARED: "which the node has not taken over",
        Reason.DELETED: "which the node has deleted, or moved to another node",
    }
    return [
        *_rows(_losses(lost, reasons)),
        "The node keeps its own records, but not those that its compaction has removed.",
        "After the release, Kafka cannot start here again.",
    ]


def discard_lines(lost: OnlyCopies) -> list[str]:
    """What a discard keeps and loses."""
    reasons = {
        Reason.NEVER_SHARED: "which the node has got since the takeover",
        Reason.DELETED: "which Kafka has deleted since the takeover",
    }
    ending = "All changes of topics, settings and users since the takeover are lost too. Kafka's files stay."
    return [*_rows(_losses(lost, reasons)), ending]


def _rows(facts: Iterable[tuple[str, str]]) -> list[str]:
    return [f"{subject:<11}{fact}" for subject, fact in facts]


def _losses(lost: OnlyCopies, reasons: Mapping[Reason, str]) -> Iterator[tuple[str, str]]:
    for reason, phrase in reasons.items():
        for topic in sorted(topic for topic, its_reason in lost if its_reason is reason):
            yield "loses", f"up to {counted(lost[topic, reason], 'record')} of {topic}, {phrase}"


def _facts(result: DryRun) -> Iterator[tuple[str, str]]:
    takeover = result.takeover
    config = takeover.config
    image = takeover.image
    partitions = sum(len(topic.partitions) for topic in image.topics)
    yield "cluster", f"{takeover.cluster_id}, node {config.node_id}"
    yield "keeps", f"{counted(len(image.topics), 'topic')} with {counted(partitions, 'partition')}"
    others = (
        counted(sum(map(len, image.configs.by_resource.values())), "setting"),
        counted(len(image.acls), "ACL"),
        counted(sum(map(len, image.client_quotas.values())), "quota"),
        counted(len({user for user, _ in image.scram_credentials}), "SCRAM user"),
    )
    yield "keeps", ", ".join(others)
    for disk in result.disks:
        yield from _disk_facts(disk.without(result.left_behind))
    for directory in takeover.directories:
        if not directory.is_clean:
            yield "recovers", f"the logs in {directory.path}, since Kafka has not stopped cleanly"
    for topic, count in result.expiry.deleted.items():
        yield "deletes", f"up to {counted(count, 'record')} of {topic} at once, by its retention"
    if topics := result.expiry.compacted:
        yield "compacts", f"{_named(topics)}, which may at once keep only the last record of each key"
    if topics := result.expiry.by_default:
        names = _named(topics)
        yield "assumes", f"the default retention of 7 days for {names}. Set log.retention.ms as Kafka had it"
    for group in result.streams_groups:
        yield "stops", f"the application of the group {group}. {STREAMS_REMEDY}"
    for warning in config.warnings:
        yield "warns", warning
    for phrase in takeover.plan.dropped:
        yield "drops", phrase
    for folder in result.left_behind:
        yield "leaves", f"{folder}, which is no replica of this node"
    if image.acls and not config.settings["authorizer.class.name"]:
        yield "ignores", "the ACLs until authorizer.class.name is set"
    if result.awaited:
        yield "waits for", f"the nodes {listed(result.awaited)}, whose metadata may be newer"
    if result.is_live:
        yield "not known", "while Kafka runs: whether links work, and whether the stop will be clean"


def _named(topics: list[str]) -> str:
    return ", ".join(topics[:_MOST_NAMES]) + (", …" if topics[_MOST_NAMES:] else "")


def _disk_facts(disk: Disk) -> Iterator[tuple[str, str]]:
    paths = ", ".join(map(str, disk.paths))
    size = sum(log.size for log in disk.logs)
    copied = sum(log.size for log in disk.copied)
    logs = f"{counted(len(disk.logs) - len(disk.copied), 'log')} of {format_size(size - copied)}"
    yield "links", f"{logs} in {paths}, and needs up to {format_size(disk.needed)} more"
    if disk.copied:
        logs = f"{counted(len(disk.copied), 'log')} of {format_size(copied)}"
        yield "copies", f"{logs} that cannot be linked, such as {disk.copied[0].folder}"
    if disk.room is None or not size:
        return
    lasts = ""
    if rate := disk.daily_bytes:
        lasts = f": {_roughly(disk.room / rate)} at Kafka's rate of about {format_size(rate)} a day"
    yield "has room", f"for {format_size(disk.room)} of new records until the release{lasts}"
    if disk.room < size:
        yield (
            "fills up",
            "sooner than under Kafka, whose records would not fit twice. Release early",
        )


def _roughly(days: float) -> str:
    if days > 365:
        return "over a year"
    if days * 24 < 1:
        return "less than an hour"
    return f"about {counted(int(days), 'day') if days >= 2 else counted(int(days * 24), 'hour')}"
