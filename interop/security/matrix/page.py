"""Writes docs/security/matrix.md."""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from pathlib import Path

from interop.security.markdown import GLUE, paragraph, table
from interop.security.matrix.answers import CLOSED, TOP, entries_of
from interop.security.matrix.deeds import DEEDS
from interop.security.matrix.principals import ANONYMOUS, PRINCIPALS, ROLES, SINGLE, SUPER
from interop.security.matrix.probe import Probe
from interop.security.matrix.probes import PROBES
from interop.security.matrix.recording import Answers, Difference
from kafkawire.apis import APIS, ApiKey
from kafkawire.errors import ErrorCode

PAGE = Path(__file__).parents[3] / "docs" / "security" / "matrix.md"

_COLUMNS = {
    "anonymous": [ANONYMOUS.name],
    **{role: [f"{role}-literal", f"{role}-prefixed"] for role in ROLES},
    "denied": ["administrator-denied"],
    "super user": [SUPER.name],
}
_CODE = re.compile(r"(?<!config_)error_code=(-?\d+)")
_LETTERS = {29: "T", 30: "G", 31: "C", 53: "X", 65: "D"}
_TOKENS = {"own-self": "owned", "foreign-renewable": "renewable"}
_NOTHING = "none"
_IMPLIED = dict.fromkeys(("READ", "WRITE", "DELETE", "ALTER"), "DESCRIBE") | {
    "ALTER_CONFIGS": "DESCRIBE_CONFIGS"
}

_INTRODUCTION = """\
# Permission matrix

<!-- Written by `python -m interop.security.matrix`. Do not edit. -->

{summary}
    python -m interop.security.matrix              # runs both servers; needs Java 25 and Maven
    python -m interop.security.matrix --recorded   # takes Kafka's answers from the recording

The comparison covers the error codes at every level of a response, the entries that are left out, the
authorized operations, and whether an entry reveals records, offsets, members or configs. At the end, the
super user looks at each principal's resources, to see what the requests changed. `make test-full` holds the
broker to [Kafka's recorded answers](../../interop/recordings/apache-kafka-permissions.json).

## Principals

Each principal has its *own* topics, groups, transactional ids and users. No ACL covers its *foreign* ones.

| principal | ACLs |
| --- | --- |
| anonymous | none; connects without a login |
| describer | DESCRIBE on its own resources and on the cluster |
| reader | READ on its own topics and groups |
| writer | WRITE and CREATE on its own topics, WRITE on its own transactional ids |
| administrator | ALL on its own resources and on the cluster |
| denied | the administrator's literal ACLs, under a prefixed DENY |
| super user | the same as denied, but listed in `super.users` |

Describer, reader, writer and administrator each run with literal ACLs, with prefixed ACLs, and denied. Other
readers have a wildcard, or an ACL for another host. {singles} principals have a single operation. The column
*enough* names each operation that alone gets the first entry through. READ, WRITE, DELETE and ALTER imply
DESCRIBE, and ALTER_CONFIGS implies DESCRIBE_CONFIGS.

## Answers

A request has up to four entries: own, own but missing, foreign, and foreign but missing. A request by id has
three: own, foreign and unknown. A cell gives each entry's code in that order, or one code for all entries. A
listing gives the resources that appear. Authorized operations stand in brackets, as their bit field.
"""

_DEEDS = """\
## Deeds on a user's behalf

A helper gives nobody a right: a deed needs the rights that the user would need without the helper. These
rules are kraft-node's own, and are not compared with Kafka's.
"""


def generated(title: str, kafka_title: str, ours: Answers, differences: Sequence[Difference]) -> str:
    """The page for this broker's answers."""
    count = sum(map(len, ours.values()))
    differing = sum(len(each.principals) for each in differences)
    summary = (
        f"{title} and {kafka_title} start from the same properties, and get the same raw requests: "
        f"all {len(APIS)} request types, in {len(ours)} forms, from {len(PRINCIPALS)} principals. "
        f"{count - differing:,} of the {count:,} answers are the same."
    )
    parts = [_INTRODUCTION.format(summary=paragraph(summary), singles=len(SINGLE)), _legend(ours)]
    ordered = sorted(PROBES, key=lambda probe: (APIS[probe.key].subject, APIS[probe.key].name))
    for subject, probes in groupby(ordered, key=lambda probe: APIS[probe.key].subject):
        rows = [row for probe in probes for row in _rows(probe, ours)]
        parts += [f"### {subject.capitalize()}\n", table(["request", *_COLUMNS, "enough"], rows)]
    deeds = table(["helper", "deed", "rule"], [[each.helper, each.deed, each.rule] for each in DEEDS])
    return "\n".join([*parts, _DEEDS, deeds])


