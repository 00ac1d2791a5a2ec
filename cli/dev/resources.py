"""`dev --apply`: fits the cluster to the files of `kraft apply`, and applies them."""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import msgspec

from cli.commands.as_code.apply import carry_out, secrets_for
from cli.commands.as_code.inputs import wanted_resources
from cli.dev.options import DevOptions
from cli.dev.prepared import PreparedCluster
from cli.dev.report import warn
from cli.terminal.streams import Terminal
from kraft.admin.operations.as_code.planning import plan_cluster
from kraft.admin.operations.as_code.resources import REPLICATION_FACTOR, Inventory, Kind
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError, explain_failure
from kraft.launch.children import StartError
from kraft.launch.secure import USERS


class DeclaredResources:
    """The content of the files. A mistake in them raises ValueError, and any other failure StartError."""

    def __init__(self, files: Sequence[Path], *, may_have_records: bool) -> None:
        self._may_have_records = may_have_records
        with _explained():
            self._wanted = wanted_resources(Terminal(sys.stderr, sys.stderr, sys.stdin), files)

    def fit(self, options: DevOptions) -> DevOptions:
        """Check that a cluster with these options can hold the resources. Schemas open the registry."""
        options = msgspec.structs.replace(options, has_schemas=bool(self._wanted.of_kind(Kind.SUBJECT)))
        if options.compose:  # no option would help, and the cluster itself refuses what it cannot hold
            return options
        with _explained():
            for misfit in misfits(self._wanted, options):
                raise misfit
        if self._wanted.of_kind(Kind.USER) and not options.secure:
            warn(
                "--apply: the files have users, but this cluster has no authentication. "
                "Add --secure for logins."
            )
        return options

    async def apply(self, prepared: PreparedCluster) -> str:
        """Do as `kraft apply --execute` does, and return a line that says what has changed."""
        with _explained():
            async with prepared.session() as session:
                plan = await plan_cluster(session.target, self._wanted, prune=False, may_read_only=False)
                passwords, sources, missing = await secrets_for(plan)
                session.warn(*plan.warnings)
                losses = plan.losses if self._may_have_records else ()
                for obstacle in (*map(_refused_loss, losses), *plan.obstacles, *missing):
                    raise obstacle
                changes = await carry_out(session, plan, passwords, sources, rate=None)
        return f"applied: {changes or 'the cluster matches the files'}"


def misfits(wanted: Inventory, options: DevOptions) -> Iterator[OperationError]:
    """The resources that need other options, each with the option that it needs."""
    topics = wanted.of_kind(Kind.TOPIC)
    for topic in sorted(topics, key=lambda topic: -int(topic.values.get(REPLICATION_FACTOR, 1))):
        if (factor := int(topic.values.get(REPLICATION_FACTOR, 1))) > options.brokers:
            yield topic.place.mistake(f"{topic.label} has {factor} replicas", f"Add --brokers {factor}.")
    if not options.secure and not any(
        "authorizer.class.name" in assignment for assignment in options.assignments
    ):
        for acl in wanted.of_kind(Kind.ACL):
            yield acl.place.mistake("this cluster would not enforce ACLs", "Add --secure.")
    if options.secure:
        for user in wanted.of_kind(Kind.USER):
            if user.name in USERS and user.password is not None:
                reason = f"--secure creates {user.label} with a password of its own"
                yield user.place.mistake(reason, "Rename the user, or remove its password from the file.")


def _refused_loss(loss: str) -> OperationError:
    """`kraft apply` would ask first, but the keyboard may belong to the command."""
    advice = "Start without --apply, and confirm the change with `kraft apply`."
    return OperationError(FailureKind.DECLINED, loss.removesuffix("."), advice)


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except FAILURES as failure:
        error = explain_failure(failure)
        kind = ValueError if error.kind is FailureKind.INVALID else StartError
        raise kind(f"--apply: {error.reason.removesuffix('.')}. {error.next_step}") from None
