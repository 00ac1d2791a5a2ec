"""Project conventions that linters do not check: names and habits."""

import ast
import functools
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS
from metadata.configs.share_keys import SHARE_LIMITS

pytestmark = pytest.mark.xdist_group("sources")  # only one worker parses the repository

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]
PACKAGES = tuple(PROJECT["hatch"]["build"]["targets"]["wheel"]["packages"])
CORES = next(each["source_modules"] for each in PROJECT["importlinter"]["contracts"] if each["id"] == "pure")

BANNED_NAMES = {"utils", "util", "common", "helpers", "helper", "misc"}
UNPICKLERS = {"pickle", "cPickle", "_pickle", "dill", "cloudpickle", "marshal", "shelve"}


@functools.cache
def parsed(path: Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"), filename=str(path))


@functools.cache
def nodes(module: ast.Module) -> list[ast.AST]:
    """All nodes of a module. Several tests search the whole repository, so each module is walked once."""
    return list(ast.walk(module))


def sources(*folders: str) -> Iterator[tuple[str, Path]]:
    """Every Python file below `folders`, with its path relative to the repository."""
    for folder in folders:
        for path in sorted((ROOT / folder).rglob("*.py")):
            yield path.relative_to(ROOT).as_posix(), path


def functions(module: ast.Module) -> Iterator[tuple[str, ast.FunctionDef | ast.AsyncFunctionDef]]:
    """Every function of a module with its dotted name. Nested functions count towards the outer function."""
    pending: list[tuple[str, ast.stmt]] = [("", statement) for statement in module.body]
    while pending:
        prefix, node = pending.pop()
        if isinstance(node, ast.ClassDef):
            pending.extend((f"{prefix}{node.name}.", statement) for statement in node.body)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield f"{prefix}{node.name}", node


def imported(module: ast.Module) -> Iterator[str]:
    """The dotted names that a module imports, wherever in it."""
    for node in nodes(module):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module is not None:
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def test_no_module_is_named_after_nothing() -> None:
    bad = [name for name, path in sources(*PACKAGES, "tests") if BANNED_NAMES & {path.stem, *path.parts}]
    assert not bad, f"name the thing that is in there: {bad}"


def test_everything_public_says_what_it_is() -> None:
    missing = []
    for name, path in sources(*PACKAGES):
        module = parsed(path)
        if path.stem != "__init__" and ast.get_docstring(module) is None:
            missing.append(name)
        for node in module.body:
            kinds = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef
            if not isinstance(node, kinds) or node.name.startswith("_"):
                continue
            # An overload is only a signature. Its implementation has the docstring.
            is_overload = any(ast.unparse(decorator) == "overload" for decorator in node.decorator_list)
            if not is_overload and ast.get_docstring(node) is None:
                missing.append(f"{name}:{node.lineno} {node.name}")
    assert not missing, "without a docstring:\n" + "\n".join(missing)


DOORS = ("kafkawire/system/", "logstore/system/", "kraft/system/", "kraft/server/system/")
SYSTEM_MODULES = {"errno", "mmap", "os", "select", "selectors", "signal", "socket", "time"}


def is_probe_of_the_system(node: ast.AST) -> bool:
    """A question whether this system has a call. ruff refuses `sys.platform` and its like."""
    match node:
        case ast.Call(func=ast.Name(id="hasattr" | "getattr"), args=[ast.Name(id=module), *_]):
            return module in SYSTEM_MODULES
    return False


def test_only_the_doors_ask_what_the_system_has() -> None:
    probes = [
        f"{name}:{node.lineno}"
        for name, path in sources(*PACKAGES)
        if not name.startswith(DOORS) and re.search("hasattr|getattr", path.read_text(encoding="utf-8"))
        for node in nodes(parsed(path))
        if is_probe_of_the_system(node)
    ]
    assert not probes, "move the question into a `system` package:\n" + "\n".join(probes)


def test_cores_are_synchronous() -> None:
    asynchronous = ast.AsyncFunctionDef | ast.Await | ast.AsyncFor | ast.AsyncWith
    bad = [
        f"{name}:{node.lineno}"
        for name, path in sources(*CORES)
        for node in nodes(parsed(path))
        if isinstance(node, asynchronous)
    ]
    assert not bad, f"async code in a core: {bad}"


def test_nothing_is_unpickled() -> None:
    bad = [
        f"{name} imports {module}"
        for name, path in sources(*PACKAGES)
        if re.search("|".join(UNPICKLERS), path.read_text(encoding="utf-8"))
        for module in imported(parsed(path))
        if module.split(".")[0] in UNPICKLERS
    ]
    assert not bad, "\n".join(bad)


def test_http_routes_are_registered_only_beside_their_permissions() -> None:
    registering = re.compile(r"\.add_(routes?|static|view|subapp|get|head|post|put|patch|delete)\(")
    found = [name for name, path in sources("kraft") if registering.search(path.read_text(encoding="utf-8"))]
    assert found == ["kraft/admin/console/app.py", "kraft/server/transport/server/routes.py"]


def test_no_handler_tests_a_version() -> None:
    """Version differences end in the codec, which fills in defaults."""
    orderings = ast.Lt | ast.LtE | ast.Gt | ast.GtE
    bad = []
    for name, path in sources("kraft/server/broker/handlers"):
        for node in nodes(parsed(path)):
            if isinstance(node, ast.Compare) and any(isinstance(op, orderings) for op in node.ops):
                names = {ast.unparse(side).split(".")[-1] for side in (node.left, *node.comparators)}
                if names & {"version", "api_version"}:
                    bad.append(f"{name}:{node.lineno} {ast.unparse(node)}")
    assert not bad, "\n".join(bad)


def test_no_handler_has_any_in_a_signature() -> None:
    untyped = [
        f"{name}:{function}"
        for name, path in sources("kraft/server/broker/handlers")
        for function, node in functions(parsed(path))
        if any(re.search(r"\bAny\b", ast.unparse(part)) for part in (node.args, node.returns))
    ]
    assert untyped == []


def is_real_sleep(node: ast.AST) -> bool:
    """A call of `sleep` that takes time; `asyncio.sleep(0)` only lets others run."""
    match node:
        case ast.Call(func=ast.Name(id="sleep") | ast.Attribute(attr="sleep"), args=[ast.Constant(value=0)]):
            return False
        case ast.Call(func=ast.Name(id="sleep") | ast.Attribute(attr="sleep")):
            return True
    return False


def is_polling(node: ast.AST) -> bool:
    """A loop that only repeats a request, or pauses between tries. Reading a queue is no polling."""
    match node:
        case ast.While(body=[ast.Pass()]) if any(isinstance(each, ast.Await) for each in ast.walk(node.test)):
            return not re.search(r"\.(get|readline)\(\)", ast.unparse(node.test))
        case ast.While():
            return bool(
                re.search(r"[bB]ackoff(\(\))?\.pause\(|assert time\.monotonic\(\)", ast.unparse(node))
            )
        case ast.alias(name="repeat_until"):
            return True
    return False


def test_tests_neither_sleep_nor_poll_nor_mock() -> None:
    bad = []
    for name, path in sources("tests"):
        if name.startswith(("tests/waiting.py", "tests/released/")):
            continue
        if not re.search("sleep|while|repeat_until|mock", path.read_text(encoding="utf-8")):
            continue
        module = parsed(path)
        bad += [f"{name}:{node.lineno} sleeps" for node in nodes(module) if is_real_sleep(node)]
        if not name.startswith("tests/chaos/"):  # virtual time
            bad += [f"{name}:{node.lineno} polls" for node in nodes(module) if is_polling(node)]
        bad += [f"{name} mocks" for other in imported(module) if other.startswith("unittest.mock")]
    assert not bad, "use tests.waiting, or pass in a fake with behaviour:\n" + "\n".join(bad)


@pytest.mark.parametrize(
    ("source", "sleeps"),
    [("time.sleep(1)", True), ("sleep(x)", True), ("asyncio.sleep(0)", False), ("asyncio.sleep(0.1)", True)],
)
def test_a_sleep_is_recognised(source: str, sleeps: bool) -> None:
    assert any(is_real_sleep(node) for node in ast.walk(ast.parse(source))) == sleeps


@pytest.mark.parametrize(
    ("source", "polls"),
    [
        ("while await status() != 200: pass", True),
        ("while not done(): await backoff.pause()", True),
        ("while not done(): assert time.monotonic() < deadline", True),
        ("from requests import repeat_until", True),
        ("while await queue.get() != 1: pass", False),
        ("while queue.step(): pass", False),
    ],
)
def test_polling_is_recognised(source: str, polls: bool) -> None:
    assert any(is_polling(node) for node in ast.walk(ast.parse(source))) == polls


def test_the_hypothesis_profile_scales_every_number_of_examples() -> None:
    pinned = [
        f"{name}:{node.lineno}"
        for name, path in sources("tests")
        if name != "tests/conftest.py" and "max_examples" in path.read_text(encoding="utf-8")
        for node in nodes(parsed(path))
        if isinstance(node, ast.keyword)
        and node.arg == "max_examples"
        and not ast.unparse(node.value).startswith("scaled(")
    ]
    assert not pinned, "use tests.example_counts.scaled:\n" + "\n".join(pinned)


def test_a_key_of_a_node_that_nothing_asks_for_says_so() -> None:
    table = {
        f"metadata/configs/{kind}_keys.py"
        for kind in ("broker", "foreign", "group", "link", "network", "node", "topic")
    }
    code = "".join(
        path.read_text(encoding="utf-8")
        for name, path in sources(*(set(PACKAGES) - {"chaos"}))
        if name not in table
    )
    behind_topics = {synonym.name for key in TOPIC_KEYS.values() for synonym in key.synonyms}
    # Share groups read these node keys through the tables of their own keys.
    behind_topics |= {f"group.{name}" for name in SHARE_LIMITS}.union(*SHARE_LIMITS.values())
    internal = tuple(f"{prefix}." for prefix in ("offsets.topic", "transaction.state.log"))
    silent = {
        name
        for name in BROKER_KEYS.keys() - behind_topics
        if f'"{name}"' not in code and not name.startswith(internal)
    }
    assert silent == {name for name in BROKER_KEYS.keys() - behind_topics if not BROKER_KEYS[name].obeyed}


def test_no_private_module_of_typer_is_used() -> None:
    """Such an import would tie each application that uses the SDK to one version of Typer."""
    private = re.compile(r"\btyper(\.\w+)*\._|from typer\S* import _")
    assert [name for name, path in sources(*PACKAGES) if private.search(path.read_text("utf-8"))] == []
