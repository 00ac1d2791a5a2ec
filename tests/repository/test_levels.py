"""Every test belongs to a level of checks: `make test`, `.ci/run` or `make release-check`."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from runpy import run_path

import pytest

from tests.targets import ALL_TARGETS, DEFERRED, TESTS

ROOT = TESTS.parent
MAKEFILE = (ROOT / "Makefile").read_text()
CI_SCRIPT = re.sub(r"#.*", "", (ROOT / ".ci/run").read_text())
IN_CI = {target for line in re.findall(r"make ([a-z -]+)", CI_SCRIPT) for target in line.split()}
STAGES = run_path(str(ROOT / ".ci/release_check.py"))["STAGES"]


@pytest.mark.parametrize("target", ALL_TARGETS)
def test_each_target_belongs_to_one_level(target):
    """tests/targets.py gives each collected test one of these targets."""
    assert (target in IN_CI) != (target in STAGES)


@pytest.mark.cluster
@pytest.mark.parametrize("target", ALL_TARGETS)
def test_each_target_runs_all_of_its_tests(target):
    outside_make = {"PATH": os.environ["PATH"]}
    recipe = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, env=outside_make, text=True)
    runs = [
        line
        for line in recipe.replace("\\\n", " ").splitlines()
        if f"--target={target} " in line and not re.search(r" (--collect-only|--ignore|--deselect|-k )", line)
    ]
    folders = {folder for line in runs for folder in re.findall(r" tests/(\w+)", line)}
    assert runs
    if target == "test-apache":
        marked = [path for path in TESTS.rglob("*.py") if re.search(r"mark\.apache", path.read_text("utf-8"))]
        assert {path.relative_to(TESTS).parts[0] for path in marked} <= folders
    else:
        assert not folders


def test_no_module_hides_its_tests_from_the_collection():
    uncollected = {
        path
        for path in TESTS.rglob("*.py")
        if not path.match("test_*.py")
        and re.search(r"^(async )?def test_", path.read_text("utf-8"), re.MULTILINE)
    }
    assert uncollected == set(TESTS.glob("windows/*_on_windows.py"))
    assert "test-windows" in STAGES


def test_each_stage_is_a_target_of_the_makefile():
    assert STAGES.keys() <= set(re.findall(r"^([a-z-]+):", MAKEFILE, re.MULTILINE))


def test_each_deferred_module_exists():
    assert [module for module in DEFERRED if not Path(module).exists()] == []


@pytest.mark.cluster
def test_the_release_check_reports_each_stage_and_reruns_one(tmp_path):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / ".gitignore").write_text("build/")
    (tmp_path / "Makefile").write_text("test-planted:\n\ttest -e build/repaired\nsearch:\n\ttrue\n")
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)

    def check(*stages):
        command = [sys.executable, tmp_path / ".ci/release_check.py", *stages]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        report = dict(re.findall(r"^([a-z-]+) +(passed|FAILED|not run)", done.stdout, re.MULTILINE))
        assert report.keys() == STAGES.keys()
        return done.returncode, report["test-planted"], report["search"], report["test-windows"]

    assert check("test-planted", "search") == (1, "FAILED", "passed", "not run")
    (tmp_path / "build/repaired").touch()
    assert check("test-planted") == (0, "passed", "passed", "not run")
    (tmp_path / "new.py").touch()
    assert check("test-planted") == (0, "passed", "not run", "not run")