def _legend(ours: Answers) -> str:
    answers = {
        answer for probe in PROBES for each in probe.versions for answer in ours[probe.title(each)].values()
    }
    codes = {int(code) for answer in answers for code in _CODE.findall(answer)}
    letters = [
        f"**{letter}**{GLUE}{ErrorCode(code).name}" for code, letter in _LETTERS.items() if code in codes
    ]
    numbers = [f"**{code}**{GLUE}{ErrorCode(code).name}" for code in sorted(codes - _LETTERS.keys())]
    lines = (f"Refusals: {', '.join(letters)}.", f"Other codes: **0** no error, {', '.join(numbers)}.")
    return "\n".join(map(paragraph, lines))


def _rows(probe: Probe, ours: Answers) -> Iterator[list[str]]:
    """One row for all versions with the same cells."""
    for cells, versions in groupby(probe.versions, key=lambda each: _cells(probe, ours[probe.title(each)])):
        name = f"{APIS[probe.key].name} v{', '.join(map(str, versions))}"
        yield [f"{name}: {probe.case}" if probe.case else name, *cells]


def _cells(probe: Probe, answers: Mapping[str, str]) -> list[str]:
    def first(principal: str) -> str:
        return _cell(probe, answers[principal]).split()[0].partition("(")[0].strip(",")

    cells = [
        " or ".join(dict.fromkeys(_cell(probe, answers[name]) for name in names))
        for names in _COLUMNS.values()
    ]
    if probe.lists or first("administrator-denied") == first(SUPER.name):
        return [*cells, ""]
    enough = [name for name, each in SINGLE.items() if first(each.name) == first(SUPER.name)]
    return [*cells, ", ".join(name for name in enough if not _implies_another(name, enough))]


def _implies_another(name: str, others: Sequence[str]) -> bool:
    place, space, operation = name.rpartition(" ")
    return f"{place}{space}{_IMPLIED.get(operation)}" in others


def _cell(probe: Probe, answer: str) -> str:
    if answer == CLOSED:
        return "closed"
    entries = entries_of(answer)
    top = _code(entries.pop(TOP, []))
    if top != "0" or not (entries or probe.lists):
        return top
    refused = {entry for entry, facts in entries.items() if _CODE.search(" ".join(facts))}
    if probe.lists and not refused:
        sides = {side for entry in entries for side in _sides(probe, entry)}
        return "all" if "others" in sides else ", ".join(sorted(sides, reverse=True)) or _NOTHING
    if probe.key is not ApiKey.OFFSET_FETCH:
        entries = {entry: facts for entry, facts in entries.items() if "/" not in entry}
    parents = {entry.rpartition("/")[0] for entry in entries}
    codes = [_code(facts) for entry, facts in entries.items() if entry in refused or entry not in parents]
    return codes[0] if len(set(codes)) == 1 else " ".join(codes)


def _sides(probe: Probe, entry: str) -> list[str]:
    """Whose resource an entry of a listing is. OffsetFetch lists topics below their group."""
    if probe.key is ApiKey.OFFSET_FETCH and entry.startswith("own/"):
        entry = entry.removeprefix("own/")
    return [_TOKENS.get(entry, entry.partition("-")[0])]


def _code(facts: Sequence[str]) -> str:
    found = _CODE.search(" ".join(facts))
    code = "0" if found is None else _LETTERS.get(int(found[1]), found[1])
    bits = [fact.removeprefix("operations=") for fact in facts if fact.startswith("operations=")]
    return f"{code}({bits[0]})" if bits else code
