"""The problems of mirrors, each with its remedy."""

from collections.abc import Iterable

import msgspec

from kafkawire.private.mirrors import MirrorProblem, ProblemKind
from kafkawire.shell_words import shell_safe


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
            _remedies(mirror, problem.topic or "TOPIC")[problem.kind],
            problem.topic,
            problem.partition,
        )
        for problem in sorted(
            set(problems), key=lambda problem: (problem.topic or "", problem.partition or 0, problem.detail)
        )
    )


def _remedies(mirror: str, topic: str) -> dict[ProblemKind, str]:
    truncate = shell_safe(t"`kraft mirrors truncate {mirror} {topic}`")
    exclude = shell_safe(t"`kraft mirrors alter {mirror} --exclude {topic}`")
    delete = shell_safe(t"`kraft topics delete {topic}`")
    keep = shell_safe(t"Keep the copy with `kraft mirrors promote {mirror} {topic} --force`")
    copy_anew = f"Copy the partition again from the start: {truncate}."
    return {
        ProblemKind.UNREACHABLE: (
            shell_safe(
                t"Check that the brokers reach the source's advertised addresses. "
                t"If the source is permanently lost: `kraft mirrors promote {mirror} --force`."
            )
        ),
        ProblemKind.LOGIN: shell_safe(
            t"Give the mirror a valid login: `kraft mirrors alter {mirror} --source-config FILE`."
        ),
        ProblemKind.DENIED: "Allow the mirror's user Read, Describe and DescribeConfigs at the source.",
        ProblemKind.OTHER_CLUSTER: shell_safe(
            t"Correct the address: `kraft mirrors alter {mirror} --source HOST:PORT`."
        ),
        ProblemKind.CIRCLE: f"Promote the topic in one of the clusters, or leave the topic out: {exclude}.",
        ProblemKind.TOPIC_EXISTS: f"Delete this cluster's topic, or leave the topic out: {exclude}.",
        ProblemKind.REFUSED: "Fix the cause in this cluster. The mirror retries automatically.",
        ProblemKind.DELETED: f"{keep}, or drop the copy with {delete}.",
        ProblemKind.RECREATED: f"{keep}, or let the mirror copy it again with {delete}.",
        ProblemKind.DIVERGED: f"Set those records aside: {truncate}.",
        ProblemKind.PASSED: copy_anew,
        ProblemKind.MISSED_TOMBSTONES: f"After `kraft features upgrade`, mirroring continues. {copy_anew}",
        ProblemKind.DAMAGED: "Let an intact replica lead the partition at the source.",
        ProblemKind.OLD_FORMAT: "Delete those records at the source, or move the topic with `kraft copy`.",
        ProblemKind.UNWRITABLE: "Start the missing brokers, or free disk space. See `kraft doctor`.",
        ProblemKind.SCHEMAS: (
            shell_safe(
                t"See docs/registry/moving.md#problems, or leave the registry out: "
                t"`kraft mirrors alter {mirror} --no-schemas`."
            )
        ),
    }
