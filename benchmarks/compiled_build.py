"""Installs the checkout's compiled wheel into `.venv/compiled`: `python -m benchmarks.compiled_build`."""

import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tomllib
import venv
from pathlib import Path

from interop.targets import Unavailable

ROOT = Path(__file__).resolve().parents[1]
ENVIRONMENT = Path(sys.prefix) / "compiled"


def compiled_python() -> str:
    """The interpreter that has the compiled build. Compiles first if a source has changed.

    Raises Unavailable without a C compiler.
    """
    python = str(ENVIRONMENT / "bin/python")
    stamp = ENVIRONMENT / f"built-from-{_digest_of_sources()}"
    if stamp.exists():
        return python
    if shutil.which("cc") is None:
        raise Unavailable("the compiled build needs a C compiler")
    venv.create(ENVIRONMENT, clear=True, symlinks=True)
    # A path file lends this environment's libraries, but not the checkout.
    (site,) = ENVIRONMENT.glob("lib/python*/site-packages")
    (site / "dependencies.pth").write_text(sysconfig.get_paths()["purelib"])
    offline = ("--no-deps", "--no-index", "--no-build-isolation", "--no-cache-dir")
    install = [python, "-P", "-m", "pip", "install", "--quiet", "--ignore-installed", *offline, str(ROOT)]
    subprocess.run(install, env=os.environ | {"HATCH_BUILD_HOOKS_ENABLE": "1"}, check=True)
    stamp.touch()
    return python


def _digest_of_sources() -> str:
    project = ROOT / "pyproject.toml"
    files = [project, ROOT / "hatch_build.py", ROOT / "requirements.lock"]
    wheel = tomllib.loads(project.read_text("utf-8"))["tool"]["hatch"]["build"]["targets"]["wheel"]
    for package in wheel["packages"]:
        files += sorted((ROOT / package).rglob("*.py"))
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()


if __name__ == "__main__":
    try:
        compiled_python()
    except (Unavailable, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
