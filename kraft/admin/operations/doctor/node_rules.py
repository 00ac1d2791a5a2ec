"""Rules on controllers, brokers, addresses, versions, disks and clocks."""

from collections.abc import Iterator, Sequence
from datetime import UTC
from typing import Final

from msgspec.structs import replace

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.diagnosis import MAX_NAMED_APART, named_brokers, shared_rack
from kraft.admin.operations.cluster.overview import NodeOverview, count_machines
from kraft.admin.operations.doctor.findings import (
    Evidence,
    Finding,
    Severity,
    partly_covered,
    topic_flags,
    topics_advice,
)
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_duration, format_size, format_time

MAX_SKEW_MS: Final = 5000
MIN_FREE: Final = 1 << 30
"""Free bytes below which a full disk is a warning: the default size of one segment."""
_LOCAL_HOSTS: Final = ("localhost:", "127.", "[::1]:")


def quorum(evidence: Evidence) -> Iterator[Finding]:
    """Finds a lost quorum, dead controllers, a single controller, and an even number of controllers."""
    if evidence.lacks_quorum:
        summary = "No controller is active: topics cannot be changed, and failed leaders are not replaced."
        advice = (
            "Start a majority of the controllers, or check the network between them and the brokers. "
            "The other findings are based on one broker's last known metadata."
        )
        yield Finding("no-quorum", "critical", summary, (), advice, "kraft cluster")
    if (state := evidence.overview.quorum) is None:
        return
    if down := tuple(f"controller {voter.node_id}" for voter in state.voters if voter.state == "down"):
        summary = f"{counted(len(down), 'controller')} down: {state.spare_voters or 'no'} more may fail."
        yield Finding(
            "controller-down",
            "warning",
            summary,
            down,
            "Start each controller, or check its network.",
            "kraft quorum",
        )
    if len(state.voters) % 2 == 0:
        summary = f"{len(state.voters)} controllers survive no more failures than {len(state.voters) - 1}."
        yield Finding("even-quorum", "note", summary, (), "Use three or five controllers.", "kraft quorum")
    if len(state.voters) == 1 and count_machines(evidence.overview.brokers) > 1:
        summary = (
            f"{len(evidence.overview.brokers)} brokers depend on one controller: "
            "while it is down, failed leaders are not replaced."
        )
        advice = "Run three controllers. `kraft quorum add` makes a new controller a voter."
        yield Finding(
            "one-controller", "note", summary, (f"controller {state.leader_id}",), advice, "kraft quorum"
        )


def brokers(evidence: Evidence) -> Iterator[Finding]:
    """Finds brokers that the controllers have fenced. Many brokers in one state share a finding."""
    for state, describe in (("fenced", _fenced), ("down", _down)):
        alike = [broker for broker in evidence.overview.brokers if broker.state == state]
        for group in [alike] if len(alike) > MAX_NAMED_APART else ([broker] for broker in alike):
            summary, advice, command = describe(group)
            subjects = tuple(f"broker {broker.node_id}" for broker in group)
            yield Finding(f"broker-{state}", "warning", summary, subjects, advice, command)


def _fenced(group: Sequence[NodeOverview]) -> tuple[str, str, str]:
    """The summary, the advice and the command."""
    if len(group) == 1:
        summary = "A broker is running, but is not allowed to lead partitions."
        advice = "Check its log and its network to the controllers."
        return summary, advice, shell_safe(t"kraft brokers describe {group[0].node_id}")
    where = shared_rack(broker.rack for broker in group)
    summary = f"{len(group)} brokers{where} are running, but are not allowed to lead partitions."
    return summary, "Check their logs and their network to the controllers.", "kraft brokers list"


