"""Finds each sync of a file or directory in the product's source, and removes one from the running code."""

import ast
import gc
import importlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

ROOT = Path(__file__).parents[2]
PACKAGES = ("cli", "coordinator", "kraft", "logstore", "metadata", "replication")
WITHOUT_SITES = (
    "kraft/system/",  # the system calls of each platform, which the names below stand for
    "logstore/system/",
    "logstore/disk/memory.py",  # a simulated disk
    "cli/top/",  # another meaning of the word
    "coordinator/group/",
    "kraft/server/broker/handlers/groups/",
    "kraft/server/broker/mirrors/mirror.py",
)
SYNCING = frozenset(
    {
        "DirectoryNames",
        "_sync",
        "FileSync",
        "fdatasync",
        "fsync",
        "sync",
        "sync_all",
        "sync_beside",
        "sync_data",
        "sync_directory",
        "sync_file",
        "sync_file_system",
        "sync_folder",
        "sync_names",
        "sync_of",
        "sync_soon",
        "sync_volume",
    }
)
"""A sync is a call of one of these names, or its use as a job. An argument `durable=` is a sync too."""
DURABLE_BY_DEFAULT = ("write_offsets", "write_text_atomically")
EXCUSE = "# No power loss needs this sync:"
"""Begins the comment, directly above a sync's statement, that says why no test can miss the sync."""

_JOB_RUNNERS = ("partial", "in_thread", "to_thread")


@dataclass(frozen=True)
class Site:
    """One sync. `number` counts the syncs of the file."""

    path: str
    number: int
    line: int
    text: str
    is_excused: bool

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.text}"


class _Nothing:
    """Stands for a removed function and for its result: a job, steps, or an awaitable."""

    path = ""

    def __call__(self, *_: object, **__: object) -> _Nothing:
        return self

    def __iter__(self) -> Iterator[None]:
        return iter(())

    __await__ = __iter__

    def sync(self) -> None:
        """Do nothing."""


def all_sites() -> list[Site]:
    paths = sorted(
        path.relative_to(ROOT).as_posix() for each in PACKAGES for path in (ROOT / each).rglob("*.py")
    )
    return [
        site
        for path in paths
        if not path.startswith(WITHOUT_SITES)
        for site in sites_in(path, (ROOT / path).read_text("utf-8"))
    ]


def sites_in(path: str, source: str) -> list[Site]:
    if not any(word in source for word in ("sync", "Sync", "durable", "DirectoryNames", *DURABLE_BY_DEFAULT)):
        return []
    lines = source.splitlines()
    tree = ast.parse(source)
    statements = [each for each in ast.walk(tree) if isinstance(each, ast.stmt)]
    found = []
    for number, (call, _) in enumerate(_syncs(tree)):
        above = max(each.lineno for each in statements if each.lineno <= call.lineno) - 2
        is_excused = False
        while above >= 0 and lines[above].lstrip().startswith("#"):
            is_excused |= lines[above].lstrip().startswith(EXCUSE)
            above -= 1
        found.append(Site(path, number, call.lineno, ast.unparse(call), is_excused))
    return found


def _name(node: ast.expr) -> str | None:
    return node.attr if isinstance(node, ast.Attribute) else node.id if isinstance(node, ast.Name) else None


def _syncs(tree: ast.AST) -> Iterator[tuple[ast.Call, str]]:
    """The calls, each with its part that syncs: `function`, `job` or `durable`."""
    calls = (each for each in ast.walk(tree) if isinstance(each, ast.Call))
    for call in sorted(calls, key=lambda each: (each.lineno, each.col_offset)):
        is_job = _name(call.func) in _JOB_RUNNERS and bool(call.args)
        name = _name(call.args[0] if is_job else call.func)
        durable = next((ast.unparse(each.value) for each in call.keywords if each.arg == "durable"), None)
        if name in SYNCING:
            yield call, "job" if is_job else "function"
        elif durable != "False" and (durable is not None or name in DURABLE_BY_DEFAULT):
            yield call, "durable"


def remove(site: Site) -> None:
    """Remove a sync for the rest of this process."""
    _wrap([site], lambda _, value: False if isinstance(value, bool) else _Nothing())


def watch(sites: list[Site], reached: Callable[[Site], None]) -> None:
    """Report each execution of these syncs, for the rest of this process."""

    def note(site: Site, value: object) -> object:
        if value:
            reached(site)
        return value

    _wrap(sites, note)


def _wrap(sites: list[Site], change: Callable[[Site, Any], object]) -> None:
    """Pass the function or the flag of each sync through `change`."""
    codes: dict[tuple[str, str, int], CodeType] = {}
    for path in {site.path for site in sites}:
        module = importlib.import_module(path.removesuffix(".py").replace("/", "."))
        here = {site.number: site for site in sites if site.path == path}
        vars(module)["_changed_sync"] = lambda number, value, here=here: change(here[number], value)
        tree = ast.parse((ROOT / path).read_text("utf-8"))
        for number, (call, part) in enumerate(list(_syncs(tree))):
            if number in here:
                _wrap_part(call, part, number)
        assert module.__file__ is not None
        for code in _nested(compile(ast.fix_missing_locations(tree), module.__file__, "exec")):
            if "<" not in code.co_qualname:  # an inner function comes with its outer function
                codes[_key(code)] = code
    for each in gc.get_objects():
        if type(each) is FunctionType and (code := codes.get(_key(each.__code__))) is not None:
            each.__code__ = code


def _wrap_part(call: ast.Call, part: str, number: int) -> None:
    def wrapped(value: ast.expr) -> ast.expr:
        changed = ast.Call(ast.Name("_changed_sync", ast.Load()), [ast.Constant(number), value], [])
        return ast.copy_location(changed, call)

    if part == "function":
        call.func = wrapped(call.func)
    elif part == "job":
        call.args[0] = wrapped(call.args[0])
    else:
        flag = next((each.value for each in call.keywords if each.arg == "durable"), ast.Constant(True))
        others = [each for each in call.keywords if each.arg != "durable"]
        call.keywords = [*others, ast.keyword("durable", wrapped(flag))]


def _key(code: CodeType) -> tuple[str, str, int]:
    return code.co_filename, code.co_qualname, code.co_firstlineno


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)
