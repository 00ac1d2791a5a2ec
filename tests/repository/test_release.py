"""The release command takes no evidence from another version."""

import shutil
import subprocess
import sys
from pathlib import Path
from runpy import run_path

import pytest

SCRIPT = Path(__file__).parents[2] / ".ci" / "release.py"
RELEASE = run_path(str(SCRIPT))


@pytest.fixture
def checkout(tmp_path):
    files = dict.fromkeys(RELEASE["RESULT_PAGES"], "Apache Kafka 4.4.0 ran beside kraft-node\n1.2.3.")
    for name, text in (files | {"kraft/version.py": '__version__ = "1.2.3"', ".ci/release.py": ""}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    shutil.copy(SCRIPT, tmp_path / ".ci")
    return tmp_path


def test_the_first_example_of_the_readme_is_found():
    assert [words[1] for words in RELEASE["first_example"]()] == ["dev", "topics", "produce", "consume"]


def test_results_of_this_version_pass(checkout):
    assert list(RELEASE["stale_results"](checkout)) == []


@pytest.mark.cluster
@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("kraft-node 1.2.2", "1.2.2"),
        ("kraft-node 1.2.3, kraft-node 0.5.0", "0.5.0"),
        ("", "no named version"),
    ],
)
def test_a_page_of_another_version_ends_the_release_before_its_build(checkout, text, named):
    (checkout / "docs/security/matrix.md").write_text(text)
    done = subprocess.run(
        [sys.executable, checkout / ".ci/release.py"], capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (
        1,
        f"error: docs/security/matrix.md has results of {named}, and this is 1.2.3. "
        "Run python -m interop.security.matrix\n",
    )