def _down(group: Sequence[NodeOverview]) -> tuple[str, str, str]:
    """The summary, the advice and the command."""
    replicas = sum(broker.replicas for broker in group)
    if len(group) == 1:
        summary = f"A broker with {counted(replicas, 'replica')} is down."
        advice = (
            "Start the broker, or check its network. "
            "If it is permanently lost, empty it with `kraft brokers drain`, and unregister it."
        )
        return (
            summary,
            advice,
            shell_safe(t"kraft brokers {'describe' if replicas else 'unregister'} {group[0].node_id}"),
        )
    where = shared_rack(broker.rack for broker in group)
    summary = f"{len(group)} brokers{where} with {counted(replicas, 'replica')} are down."
    advice = (
        "Start the brokers, or check their network. "
        "If one is permanently lost, empty it with `kraft brokers drain`, and unregister it."
    )
    return summary, advice, "kraft brokers list"


def addresses(evidence: Evidence) -> Iterator[Finding]:
    """Finds advertised addresses that lead nowhere, to another broker, or only to the client's machine."""
    live = {
        broker.node_id: broker.address or ""
        for broker in evidence.overview.brokers
        if broker.state in ("up", "unreachable")
    }
    is_remote = not evidence.bootstrap.startswith(_LOCAL_HOSTS)
    dead = []
    local = []
    for broker, address in live.items():
        if broker in evidence.unreachable:
            dead.append(f"broker {broker} at {address} ({evidence.unreachable[broker]})")
        elif list(live.values()).count(address) > 1:
            dead.append(f"broker {broker} at {address} (shared with another broker)")
        elif is_remote and address.startswith(_LOCAL_HOSTS):
            local.append(f"broker {broker} at {address}")
    advice = "Set advertised.listeners to an address at which clients reach the broker."
    if dead:
        summary = f"Clients cannot reach {counted(len(dead), 'registered broker')} at the advertised address."
        yield Finding(
            "dead-address",
            "critical",
            summary,
            tuple(dead),
            f"Check that the broker is running, and the network from this machine. {advice}",
            "kraft brokers list",
        )
    if local:
        summary = "Clients on other machines cannot use an advertised loopback address."
        yield Finding("loopback-address", "note", summary, tuple(local), advice, "kraft brokers list")


def versions(evidence: Evidence) -> Iterator[Finding]:
    """Finds an upgrade that is half done."""
    releases = evidence.features.releases
    if len(releases) > 1:
        subjects = tuple(map(named_brokers, releases))
        summary = f"The brokers run {len(releases)} different versions."
        yield Finding(
            "mixed-versions",
            "warning",
            summary,
            subjects,
            "Finish the rolling upgrade.",
            "kraft features list",
        )
        return
    for feature in evidence.features.features:
        if feature.level >= feature.max_level:
            continue
        summary = f"{feature.name} is {feature.level}, and the brokers support {feature.max_level}."
        advice = "Finalize the upgrade once you are sure that you will not roll back to the old version."
        if feature.name == "metadata.version":
            yield Finding(
                "old-metadata-version",
                "note",
                summary,
                (),
                advice,
                shell_safe(t"kraft features upgrade {feature.name}"),
            )
        elif feature.name == "cluster.version":
            yield Finding("upgrade-not-finalized", "note", summary, (), advice, "kraft features upgrade")


def disks(evidence: Evidence) -> Iterator[Finding]:
    """Finds failed and nearly full disks."""
    if failed := tuple(
        f"broker {directory.broker} {directory.path}" for directory in evidence.directories if directory.error
    ):
        summary = f"{counted(len(failed), 'disk')} offline."
        advice = (
            "Repair the disk, and restart its broker. Replace it only if other replicas have the records."
        )
        yield Finding("disk-failed", "critical", summary, failed, advice, "kraft log-dirs")
    limit = evidence.limits.max_disk_percent
    with_room = (directory for directory in evidence.directories if not directory.is_full)
    if full := [directory for directory in with_room if (directory.used_share or 0) * 100 > limit]:
        severity: Severity = (
            "warning" if min(directory.free or 0 for directory in full) < MIN_FREE else "note"
        )
        subjects = tuple(
            f"broker {directory.broker} {directory.path} ({format_size(directory.free or 0)} free)"
            for directory in full
        )
        effect = (
            "stops its broker" if any(directory.reserve is None for directory in full) else "rejects writes"
        )
        summary = f"{counted(len(full), 'disk')} more than {limit} % full: a full disk {effect}."
        advice = "Add space, or move replicas away. A lower retention also frees space, but deletes records."
        yield Finding("disk-full", severity, summary, subjects, advice, "kraft topics list --sort size")


