"""Each test belongs to one target of the Makefile, and a test with processes is quick only by intent."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.targets import TESTS, possible_targets

PROTOCOL = """
import os, pytest

@pytest.fixture(scope="session")
def broker(): os.system("true")

@pytest.fixture
def own_cluster(): os.system("true")

def test_shared(broker): pass
def test_in_fixture(broker, own_cluster): pass
def test_in_body(): os.system("true")

@pytest.mark.cluster
def test_marked(own_cluster): pass
"""
MODULES = {
    "node/protocol/test_protocol.py": PROTOCOL,
    "cluster/test_other.py": "import missing_library",
    "test_unit.py": "import os\ndef test_unmarked(): os.system('true')",
    "test_deferred.py": "import missing_library",
    "selection/deferred.txt": "tests/test_deferred.py",
    "test_hidden.py": "import pytest\n@getattr(pytest.mark, 'long')\ndef test_hidden(): pass",
}


@pytest.mark.parametrize(
    ("module", "source", "targets"),
    [
        ("test_a.py", "", {"test", "test-full"}),
        ("test_a.py", "@pytest.mark.long", {"test", "test-full", "test-long"}),
        ("test_a.py", "pytestmark = pytest.mark.tools", {"test-tools"}),
        ("test_a.py", "pytestmark = [\n    pytest.mark.cluster,\n    pytest.mark.long,\n]", {"test-long"}),
        ("cluster/test_a.py", "", {"test-full"}),
        ("cluster/test_a.py", "@pytest.mark.quick", {"test", "test-full"}),
    ],
)
def test_a_module_shows_its_targets(module: str, source: str, targets: set[str]) -> None:
    assert possible_targets(str(TESTS / module), source) == {*targets, "test-apache"}


@pytest.mark.cluster
def test_no_process_and_no_lost_test_goes_unnoticed(tmp_path: Path) -> None:
    for name, source in {**MODULES, "__init__.py": ""}.items():
        (tmp_path / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests" / name).write_text(source)
    for name in ("targets.py", "started_processes.py"):
        shutil.copy(TESTS / name, tmp_path / "tests")
    command = [sys.executable, "-m", "pytest", "-ptests.targets", "--target=test", "-q", "-rA", "--tb=no"]
    said = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    lines = [line.split() for line in said.splitlines() if line.startswith(("PASSED", "FAILED", "ERROR"))]
    assert {words[1].partition("::")[2]: words[0] for words in lines} == {
        "test_shared": "PASSED",
        "test_in_fixture": "ERROR",
        "test_in_body": "FAILED",
        "test_unmarked": "FAILED",
        "test_hidden": "ERROR",
    }, said
