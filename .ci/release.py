"""Builds the files of a release for this system into `dist/`: `python .ci/release.py`.

The files are the sdist, and a wheel with compiled kernels for each supported Python. cibuildwheel builds the
wheels from the sdist, and runs the README's examples with each; `pyproject.toml` has its settings. On Linux
it needs Docker. `dist/` appears only if all wheels have passed. Nothing is uploaded.

There is no wheel for all platforms. pip would prefer it to the sdist, which compiles the kernels if it can.

The script builds nothing while a page of results is about another version.
"""

from __future__ import annotations

import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import venv
from collections.abc import Iterator
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[1]
TOOLS = ("build", "cibuildwheel>=4.4,<5")
RESULT_PAGES = {
    "docs/compatibility.md": "make interop ARGS=--write-table",
    "docs/registry/clients.md": "make interop ARGS=--write-table",
    "docs/clients.md": "make interop, and then edit the page",
    "docs/security/clients.md": "python -m interop.security.clients",
    "docs/security/matrix.md": "python -m interop.security.matrix",
    "docs/benchmarks.md": "make bench ARGS=--write-page",
    "benchmarks/RESULTS.md": "make bench ARGS=--write-page",
}
"""The pages of results that CI does not renew, each with the way to renew it."""


def stale_results(checkout: Path) -> Iterator[str]:
    """A line for each page of results that names another version than the checkout's, or no version."""
    version = runpy.run_path(str(checkout / "kraft" / "version.py"))["__version__"]
    for page, remedy in RESULT_PAGES.items():
        named = set(re.findall(r"kraft-node\s+(\d+\.\d+\.\d+)", (checkout / page).read_text("utf-8")))
        if named != {version}:
            others = ", ".join(sorted(named - {version})) or "no named version"
            yield f"error: {page} has results of {others}, and this is {version}. Run {remedy}"


def main() -> None:
    """Build, try, and only then fill `dist/`."""
    if stale := list(stale_results(CHECKOUT)):
        sys.exit("\n".join(stale))
    shutil.rmtree(CHECKOUT / "dist", ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="kraft-release-", ignore_cleanup_errors=True) as folder:
        tools, files = Path(folder, "tools"), Path(folder, "dist")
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