def missing_disks(evidence: Evidence) -> Iterator[Finding]:
    """Finds partitions that wait for a log directory without which a broker has started."""
    waiting = evidence.waiting_for_disks
    if not waiting:
        return
    subjects = tuple(dict.fromkeys(f"{entry.topic}-{entry.partition}" for entry in waiting))
    topics = [entry.topic for entry in waiting]
    brokers = named_brokers({entry.broker for entry in waiting})
    summary = f"{counted(len(subjects), 'partition')} offline: a log directory of {brokers} is missing."
    advice = (
        "Mount the disk or correct log.dirs, and restart the broker: no record is then lost. "
        "If the disk is gone, accept the loss of the records that only it had with an unclean election. "
        "If only a partition's folder was removed, put it back if you can, and then run that election too."
    )
    command = shell_safe(t"kraft elect --unclean {topic_flags(topics)}")
    yield Finding("disk-missing", "critical", summary, subjects, topics_advice(advice, topics), command)


def reserves(evidence: Evidence) -> Iterator[Finding]:
    """Finds disks that have reached their reserve."""
    if full := [directory for directory in evidence.directories if directory.is_full]:
        subjects = tuple(
            f"broker {directory.broker} {directory.path} ({format_size(directory.free or 0)} free, "
            f"reserve {format_size(directory.reserve or 0)})"
            for directory in full
        )
        summary = f"{counted(len(full), 'disk')} at the free space reserve: writes are rejected there."
        advice = (
            "Delete or truncate topics, lower their retention, or add space. Writes resume automatically."
        )
        yield Finding(
            "disk-at-reserve", "critical", summary, subjects, advice, "kraft topics list --sort size"
        )


def kafka_files(evidence: Evidence) -> Iterator[Finding]:
    """Finds the files that a takeover has kept. They are a warning on a disk that is short of space."""
    if holders := [directory for directory in evidence.directories if directory.kafka_size is not None]:
        limit = evidence.limits.max_disk_percent
        is_short = any(
            directory.is_full or (directory.used_share or 0) * 100 > limit for directory in holders
        )
        size = format_size(sum(directory.kafka_size or 0 for directory in holders))
        summary = f"Apache Kafka's files still hold {size} of records, which no deletion frees or erases."
        subjects = tuple(
            f"broker {directory.broker} {directory.path} ({format_size(directory.kafka_size or 0)})"
            for directory in holders
        )
        advice = "Once you are sure that you will not go back to Kafka, release the files on each node."
        severity: Severity = "warning" if is_short else "note"
        yield Finding("kafka-files", severity, summary, subjects, advice, "kraft takeover release")


def strays(evidence: Evidence) -> Iterator[Finding]:
    """Finds logs that belong to no replica. They are a warning on a disk that is short of space."""
    other_strays = (  # `damage_rules` names those
        replace(
            directory,
            strays=directory.strays - sum(not copy.is_ordered for copy in directory.cuts),
            stray_size=directory.stray_size
            - sum(copy.size for copy in directory.cuts if not copy.is_ordered),
        )
        for directory in evidence.directories
    )
    if holders := [directory for directory in other_strays if directory.strays]:
        limit = evidence.limits.max_disk_percent
        is_short = any(
            directory.is_full or (directory.used_share or 0) * 100 > limit for directory in holders
        )
        number = sum(directory.strays for directory in holders)
        size = sum(directory.stray_size for directory in holders)
        summary = f"{counted(number, 'stray log')} of {format_size(size)}, which no replica uses."
        subjects = tuple(
            f"broker {directory.broker} {directory.path} ({format_size(directory.stray_size)})"
            for directory in holders
        )
        advice = (
            "Remove them, unless the controllers were restored from a copy that lacks these topics. "
            "The brokers remove them after log.stray.retention.ms."
        )
        severity: Severity = "warning" if is_short else "note"
        yield Finding("stray-logs", severity, summary, subjects, advice, "kraft log-dirs remove-strays")


