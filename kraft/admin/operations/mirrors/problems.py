"""The problems of mirrors, each with its remedy."""

from collections.abc import Iterable
from typing import Final

import msgspec

from kafkawire.private.mirrors import MirrorProblem, ProblemKind

_COPY_ANEW: Final = "Copy the partition again from the start: `kraft mirrors truncate {mirror} {topic}`."
_KEEP: Final = "Keep the copy with `kraft mirrors promote {mirror} {topic} --force`"
_EXCLUDE: Final = "`kraft mirrors alter {mirror} --exclude {topic}`"
REMEDIES: Final = {
    ProblemKind.UNREACHABLE: (
        "Check that the brokers reach the source's advertised addresses. "
        "If the source is permanently lost: `kraft mirrors promote {mirror} --force`."
    ),
    ProblemKind.LOGIN: "Give the mirror a valid login: `kraft mirrors alter {mirror} --source-config FILE`.",
    ProblemKind.DENIED: "Allow the mirror's user Read, Describe and DescribeConfigs at the source.",
    ProblemKind.OTHER_CLUSTER: "Correct the address: `kraft mirrors alter {mirror} --source HOST:PORT`.",
    ProblemKind.CIRCLE: f"Promote the topic in one of the clusters, or leave the topic out: {_EXCLUDE}.",
    ProblemKind.TOPIC_EXISTS: f"Delete this cluster's topic, or leave the topic out: {_EXCLUDE}.",
    ProblemKind.REFUSED: "Fix the cause in this cluster. The mirror retries automatically.",
    ProblemKind.DELETED: _KEEP + ", or drop the copy with `kraft topics delete {topic}`.",
    ProblemKind.RECREATED: _KEEP + ", or let the mirror copy it again with `kraft topics delete {topic}`.",
    ProblemKind.DIVERGED: "Set those records aside: `kraft mirrors truncate {mirror} {topic}`.",
    ProblemKind.PASSED: _COPY_ANEW,
    ProblemKind.MISSED_TOMBSTONES: f"After `kraft features upgrade`, mirroring continues. {_COPY_ANEW}",
    ProblemKind.DAMAGED: "Let an intact replica lead the partition at the source.",
    ProblemKind.OLD_FORMAT: "Delete those records at the source, or move the topic with `kraft copy`.",
    ProblemKind.UNWRITABLE: "Start the missing brokers, or free disk space. See `kraft doctor`.",
    ProblemKind.SCHEMAS: (
        "See docs/registry/moving.md#problems, or leave the registry out: "
        "`kraft mirrors alter {mirror} --no-schemas`."
    ),
}


class Problem(msgspec.Struct, frozen=True):
    """A problem of the whole mirror, of a topic, or of one partition. `remedy` is whole sentences."""

    kind: ProblemKind
    detail: str
    remedy: str
    topic: str | None = None
    partition: int | None = None

    @property
    def summary(self) -> str:
        """The place and the detail, as a clause."""
        place = self.topic if self.partition is None else f"{self.topic}-{self.partition}"
        return (f"{place}: " if place else "") + self.detail.rstrip(".")


def with_remedies(mirror: str, problems: Iterable[MirrorProblem]) -> tuple[Problem, ...]:
    """Each problem once, beginning with the problems of the whole mirror."""
    return tuple(
        Problem(
            problem.kind,
            problem.detail,
            REMEDIES[problem.kind].format(mirror=mirror, topic=problem.topic or "TOPIC"),
            problem.topic,
            problem.partition,
        )
        for problem in sorted(
            set(problems), key=lambda problem: (problem.topic or "", problem.partition or 0, problem.detail)
        )
    )
