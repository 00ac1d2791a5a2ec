"""Builds the files of a release for this system into `dist/`: `python .ci/release.py`.

The files are the sdist, and a wheel with compiled kernels for each supported Python. cibuildwheel builds the
wheels from the sdist, and runs the README's examples with each; `pyproject.toml` has its settings. On Linux
it needs Docker. `dist/` appears only if all wheels have passed. Nothing is uploaded.

There is no wheel for all platforms. pip would prefer it to the sdist, which compiles the kernels if it can.

The script builds nothing while a page has results of an earlier release, and its subject has changed since.
"""

import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import tomllib
import venv
from collections.abc import Iterator
from pathlib import Path

import subjects
from subjects import BENCHMARKS, DEPLOYMENT, EXAMPLES, INTEGRATIONS, MANUAL, MEASUREMENTS, TESTS

CHECKOUT = Path(__file__).resolve().parents[1]
TOOLS = ("build", "cibuildwheel>=4.4,<5")
RESULT_PAGES = {
    "docs/compatibility.md": "make interop ARGS=--write-table",
    "docs/registry/clients.md": "make interop ARGS=--write-table",
    "interop/README.md": "make interop, and then edit the page",
    "docs/security/clients.md": "python -m interop.security.clients",
    "docs/security/matrix.md": "python -m interop.security.matrix",
    "docs/benchmarks.md": "make bench ARGS=--write-page",
    "benchmarks/RESULTS.md": "make bench ARGS=--write-page",
}
"""The pages of results that CI does not renew, each with the way to renew it."""

_IN_NO_RESULT = MANUAL + MEASUREMENTS + DEPLOYMENT + EXAMPLES + TESTS + ("kraft/version.py",)


def _is_current(checkout: Path, page: str, version: str) -> bool:
    """Whether the checkout differs from the release `version` in nothing that the page tests."""
    releases = tomllib.loads((checkout / "tests" / "releases.toml").read_text("utf-8"))["releases"]
    commit = {release["version"]: release.get("commit") for release in releases}.get(version)
    ignored = _IN_NO_RESULT + (() if "benchmarks" in page else BENCHMARKS + INTEGRATIONS)
    try:
        return commit is not None and not subjects.changed_since(checkout, commit, ignored)
    except subprocess.CalledProcessError:  # a shallow clone lacks the commit
        return False


def versions_named(page: Path) -> set[str]:
    """The versions of kraft-node whose results a page reports."""
    return set(re.findall(r"kraft-node\s+(\d+\.\d+\.\d+)", page.read_text("utf-8")))


def stale_results(checkout: Path) -> Iterator[str]:
    """A line for each page of results that names no version, or one whose results may no longer hold."""
    version = runpy.run_path(str(checkout / "kraft" / "version.py"))["__version__"]
    for page, remedy in RESULT_PAGES.items():
        named = versions_named(checkout / page)
        outdated = sorted(each for each in named - {version} if not _is_current(checkout, page, each))
        if outdated or not named:
            others = ", ".join(outdated) or "no named version"
            yield f"error: {page} has results of {others}, and this is {version}. Run {remedy}"


def main() -> None:
    """Build, try, and only then fill `dist/`."""
    if stale := list(stale_results(CHECKOUT)):
        sys.exit("\n".join(stale))
    shutil.rmtree(CHECKOUT / "dist", ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="kraft-release-", ignore_cleanup_errors=True) as folder:
        tools = Path(folder, "tools")
        files = Path(folder, "dist")
        builder = venv.EnvBuilder(with_pip=True)
        builder.create(tools)
        python = builder.ensure_directories(tools).env_exec_cmd

        def run(module: str, *arguments: str | Path) -> None:
            if status := subprocess.call([python, "-m", module, *arguments], cwd=folder):
                sys.exit(f"error: {module} has ended with {status}")

        run("pip", "install", *TOOLS)
        run("build", "--sdist", "--outdir", files, CHECKOUT)
        (sdist,) = files.iterdir()
        run("cibuildwheel", "--output-dir", files, sdist)
        shutil.copytree(files, CHECKOUT / "dist")


if __name__ == "__main__":
    main()
