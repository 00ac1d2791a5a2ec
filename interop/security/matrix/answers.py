"""Reduces a response to what permissions decide: error codes, the entries present, and what they reveal.

An answer is one line, such as `own high_watermark; foreign partitions.error_code=29`. Entries are sorted.
An entry begins with its role, and `*` is the response itself. Zero codes and empty values are left out.
"""

import typing
from collections.abc import Callable
from functools import cache
from typing import Any
from uuid import UUID

from kafkawire.codec.declarations import Message, Since, Until

CLOSED = "* closed"
TOP = "*"
OTHERS = "others"

Label = Callable[[str | UUID], str]

_NAMES = (
    *("name", "topic", "topic_name", "topic_id", "group_id", "key", "transactional_id", "user"),
    *("resource_name", "entity_name", "principal_name"),
)
_REVEALING = frozenset(
    {
        *("records", "high_watermark", "offset", "committed_offset", "end_offset", "low_watermark"),
        *("num_partitions", "replication_factor", "configs", "members", "active_producers", "brokers"),
        *("port", "producer_id", "leader_id", "current_voters", "credential_infos", "values", "acls"),
        *("matching_acls", "cluster_id", "hmac", "api_keys", "start_offset"),
    }
)
"""Fields that count by their presence. Their content depends on the run or on the server."""
_EXACT = frozenset({"group_state", "transaction_state"})
_UNRELATED = frozenset({"supported_features", "finalized_features", "nodes", "observers", "renewers"})
_NOT_REQUESTED = -(2**31)


def summarize(response: Message | None, version: int, label: Label, exact: tuple[str, ...] = ()) -> str:
    """The answer for a response. None is a closed connection. The fields in `exact` count by their values."""
    if response is None:
        return CLOSED
    summary = _Summary(version, label, _EXACT.union(exact))
    summary.add(response, TOP, "")
    lines = [" ".join((entry, *facts)) for entry, facts in sorted(summary.entries.items(), key=_order)]
    return "; ".join(line for line in lines if line != TOP) or TOP


def entries_of(answer: str) -> dict[str, list[str]]:
    """The facts of each entry of an answer."""
    return {entry: facts for entry, *facts in map(str.split, answer.split("; "))}


def _order(item: tuple[str, list[str]]) -> list[tuple[bool, bool, bool, str]]:
    return [(part != TOP, not part.startswith("own"), "missing" in part, part) for part in item[0].split("/")]


class _Summary:
    def __init__(self, version: int, label: Label, exact: frozenset[str]) -> None:
        self._version = version
        self._label = label
        self._exact = exact
        self.entries: dict[str, list[str]] = {TOP: []}

    def add(self, message: Message, entry: str, path: str) -> None:
        """Add a struct's facts to its own entry if the struct has a name, and otherwise to `entry`."""
        fields = {name: getattr(message, name) for name in _fields(type(message), self._version)}
        names = {name: fields[name] for name in _NAMES if name in fields}
        if names:
            role = self._label(next(filter(None, names.values()), "unnamed"))
            entry = role if entry == TOP else f"{entry}/{role}"
            path = ""
            facts = self.entries.setdefault(entry, [])
            if role == OTHERS:
                return
            facts += [f"no-{name}" for name, value in names.items() if not value]
        for name, value in fields.items():
            if (fact := self._fact(name, value)) is not None:
                self.entries[entry].append(path + fact)
            elif isinstance(value, list) and name not in _UNRELATED:
                for each in value:
                    if isinstance(each, Message):
                        self.add(each, entry, f"{path}{name}.")

    def _fact(self, name: str, value: Any) -> str | None:
        if name.endswith("authorized_operations"):
            bits = value if value is None or isinstance(value, int) else sum(1 << each for each in value)
            return None if bits in (None, _NOT_REQUESTED) else f"operations={bits}"
        if name.endswith("error_code") or (name in self._exact and not isinstance(value, list)):
            return f"{name}={value}" if value else None
        if name in _REVEALING and name not in self._exact:
            # A producer id of 0 is valid, and -1 stands for none.
            is_present = value >= 0 if isinstance(value, int) and name != "port" else value and value != -1
            return name if is_present else None
        return None


@cache
def _fields(kind: type[Message], version: int) -> list[str]:
    """The fields that a version has on the wire."""

    def is_absent(mark: object) -> bool:
        return (isinstance(mark, Since) and version < mark.version) or (
            isinstance(mark, Until) and version > mark.version
        )

    hints = typing.get_type_hints(kind, include_extras=True)
    return [
        name
        for name in kind.__struct_fields__
        if not any(map(is_absent, getattr(hints[name], "__metadata__", ())))
    ]
