"""Routes that show a schema registry's subjects, and register schemas.

The cluster's own registry checks each user's rights. With a URL, all users share the console's login to that
registry. A user who may not describe all topics then sees only the subjects of the visible topics.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Annotated, Literal

from msgspec import Meta, Struct
from msgspec.structs import replace

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import ClientName, ResourceName, RouteArguments
from kraft.admin.console.guard import ApiError
from kraft.admin.console.permissions import EVERY, ResourceAction
from kraft.admin.operations.errors import FailureKind, OperationError, translated
from kraft.admin.operations.records.decoding.schema_files import MAX_IMPORTS
from kraft.admin.operations.records.decoding.schemas import SCHEMA_TYPES
from kraft.admin.operations.schemas.changes import (
    Registration,
    apply_registration,
    find_reference,
    parse_reference,
    plan_registration,
)
from kraft.admin.operations.schemas.names import topic_of
from kraft.admin.operations.schemas.subjects import (
    SubjectDetail,
    SubjectList,
    VersionDifference,
    changed_lines,
    compare_versions,
    describe_subject,
    list_subjects,
)
from kraft.admin.operations.schemas.texts import DifferenceLine, tidied
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.visibility import hidden_topics
from kraft.sdk.schemas.api import StoredSchema
from kraft.sdk.schemas.framing import SchemaText


class _Subjects(RouteArguments, frozen=True):
    topic: Annotated[ResourceName, Meta(description="Only TOPIC-key and TOPIC-value.")] | None = None


class _OneSubject(RouteArguments, frozen=True):
    subject: ClientName
    version: Annotated[int, Meta(ge=1, le=2**31 - 1, description="By default the latest.")] | None = None


class _TwoVersions(_OneSubject, frozen=True):
    since: Annotated[int, Meta(ge=1, le=2**31 - 1, description="By default the version before.")] | None = (
        None
    )


class _NewSchema(RouteArguments, frozen=True):
    subject: ResourceName
    schema: Annotated[str, Meta(min_length=1, max_length=1 << 20)]
    format: Literal["avro", "protobuf", "json-schema"] = "avro"
    references: Annotated[
        tuple[ResourceName, ...], Meta(max_length=MAX_IMPORTS, description="Each as NAME=SUBJECT@VERSION.")
    ] = ()


class CheckedSchema(Struct, frozen=True):
    """A schema that has passed the check, with its changes `since` the latest version."""

    registration: Registration
    since: int | None
    lines: tuple[DifferenceLine, ...]


async def get_subjects(call: ApiCall, given: _Subjects) -> SubjectList:
    """List the registry's subjects, each with its latest version.

    A subject needs DESCRIBE on all topics, or on the topic after which the subject is named.
    """
    is_visible = await _visibility(call)
    with call.console.examinations:
        found = await list_subjects(call.target, given.topic and f"{given.topic}-*")
    chosen = (
        subject for subject in found.subjects if not given.topic or subject.name in _subjects_of(given.topic)
    )
    return replace(found, subjects=tuple(subject for subject in chosen if is_visible(subject.name)))


async def get_subject(call: ApiCall, given: _OneSubject) -> SubjectDetail:
    """Show one version of a subject's schema.

    Needs DESCRIBE on all topics, or on the topic after which the subject is named.
    """
    async with _seeing(call, given.subject) as is_visible:
        found = await describe_subject(call.target, given.subject, given.version)
    return replace(
        found,
        referenced_by=tuple(referrer for referrer in found.referenced_by if is_visible(referrer.subject)),
    )


async def get_difference(call: ApiCall, given: _TwoVersions) -> VersionDifference:
    """Show the lines that differ between two versions of a subject.

    Needs DESCRIBE on all topics, or on the topic after which the subject is named.
    """
    async with _seeing(call, given.subject):
        with call.console.examinations:
            return await compare_versions(call.target, given.subject, given.version, given.since)


async def preview_registration(call: ApiCall, given: _NewSchema) -> PlanPreview[CheckedSchema]:
    """Check a schema, and preview its registration as the next version of a subject.

    Needs WRITE on the topic after which the subject is named, and DESCRIBE for each reference.
    """
    target = call.target
    subject = given.subject
    if target.has_registry_url and call.console.options.login is not None:
        reason = "this registry knows only the console's login, and cannot check your permissions"
        raise ApiError(403, "denied", reason, "Use `kraft schemas register` with your own login.")
    call.require(ResourceAction(AclOperation.WRITE, "TOPIC", topic_of(subject)))
    references = tuple(map(parse_reference, given.references))
    async with _seeing(call, subject, *(reference.subject for reference in references)):
        references = tuple([await find_reference(target, subject, reference) for reference in references])
    schema = SchemaText(SCHEMA_TYPES[given.format], tidied(given.schema), references=references)
    with call.console.examinations, translated():
        plan = await plan_registration(target, subject, schema)
        latest = await target.registry.version(subject)
        lines = (
            await changed_lines(latest, StoredSchema(schema.text, references=references)) if latest else ()
        )
    checked = CheckedSchema(plan, latest.version if latest else None, lines)
    return call.preview(checked, lambda cluster, _: apply_registration(cluster, plan, schema))


@asynccontextmanager
async def _seeing(call: ApiCall, *subjects: str) -> AsyncIterator[Callable[[str], bool]]:
    is_visible = await _visibility(call)
    if not all(map(is_visible, subjects)):
        reason = f"{call.user.principal} lacks DESCRIBE on the subject's topic"
        raise ApiError(403, "denied", reason, "Ask the cluster's operator for this permission.")
    try:
        yield is_visible
    except OperationError as error:
        if error.kind is FailureKind.NOT_FOUND and is_visible is not _everything:
            error.next_step = "Check the name."  # the nearest name may be hidden from this user
        raise


async def _visibility(call: ApiCall) -> Callable[[str], bool]:
    if not call.target.has_registry_url:
        return (
            _everything
            if call.may_describe("TOPIC", EVERY)
            else lambda name: call.may_describe("TOPIC", topic_of(name))
        )
    if call.may_describe("TOPIC", EVERY) and not await hidden_topics(call.target):
        return _everything
    topics = (
        topic.name for topic in await fetch_topics(call.target) if call.may_describe("TOPIC", topic.name)
    )
    return {subject for topic in topics for subject in _subjects_of(topic)}.__contains__


def _everything(_: str) -> bool:
    return True


def _subjects_of(topic: str) -> tuple[str, str]:
    return f"{topic}-key", f"{topic}-value"
