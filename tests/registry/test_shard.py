"""The registry's core: compaction, stale checks and limits."""

from collections.abc import Iterable
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from coordinator.decision import LogRecord
from coordinator.schemas import deleting, references, registering
from coordinator.schemas.errors import RegistryError
from coordinator.schemas.finding import find_version
from coordinator.schemas.formats import Kind, record_of
from coordinator.schemas.invariants import check_deletions
from coordinator.schemas.names import qualified
from coordinator.schemas.registering import Parsed, Plan, Proposal, plan_of
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import (
    LATEST,
    Config,
    Content,
    Forms,
    Mode,
    Reference,
    SchemaId,
    StoredSchema,
    Version,
)
from kafkawire.errors import KafkaError
from logstore.invariants import ViolatedInvariantError
from metadata.records import FreshIdsRecord
from tests.example_counts import scaled


class Logged:
    """A shard with its log. Any text counts as a schema."""

    def __init__(self) -> None:
        self.shard = RegistryShard()
        self.log: list[LogRecord] = []

    def write(self, records: Iterable[LogRecord]) -> None:
        records = list(records)
        check_deletions(self.shard, records)
        for record in records:
            self.log.append(replace(record, offset=len(self.log)))
            self.shard.replay(self.log[-1])

    def plan(self, subject: str, text: str, *used: str) -> Plan:
        content = Content("AVRO", text, tuple(Reference(name, name, LATEST) for name in used))
        return plan_of(self.shard, Proposal(subject, content))

    def finish(self, plan: Plan) -> Version | None:
        text = plan.content.schema
        if (decided := registering.register(self.shard, plan, Parsed(text, Forms(text, text)), repr)) is None:
            return None
        self.write(decided[0])
        return decided[1]

    def register(self, subject: str, text: str, *used: str) -> Version:
        return self.finish(self.plan(subject, text, *used))

    def delete(self, subject: str, *, permanent: bool = False) -> None:
        self.write(deleting.delete_subject(self.shard, subject, permanent=permanent))

    def compacted(self, end: int) -> list[LogRecord]:
        """The log after a cleaning up to `end`, whose tombstones have expired."""
        newest = {record.key: record for record in self.log[:end]}
        return [
            record for record in self.log[:end] if newest[record.key] is record and record.value
        ] + self.log[end:]


STEPS = st.tuples(
    st.sampled_from(["register", "register", "refer", "subject", "version", "configure"]),
    st.sampled_from(["a", "a 1", ":.eu:a"]),
    st.sampled_from("xyz"),
    st.booleans(),
)


@settings(max_examples=scaled(100))
@given(st.lists(STEPS, min_size=15, max_size=40))
def test_no_compaction_changes_the_state_or_frees_an_id(steps: list[tuple[str, str, str, bool]]) -> None:
    """schema-registry 2961 and 4420, Redpanda 17091."""
    logged = Logged()
    given_ids = {}
    for kind, subject, text, permanent in steps:
        with suppress(RegistryError):
            if kind == "subject":
                logged.delete(subject, permanent=permanent)
            elif kind == "version":
                version = find_version(logged.shard, subject, LATEST, deleted=True)
                logged.write(deleting.delete_version(logged.shard, version, permanent=permanent))
            elif kind == "configure":
                logged.write([record_of(Kind.CONFIG, subject, Config("FULL"))])
            else:
                version = logged.register(subject, text, *(["a"] if kind == "refer" else []))
                assert given_ids.setdefault(version.schema_id, (kind, text)) == (kind, text)
    assert logged.shard.schemas.keys() == logged.shard.holders.keys()
    assert all(logged.shard.version(*place) for place in logged.shard.referrers)
    for end in range(len(logged.log), 0, -5):
        loaded = RegistryShard()
        for record in logged.compacted(end):
            loaded.replay(record)
        assert vars(loaded) == vars(logged.shard)


def test_loops_of_registrations_and_deletes_leave_no_pile() -> None:
    """schema-registry 1429 and 1080."""
    logged = Logged()
    for number in range(50):
        logged.register("soft", "same")
        logged.delete("soft")
        logged.register(f"s{number}", f"t{number}")
        logged.write([record_of(Kind.MODE, f"s{number}", Mode.READWRITE)])
        logged.delete(f"s{number}")
        logged.delete(f"s{number}", permanent=True)
    left = {record.key for record in logged.compacted(len(logged.log))}
    assert left == {b"schema 1 ", b"version 50 soft", b"counter 0 "}


