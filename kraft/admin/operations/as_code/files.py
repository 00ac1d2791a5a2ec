"""Reads the files that describe a cluster. Each mistake is an OperationError that names its line."""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from kraft.admin.operations.as_code.access_entries import read_acls, read_quota, read_user
from kraft.admin.operations.as_code.entries import at, named_entries, whole_number, words
from kraft.admin.operations.as_code.mirror_entries import read_mirror
from kraft.admin.operations.as_code.resources import (
    CONFIG_SECTIONS,
    COUNTS,
    PARTITIONS,
    REPLICATION_FACTOR,
    SECTIONS,
    Inventory,
    Kind,
    Place,
    Resource,
    Scope,
)
from kraft.admin.operations.as_code.schema_entries import read_subject
from kraft.admin.operations.as_code.yaml_tree import MAX_NODES, Node, read_documents, repetition
from kraft.admin.operations.requests import MAX_STRING_BYTES
from kraft.admin.operations.safe_text import key_only, shortened
from kraft.admin.operations.topics.limits import MAX_PARTITIONS, MAX_REPLICATION_FACTOR
from kraft.admin.operations.topics.lookup import STATE_TOPICS
from kraft.admin.operations.units import parse_config_value

_TOPIC_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,249}")
_TOPIC_SYNONYMS: Final = {
    "replicas": REPLICATION_FACTOR,
    "replication": REPLICATION_FACTOR,
    "numpartitions": PARTITIONS,
    "config": "configs",
}
_LIMITS: Final = {PARTITIONS: MAX_PARTITIONS, REPLICATION_FACTOR: MAX_REPLICATION_FACTOR}


def read_inventory(texts: Iterable[tuple[str, str]]) -> Inventory:
    """The resources of files, each given as its name and its text."""
    inventory = Inventory()
    ignored = list[str]()
    last = ""
    files: list[tuple[set[Kind], list[str]]] = []
    for last, text in texts:
        kinds = set[Kind]()
        patterns = list[str]()
        for document in read_documents(text, last):
            entries = {
                key: section for key, section in document.entries("the file").items() if key[:2] != "x-"
            }
            fields = Node(document.place, entries).fields("the file", (*SECTIONS, "scope", "ignore"))
            patterns += _scope(fields.pop("scope")) if "scope" in fields else ()
            ignored += _ignored(fields.pop("ignore")) if "ignore" in fields else ()
            for section, node in fields.items():
                kinds |= _add_section(inventory, section, node)
        inventory.kinds |= kinds
        files.append((kinds, patterns))
    if not inventory.kinds:
        raise Place(last, 1).mistake("the file describes nothing", "`kraft export` writes such a file.")
    inventory.scope = Scope([pattern for _, patterns in files for pattern in patterns], ignored)
    for kind in inventory.kinds:
        if all(scopes := [patterns for kinds, patterns in files if kind in kinds]):
            inventory.own_scopes[kind] = Scope(
                [pattern for patterns in scopes for pattern in patterns], ignored
            )
    return inventory


def _scope(node: Node) -> list[str]:
    if not node.items():
        raise node.place.mistake("the scope is empty", "List patterns, or remove the line.")
    return node.texts("scope")


def _ignored(node: Node) -> list[str]:
    """A misread pattern would spare nothing, so `a*, b*` also counts as two patterns."""
    for item in node.items():
        if any(re.search(r"^\^|^\.[*+]|\\\.|\$$", pattern) for pattern in words(item, "ignore")):
            advice = "Write it as in a shell, like '*-changelog'."
            raise item.place.mistake("a pattern of ignore is not a regular expression", advice)
    return list(dict.fromkeys((*node.texts("ignore"), *words(node, "ignore"))))


