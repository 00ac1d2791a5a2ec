"""A release covers each Python and each extra, and takes no evidence from another version."""

import re
import shutil
import subprocess
import sys
import tomllib
from importlib.metadata import distributions
from itertools import chain
from pathlib import Path
from runpy import run_path

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name

from tests.repository.ci_scripts import names_of

ROOT = Path(__file__).parents[2]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
RELEASE = names_of("release.py")


@pytest.fixture
def checkout(tmp_path):
    files = dict.fromkeys(RELEASE["RESULT_PAGES"], "Apache Kafka 4.4.0 ran beside kraft-node\n1.2.3.")
    files |= {"kraft/version.py": '__version__ = "1.2.3"', "tests/releases.toml": "releases = []"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    return tmp_path


def test_the_first_example_of_the_readme_is_found():
    example = run_path(str(ROOT / ".ci/installed/readme.py"))["first_example"]()
    assert [words[1] for words in example] == ["dev", "topics", "produce", "consume"]


def test_the_check_of_installs_has_a_job_for_each_extra_with_a_library():
    jobs = run_path(str(ROOT / ".ci/installed/extras.py"))["JOBS"]
    extras = PYPROJECT["project"]["optional-dependencies"]
    assert {name: bool(jobs[name]) for name in jobs} == {name: bool(extras[name]) for name in extras}


@pytest.mark.parametrize(
    "minor", re.findall(r"Python :: 3\.(\d+)", "\n".join(PYPROJECT["project"]["classifiers"]))
)
def test_no_library_of_an_extra_refuses_a_supported_python(minor):
    python = {"python_version": f"3.{minor}", "python_full_version": f"3.{minor}.0"}
    installed = {canonicalize_name(found.name): found.metadata for found in distributions()}
    needs = map(Requirement, chain(*PYPROJECT["project"]["optional-dependencies"].values()))
    names = {
        canonicalize_name(need.name) for need in needs if not need.marker or need.marker.evaluate(python)
    }
    accepted = {name: installed[name].get("Requires-Python", "") for name in names & installed.keys()}
    assert "duckdb" in accepted
    assert [name for name in accepted if f"3.{minor}.0" not in SpecifierSet(accepted[name])] == []


def test_each_supported_python_gets_wheels():
    minors = re.findall(r"Python :: 3\.(\d+)", "\n".join(PYPROJECT["project"]["classifiers"]))
    assert PYPROJECT["tool"]["cibuildwheel"]["build"] == [f"cp3{minor}-*" for minor in minors]


@pytest.mark.parametrize("page", RELEASE["RESULT_PAGES"])
def test_each_page_of_results_names_a_version(page):
    """Otherwise the results have moved to another page, and no run can satisfy the release."""
    assert RELEASE["versions_named"](ROOT / page)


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


@pytest.mark.cluster
def test_results_of_an_earlier_release_hold_until_their_subject_changes(checkout):
    def git(*arguments):
        identity = ("-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false")
        return subprocess.check_output(["git", *identity, *arguments], cwd=checkout, text=True).strip()

    def stale_after(name, text=""):
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).write_text(text)
        return {line.split()[1] for line in RELEASE["stale_results"](checkout)}

    git("init", "--quiet")
    git("add", ".")
    git("commit", "--quiet", "--message", "Release 1.2.3")
    pages = RELEASE["RESULT_PAGES"].keys()
    table = 'releases = [{{ version = "1.2.3", commit = "{}" }}]'
    assert stale_after("kraft/version.py", '__version__ = "1.2.4"') == pages
    assert stale_after("tests/releases.toml", table.format("0" * 40)) == pages
    assert stale_after("tests/releases.toml", table.format(git("rev-parse", "HEAD"))) == set()
    assert stale_after("deploy/Containerfile") == set()
    assert stale_after("kraft/celery/transport.py") == {"docs/benchmarks.md", "benchmarks/RESULTS.md"}
    assert stale_after("logstore/log.py") == pages
