"""The lines of `kraft-node takeover check`."""

from __future__ import annotations

from collections.abc import Iterator

from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_size
from kraft.server.quorum.identity import listed
from kraft.server.takeover.building import space_for
from kraft.server.takeover.start import DryRun


def dry_run_lines(result: DryRun) -> list[str]:
    """A line for each fact, with its subject in front."""
    ending = (
        "Nothing on this node prevents the takeover" if result.awaited else "Nothing prevents the takeover"
    )
    rows = [f"{subject:<11}{fact}" for subject, fact in _facts(result)]
    return [*rows, "", f"{ending}, and nothing has changed. Start the node with --take-over."]


def _facts(result: DryRun) -> Iterator[tuple[str, str]]:
    takeover = result.takeover
    config, image = takeover.config, takeover.image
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
    for directory in takeover.directories:
        size = format_size(sum(each.whole_size for log in directory.logs for each in log.segments))
        logs, needed = counted(len(directory.logs), "log"), format_size(space_for(directory))
        yield "links", f"{logs} of {size} in {directory.path}, and needs up to {needed} more"
        if not directory.is_clean:
            yield "recovers", f"the logs in {directory.path}, since Kafka has not stopped cleanly"
    for phrase in takeover.plan.dropped:
        yield "drops", phrase
    for folder in result.left_behind:
        yield "leaves", f"{folder}, which is no replica of this node"
    if image.acls and not config.settings["authorizer.class.name"]:
        yield "ignores", "the ACLs until authorizer.class.name is set"
    if result.awaited:
        yield "waits for", f"the nodes {listed(result.awaited)}, whose metadata may be newer"
