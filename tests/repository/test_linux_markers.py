"""A test that names a facility of Linux, itself or through a helper of its module, is skipped elsewhere."""

import ast
import re
from pathlib import Path

TESTS = Path(__file__).parents[1]
FACILITY = re.compile(
    r"/proc\b|/dev/(shm|full)|pidfd_open\(|prlimit|sched_[gs]etaffinity|os\.(waitid|fdatasync|posix_fa|pipe2)"
    r'|"127\.0\.0\.[2-9]"|socket\.TCP_(INFO|KEEPIDLE|USER)|select\.epoll|limit_files\('
    r"|\.(cut|slow)\(|\.fill_disk\(\)|\bNetwork\("
)
SKIP = re.compile(r"mark\.linux|skipif")


def unmarked_tests(source: str) -> list[ast.stmt]:
    if not FACILITY.search(source) or re.search(r"^pytestmark = .*mark\.linux", source, re.MULTILINE):
        return []
    lines = source.splitlines()
    texts = {}
    definitions = {}
    for node in ast.parse(source).body:
        if (
            name := ast.unparse(node.targets[0])
            if isinstance(node, ast.Assign)
            else getattr(node, "name", "")
        ):
            first = min(each.lineno for each in (node, *getattr(node, "decorator_list", ())))
            texts[name] = "\n".join(lines[first - 1 : node.end_lineno])
            definitions[name] = node
    needing = [name for name, text in texts.items() if FACILITY.search(text)]
    for helper in needing:  # the list grows by the users of each helper
        use = re.compile(rf"(?<![\w.]){re.escape(helper)}\b")
        needing += [name for name, text in texts.items() if name not in needing and use.search(text)]
    return [
        definitions[name] for name in needing if name.startswith("test_") and not SKIP.search(texts[name])
    ]


def test_a_test_that_needs_linux_has_the_marker() -> None:
    paths = set(TESTS.rglob("test_*.py")) - {Path(__file__)}
    assert not [f"{path}:{test.lineno}" for path in paths for test in unmarked_tests(path.read_text("utf-8"))]
