"""Plans the changes of a registry.

A version counts as present if its subject has the schema under any number. Numbers differ between registries,
so a `version` in a file is only a label for the files' references.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from msgspec.structs import replace

from kraft.admin.operations.as_code.comparison import Action, Step, ValueChange
from kraft.admin.operations.as_code.resources import Inventory, Kind, ListedVersion, Place, Resource
from kraft.admin.operations.as_code.schema_checks import check_planned
from kraft.admin.operations.as_code.schema_snapshot import read_versions
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.schemas.changes import check_successor
from kraft.admin.operations.schemas.names import referenced_subject
from kraft.admin.operations.schemas.settings import CONFIG_DEFAULTS, read_config
from kraft.admin.operations.schemas.subjects import ask_for_each, compared_text, subject_names
from kraft.admin.operations.schemas.texts import indented
from kraft.admin.operations.target import Target
from kraft.sdk.schemas.api import SchemaReference, StoredSchema, context_of

_Entry = tuple[str, int]
"""A subject, and an index into its listed versions."""


class NewVersion(NamedTuple):
    """A schema to register. `number` is the expected version, which later references use."""

    subject: str
    number: int
    schema: StoredSchema
    place: Place


class SchemaPlan(NamedTuple):
    """`new` has dependencies first, and `deletions` has them last."""

    steps: list[Step]
    deletions: list[Step]
    new: list[NewVersion]
    warnings: list[str]


async def plan_schemas(target: Target, wanted: Inventory) -> SchemaPlan:
    """Compare and check. An invalid or incompatible schema raises OperationError with its line."""
    subjects = {subject.name: subject for subject in wanted.of_kind(Kind.SUBJECT)}
    if Kind.SUBJECT not in wanted.kinds or not (subjects or await target.has_registry()):
        return SchemaPlan([], [], [], [])
    names = await subject_names(target)
    unlisted = [
        name for name in names if name not in subjects and wanted.answers_for(Resource(Kind.SUBJECT, name))
    ]
    stored = await read_versions(target, sorted({*subjects, *(names if unlisted else ())}))
    planner = _Planner(target, subjects, stored)
    steps = await planner.steps()
    deletions = [Step(Action.DELETE, Resource(Kind.SUBJECT, name)) for name in _unused(unlisted, stored)]
    return SchemaPlan(steps, deletions, list(planner.new.values()), planner.warnings)


def _unused(unlisted: Sequence[str], stored: Mapping[str, Sequence[StoredSchema]]) -> Iterator[str]:
    """The unlisted subjects that no remaining subject refers to, each after its users."""
    users: dict[str, set[str]] = {name: set() for name in unlisted}
    for name, versions in stored.items():
        for used in {
            referenced_subject(name, reference) for one in versions for reference in one.references or ()
        } - {name}:
            users.get(used, set()).add(name)
    while free := {name for name, others in users.items() if not others}:
        yield from sorted(free)
        users = {name: others - free for name, others in users.items() if name not in free}


@contextmanager
def _mistakes_at(place: Place) -> Iterator[None]:
    try:
        with translated():
            yield
    except OperationError as error:
        if error.kind in (FailureKind.INVALID, FailureKind.CONFLICT):
            raise place.mistake(error.reason, error.next_step) from None
        raise


def _identity(subject: str, schema: StoredSchema) -> object:
    references = {
        (reference.name, referenced_subject(subject, reference), reference.version)
        for reference in schema.references or ()
    }
    return schema.schema_type, indented(schema.schema), frozenset(references)


class _Planner:
    """Takes the listed versions in the order of their references. Adds the planned versions to `stored`."""

    def __init__(
        self, target: Target, subjects: dict[str, Resource], stored: dict[str, list[StoredSchema]]
    ) -> None:
        self.new: dict[tuple[str, int], NewVersion] = {}
        self.warnings: list[str] = []
        self._target = target
        self._subjects = subjects
        self._stored = stored
        self._known = {
            (name, _identity(name, version)): version.version for name in subjects for version in stored[name]
        }
        self._numbers: dict[_Entry, int] = {}
        self._changes: dict[str, list[ValueChange]] = {name: [] for name in subjects}

    async def steps(self) -> list[Step]:
        created = {
            name for name, subject in self._subjects.items() if subject.versions and not self._stored[name]
        }
        await ask_for_each(
            [subject for subject in self._subjects.values() if subject.values], self._compare_config
        )
        for name, index in self._order():
            listed = self._subjects[name].versions[index]
            with _mistakes_at(listed.place):
                self._numbers[name, index] = await self._number_of(name, listed)
            if index == len(self._subjects[name].versions) - 1:
                self._check_last(name, self._numbers[name, index], listed.place)
        return [
            Step(Action.CREATE if name in created else Action.ALTER, self._subjects[name], tuple(changes))
            for name, changes in sorted(self._changes.items())
            if changes
        ]

    async def _compare_config(self, subject: Resource) -> None:
        own = await read_config(self._target, subject.name, inherited=False)
        self._changes[subject.name] += (
            ValueChange(key, own.get(key), value)
            for key, value in subject.values.items()
            if own.get(key) != value
        )

    def _order(self) -> list[_Entry]:
        sorter = TopologicalSorter[_Entry]()
        for name, subject in sorted(self._subjects.items()):
            for index, listed in enumerate(subject.versions):
                needed = (self._needed(name, reference) for reference in listed.schema.references or ())
                sorter.add((name, index), *[(name, index - 1)] if index > 0 else [], *filter(None, needed))
        try:
            return list(sorter.static_order())
        except CycleError as error:
            (name, index), *others = error.args[1]
            reason = f"the references of {', '.join(sorted({entry for entry, _ in others}))} form a cycle"
            raise (
                self._subjects[name].versions[index].place.mistake(reason, "Refer to an earlier version.")
            ) from None

    def _entry(self, subject: str, label: int) -> _Entry | None:
        """The listed version with a label. For -1, the last listed version."""
        versions = self._subjects[subject].versions if subject in self._subjects else ()
        return max(
            (
                (subject, index)
                for index, listed in enumerate(versions)
                if label in (-1, listed.schema.version)
            ),
            default=None,
        )

    def _needed(self, user: str, reference: SchemaReference) -> _Entry | None:
        """The entry to plan first. An unknown number may be that of a new version."""
        subject = referenced_subject(user, reference)
        is_ready = subject == user or any(
            stored.version == reference.version for stored in self._stored.get(subject, ())
        )
        return self._entry(subject, reference.version) or (None if is_ready else self._entry(subject, -1))

    async def _version(self, subject: str, number: int) -> StoredSchema:
        if subject not in self._stored:
            self._stored.update(await read_versions(self._target, [subject]))
        for stored in reversed(self._stored[subject]):
            if number in (-1, stored.version):
                return stored
        if number > 0 and (
            deleted := await self._target.registry.referenced(SchemaReference("", subject, number))
        ):
            return deleted
        what = f"version {number} of {subject!r}" if number > 0 else f"subject {subject!r}"
        raise invalid(
            f"the referenced {what} does not exist", "Add it to the files, or correct the reference."
        )

    async def _number_of(self, name: str, listed: ListedVersion) -> int:
        references = []
        has_new_reference = False
        for reference in listed.schema.references or ():
            entry = self._entry(subject := referenced_subject(name, reference), reference.version)
            number = (
                self._numbers[entry] if entry else (await self._version(subject, reference.version)).version
            )
            references.append(replace(reference, version=number))
            has_new_reference |= (subject, number) in self.new
        schema = StoredSchema(listed.schema.schema, listed.schema.schema_type, tuple(references) or None)
        if (key := (name, _identity(name, schema))) not in self._known:
            found = None if has_new_reference else await self._target.registry.find(name, schema)
            if found is None:
                warnings = await self._check(name, schema, has_new_reference=has_new_reference)
                self.warnings += (f"{listed.place}: subject {name}: {warning}" for warning in warnings)
            self._known[key] = found.version if found else await self._add(name, schema, listed.place)
        return self._known[key]

    async def _check(self, name: str, schema: StoredSchema, *, has_new_reference: bool) -> Sequence[str]:
        target = self._target
        context = context_of(name)
        is_checkable = self._stored[name] or not target.has_registry_url
        if is_checkable and not (has_new_reference or self._changes[name] or self._changes.get(context)):
            return await check_successor(target, name, schema)
        config = CONFIG_DEFAULTS | await read_config(target, name, inherited=True)
        if context in self._subjects:
            config |= self._subjects[context].values | await read_config(target, name, inherited=False)
        config |= self._subjects[name].values
        return await check_planned(name, schema, self._stored[name], config, self._version)

    async def _add(self, name: str, schema: StoredSchema, place: Place) -> int:
        earlier = self._stored[name]
        taken = await self._target.registry.versions(name, deleted=True)
        number = max((0, *taken, *(stored.version for stored in earlier))) + 1
        before = compared_text(earlier[-1]) if earlier else None
        self._changes[name].append(ValueChange(f"version {number}", before, compared_text(schema)))
        earlier.append(replace(schema, version=number))
        self.new[name, number] = NewVersion(name, number, schema, place)
        return number

    def _check_last(self, name: str, number: int, place: Place) -> None:
        if (latest := self._stored[name][-1].version) == number:
            return
        if new := self.new.get((name, latest)):
            reason = f"subject {name} lacks this version, but has a later version of the list"
            raise new.place.mistake(reason, "Versions cannot change. Add the schema at the end of the list.")
        self.warnings.append(
            f"{place}: this is version {number} of {name}, whose latest version stays {latest}"
        )
