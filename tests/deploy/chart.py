"""Renders the chart. `make manifest` runs this module, which writes deploy/kubernetes.yaml."""

from __future__ import annotations

import functools
import os
import re
import shutil
import subprocess
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
CHART = DEPLOY / "chart"
HEADING = """\
# Three nodes. They need the Secret kraft-join-token and your image: see docs/kubernetes.md.
# `make manifest` generates this file from deploy/chart.
"""


@functools.cache
def find_helm() -> str:
    """Helm from the PATH, or else from conda-forge."""
    if found := shutil.which("helm"):
        return found
    prefix = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "kraft-node/helm")
    if not (prefix / "bin/helm").exists():
        assert shutil.which("micromamba"), "install helm, or micromamba"
        flags = ("--quiet", "--yes", "--prefix", prefix, "--channel", "conda-forge")
        subprocess.run(["micromamba", "create", *flags, "kubernetes-helm"], check=True)
    return str(prefix / "bin/helm")


def render(*flags: str, release: str = "kraft") -> str:
    """The output of `helm template`, which asks no cluster. Raises ValueError with Helm's message."""
    line = [find_helm(), "template", release, str(CHART), *flags]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr)
    return done.stdout


def manifest() -> str:
    """The text of deploy/kubernetes.yaml, without the lines in which Helm's versions differ."""
    text = render("--no-hooks", f"--values={CHART / 'manifest-values.yaml'}")
    return HEADING + re.sub(r"(?m)^(# Source: .*)?\n", "", text).removeprefix("---\n")


if __name__ == "__main__":
    (DEPLOY / "kubernetes.yaml").write_text(manifest())
