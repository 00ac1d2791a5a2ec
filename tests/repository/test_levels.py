"""Every test belongs to a level of checks: `make test`, `.ci/run` or `make release-check`."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.repository.ci_scripts import names_of
from tests.selection.kept import ALWAYS_KEPT
from tests.targets import ALL_TARGETS, DEFERRED, TESTS

ROOT = TESTS.parent
MAKEFILE = (ROOT / "Makefile").read_text()
CI_SCRIPT = re.sub(r"#.*", "", (ROOT / ".ci/run").read_text())
IN_CI = {target for line in re.findall(r"make ([a-z -]+)", CI_SCRIPT) for target in line.split()}
RELEASE_CHECK = names_of("release_check.py")
STAGES = RELEASE_CHECK["STAGES"]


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
    assert RELEASE_CHECK["IGNORED"].keys() <= STAGES.keys()


def test_no_comparison_is_deferred():
    assert [name for name in ALWAYS_KEPT if not (ROOT / name).exists()] == []
    kept = tuple(f"{ROOT}/{name}" for name in ALWAYS_KEPT)
    assert [module for module in DEFERRED if module.startswith(kept)] == []


def test_make_alone_lists_targets_that_exist():
    listed = re.findall(r"^\t@echo ['\"]make ([a-z-]+)", MAKEFILE, re.MULTILINE)
    assert len(listed) == 10
    assert {*listed} <= set(re.findall(r"^([a-z-]+):", MAKEFILE, re.MULTILINE))


def test_each_deferred_module_exists():
    assert [module for module in DEFERRED if not Path(module).exists()] == []


@pytest.mark.cluster
def test_the_release_check_reports_each_stage_and_reruns_one(tmp_path):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / ".gitignore").write_text("build/\n__pycache__/")
    (tmp_path / "Makefile").write_text(
        "test-planted:\n\ttest -e build/repaired\nrelease-tools search:\n\ttrue\n"
    )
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


@pytest.mark.cluster
def test_the_release_check_repeats_only_the_stages_whose_subject_has_changed(tmp_path):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / ".ci/install-packages").write_text("#!/bin/sh\n")
    (tmp_path / ".gitignore").write_text("build/\n__pycache__/")
    (tmp_path / "Makefile").write_text(f"release-tools kerberos-tools {' '.join(STAGES)}:\n\ttrue\n")
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)

    def stages_after(name):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
        printed = subprocess.check_output([sys.executable, tmp_path / ".ci/release_check.py"], text=True)
        return set(re.findall(r"^([a-z-]+): running", printed, re.MULTILINE))

    assert stages_after("logstore/log.py") == STAGES.keys()
    assert stages_after("logstore/log.py") == set()
    after_a_page = stages_after("docs/page.md")
    assert "test-long" in after_a_page
    assert not after_a_page & {"search", "test-planted", "test-takeover", "test-containers"}
    assert stages_after("new_package/module.py") == STAGES.keys()


@pytest.mark.cluster
def test_the_release_check_runs_two_stages_at_a_time_after_it_has_installed_for_both(tmp_path):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / ".ci/install-packages").write_text("#!/bin/sh\n")
    (tmp_path / ".gitignore").write_text("build/\n__pycache__/")
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    # Either end of a pipe waits until the other end is opened.
    recipes = {
        "release-tools": "mkfifo build/pipe",
        "test-long": "test -p build/pipe && timeout 120 tee build/pipe",
        "test-apache": "test -p build/pipe && timeout 120 cat build/pipe",
    }
    lines = [
        f"{name}:\n\t{recipes.get(name, 'true')}\n" for name in ("release-tools", "kerberos-tools", *STAGES)
    ]
    (tmp_path / "Makefile").write_text("".join(lines))

    command = [sys.executable, tmp_path / ".ci/release_check.py", "tests"]
    printed = subprocess.check_output(command, text=True)

    not_run = set(re.findall(r"^([a-z-]+) +not run", printed, re.MULTILINE))
    assert not_run == {"test-planted", "test-histories", "search"}
    events = re.findall(r"^([a-z-]+): (running|passed)", printed, re.MULTILINE)
    assert events[-2:] == [("test-alone", "running"), ("test-alone", "passed")]