def _add_section(inventory: Inventory, section: str, node: Node) -> set[Kind]:
    """Add a section, and return its kinds. Without a value, a section is missing and permits no deletion."""
    parts = [(SECTIONS[section][0], node)]
    if section == "configs":
        fields = node.fields("the section configs", list(CONFIG_SECTIONS))
        parts = [(CONFIG_SECTIONS[key], part) for key, part in fields.items()]
    parts = [(kind, part) for kind, part in parts if part.value not in (None, "")]
    for kind, part in parts:
        for resource in _resources(kind, part):
            first = inventory.resources.setdefault(resource.key, resource)
            if first is not resource and kind is not Kind.ACL:  # roles may overlap
                raise repetition(resource.label, resource.place, first.place)
            if len(inventory.resources) > MAX_NODES:
                raise resource.place.mistake("the files describe too many resources", "Split the files.")
    return {kind for kind, _ in parts}


def _resources(kind: Kind, node: Node) -> Iterator[Resource]:
    match kind:
        case Kind.CLUSTER:
            yield _holder(kind, "", node)
        case Kind.BROKER:
            for name, entry in node.entries("brokers").items():
                broker = whole_number(Node(entry.place, name), "a broker's id", range(2**31))
                yield _holder(kind, str(broker), entry)
        case Kind.GROUP:
            yield from (_holder(kind, name, entry) for name, entry in node.entries("groups").items())
        case Kind.TOPIC:
            yield from (_topic(*entry) for entry in named_entries(node, "topic"))
        case Kind.USER:
            yield from (read_user(*entry) for entry in named_entries(node, "user"))
        case Kind.MIRROR:
            yield from (read_mirror(*entry) for entry in named_entries(node, "mirror"))
        case Kind.SUBJECT:
            yield from (read_subject(*entry) for entry in named_entries(node, "subject"))
        case Kind.QUOTA:
            yield from map(read_quota, node.items() if node.value else ())
        case Kind.ACL:
            if node.value:
                for item in node.items():
                    yield from read_acls(item)


def _topic(name: str, node: Node) -> Resource:
    if name in STATE_TOPICS:
        raise node.place.mistake(f"{name} is an internal topic", "Remove the topic from the file.")
    if not _TOPIC_NAME.fullmatch(name):
        advice = "Use up to 249 letters, digits, '.', '_' and '-'."
        raise node.place.mistake(f"{shortened(name, 60)!r} is not a valid topic name", advice)
    fields = node.fields(f"topic {name}", (*COUNTS, "configs"), _TOPIC_SYNONYMS)
    configs = _holder(Kind.TOPIC, name, fields.pop("configs", Node(node.place, None)))
    counts = {
        key: str(whole_number(fields[key], key, range(1, _LIMITS[key] + 1)))
        for key in COUNTS
        if key in fields
    }
    places = {key: field.place for key, field in fields.items()}
    return Resource(Kind.TOPIC, name, counts | configs.values, node.place, places | configs.places)


def _holder(kind: Kind, name: str, node: Node) -> Resource:
    """A resource with the configs of a mapping."""
    entries = node.entries("the configs")
    values = {key: _config_value(key, entry) for key, entry in entries.items()}
    return Resource(kind, name, values, node.place, {key: entry.place for key, entry in entries.items()})


def _config_value(key: str, node: Node) -> str:
    if key in COUNTS:
        raise node.place.mistake(f"{key} is not a config", "Indent the line like `configs:`.")
    if key_only(key) != key or not 0 < len(key) < 250:
        raise node.place.mistake(
            f"{shortened(key_only(key), 60)!r} is not a valid setting name", "Write it like `key: value`."
        )
    text = ",".join(node.texts(key)) if isinstance(node.value, list) else node.text(key)
    if len(text.encode()) > MAX_STRING_BYTES:
        raise node.place.mistake(
            f"the value of {key} is too long", f"Use at most {MAX_STRING_BYTES:,} bytes."
        )
    if key.endswith((".ms", ".bytes")) and re.fullmatch(r"[1-9][0-9]{0,2}([_,][0-9]{3})+", text):
        return re.sub("[_,]", "", text)
    with at(node.place):
        return text.lower() if text.lower() in ("true", "false") else parse_config_value(key, text)