def cordons(evidence: Evidence) -> Iterator[Finding]:
    """Finds cordoned log directories, which an operator may have forgotten."""
    if found := [directory for directory in evidence.directories if directory.is_cordoned]:
        summary = f"{counted(len(found), 'disk')} cordoned: new replicas go elsewhere."
        advice = "Empty each disk with `kraft log-dirs move`, or uncordon it with `kraft log-dirs uncordon`."
        subjects = tuple(f"broker {directory.broker} {directory.path}" for directory in found)
        yield Finding("disk-cordoned", "note", summary, subjects, advice, "kraft log-dirs")


def certificates(evidence: Evidence) -> Iterator[Finding]:
    """Finds certificates of brokers that expire soon. A broker with an expired certificate is unreachable."""
    deadline = evidence.now_ms + evidence.limits.min_validity_ms
    if due := [certificate for certificate in evidence.certificates if certificate.expires_ms < deadline]:
        left = format_duration(max(0, min(certificate.expires_ms for certificate in due) - evidence.now_ms))
        summary = f"The certificate of {counted(len(due), 'broker')} expires soon, the first in {left}."
        subjects = tuple(
            f"broker {certificate.broker} ({certificate.subject}, "
            f"until {format_time(certificate.expires_ms, UTC)[:10]})"
            for certificate in due
        )
        if any((certificate.authority_expires_ms or deadline) < deadline for certificate in due):
            verb = "rollover"
            advice = (
                "The certificate authority expires too, so a renewal does not help. Replace the "
                "authority. After `--secure`, run `kraft certificates rollover start --dir "
                "DATA/certificates` on one node, and give the clients its ca.pem."
            )
        else:
            verb = "renew"
            advice = (
                "Renew each certificate: clients cannot connect after it expires. "
                "`kraft certificates renew` renews the certificates that its own CA issued."
            )
        command = shell_safe(t"kraft certificates {verb} --help")
        yield Finding("certificate-expires", "warning", summary, subjects, advice, command)


def authorizers(evidence: Evidence) -> Iterator[Finding]:
    """Finds brokers without an authorizer, in a cluster whose other brokers have one."""
    lacking = tuple(f"broker {broker}" for broker, has_one in evidence.authorizers.items() if not has_one)
    if lacking and any(evidence.authorizers.values()):
        summary = f"{counted(len(lacking), 'broker')} without an authorizer: every client may do everything."
        advice = "Set authorizer.class.name as on the other brokers, and restart each broker."
        yield Finding("no-authorizer", "warning", summary, lacking, advice, "kraft brokers list")


def clocks(evidence: Evidence) -> Iterator[Finding]:
    """Finds clocks that disagree. Only the active controller and the records reveal a time."""
    skew = evidence.clock_skew_ms
    state = evidence.overview.quorum
    if state is not None and abs(skew) > MAX_SKEW_MS:
        distance = format_duration(round(abs(skew), -3))
        direction = "ahead of" if skew > 0 else "behind"
        summary = f"The active controller's clock is {distance} {direction} this machine's."
        advice = "Synchronize both clocks with NTP: retention and searches by time depend on them."
        yield Finding(
            "clock-skew", "warning", summary, (f"controller {state.leader_id}",), advice, "kraft quorum"
        )
    if names := tuple(evidence.future_topics):
        summary = f"{counted(len(names), 'topic')} with timestamps in the future, which delay retention."
        step = "Check the clocks of producers and brokers. A limit rejects such records."
        advice = partly_covered(step, 1, len(names), "topic")
        command = shell_safe(t"kraft configs get --topic {names[0]} --search timestamp")
        yield Finding("future-timestamps", "note", summary, names, advice, command)