@pytest.mark.parametrize(
    ("meanwhile", "is_stale"),
    [
        (lambda logged: logged.register("s", "rival"), True),
        (lambda logged: logged.delete("s"), True),
        (lambda logged: logged.register("used", "newer"), True),
        (lambda logged: logged.write([record_of(Kind.CONFIG, "", Config("FULL"))]), True),
        (lambda logged: logged.write([record_of(Kind.MODE, "", Mode.READONLY)]), True),
        (lambda logged: logged.register("other", "rival"), False),
    ],
)
def test_a_stale_check_registers_nothing(meanwhile, is_stale: bool) -> None:
    logged = Logged()
    logged.register("used", "part")
    logged.register("s", "old")
    plan = logged.plan("s", "new", "used")
    meanwhile(logged)
    assert (logged.finish(plan) is None) == is_stale


@pytest.mark.parametrize(
    ("tombstones", "invariant"),
    [
        ([b"schema 2 "], "while a version has its id"),
        ([b"version 1 used", b"schema 1 "], "while a schema refers to it"),
        ([b"counter 0 "], "never falls"),
    ],
)
def test_a_harmful_deletion_violates_an_invariant(tombstones: list[bytes], invariant: str) -> None:
    logged = Logged()
    logged.register("used", "part")
    logged.register("user", "whole", "used")
    with pytest.raises(ViolatedInvariantError, match=invariant):
        logged.write(LogRecord(key, None) for key in tombstones)


def test_a_deletion_that_would_free_an_id_violates_an_invariant() -> None:
    logged = Logged()
    logged.register("orders", "text")
    logged.delete("orders")
    with pytest.raises(ViolatedInvariantError, match="never falls"):
        logged.write([record_of(Kind.COUNTER, "", 0)])
    logged.shard.counters.clear()
    with pytest.raises(ViolatedInvariantError, match="covers each deleted id"):
        logged.delete("orders", permanent=True)


def test_adopted_references_may_form_a_circle() -> None:
    logged = Logged()
    for number, (own, other) in enumerate(("ab", "ba"), 1):
        schema = StoredSchema(Content("AVRO", own, (Reference(other, other, 1),)), own, Forms(own, own))
        logged.write(registering.put_version(logged.shard, Version(own, 1, SchemaId("", number)), schema))
    assert logged.plan("s", "top", "a").source.referenced == (("b", "b"), ("a", "a"))
    users = references.users_of(logged.shard, logged.shard.version("a", 1))
    assert [user.subject for user in users] == ["b", "a"]


def test_a_full_registry_still_deletes() -> None:
    logged = Logged()
    logged.register("s", "old")
    with pytest.raises(RegistryError, match="is full"):
        logged.shard.check_room([record_of(Kind.MODE, "s", Mode.IMPORT)], logged.shard.memory)
    for permanent in (False, True):
        logged.shard.check_room(deleting.delete_subject(logged.shard, "s", permanent=permanent), 0)
        logged.delete("s", permanent=permanent)
    assert logged.shard.subjects == []


def test_versions_contexts_and_references_have_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registering, "MAX_VERSIONS", 1)
    monkeypatch.setattr(registering, "MAX_CONTEXTS", 1)
    monkeypatch.setattr(references, "MAX_REFERENCES", 1)
    logged = Logged()
    logged.register("a", "x")
    logged.register("b", "y", "a")
    for arguments, reason in [("az", "1 versions"), ((":.eu:a", "z"), "1 contexts"), ("czb", "too many")]:
        with pytest.raises(RegistryError, match=reason):
            logged.register(*arguments)


@given(st.text(":.a", max_size=9))
def test_a_name_has_one_spelling(name: str) -> None:
    assert qualified(qualified(name)) == qualified(name)


@pytest.mark.parametrize("key", [b"\xff", b"other 1 s", b"version 1 s"])
def test_an_unreadable_record_stops_the_load(key: bytes) -> None:
    with pytest.raises(KafkaError, match="a record of the registry"):
        RegistryShard().replay(LogRecord(key, b"[]"))


@pytest.mark.parametrize(("imported", "expected"), [(1, 5000), (9000, 9101)])
def test_a_restored_registry_skips_the_ids_of_its_origin_once(imported, expected):
    logged = Logged()
    logged.register("orders", "old")
    logged.write(registering.reserve_ids(logged.shard, "", imported))
    fresh = FreshIdsRecord(first_schema_id=5000, skipped_schema_ids=100, schemas_end=len(logged.log))
    for number, text in enumerate(("new", "newer"), expected):
        logged.shard = RegistryShard(fresh)
        for record in logged.log:
            logged.shard.replay(record)
        assert logged.register("orders", text).schema_id == SchemaId("", number)
    assert logged.register("returns", "old").schema_id == SchemaId("", 1)
    assert logged.register(":.other:orders", "new").schema_id[1] == 5000
