"""Renders the chart. `make manifest` runs this module, which writes deploy/kubernetes.yaml."""

import functools
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import yaml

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


def render(*flags: str, release: str = "kraft", chart: Path = CHART) -> str:
    """The output of `helm template`, which asks no cluster. Raises ValueError with Helm's message."""
    line = [find_helm(), "template", release, str(chart), *flags]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr)
    return done.stdout


def parsed(text: str) -> dict[tuple[str, str], Any]:
    """The rendered objects by kind and name, which no two of them may share."""
    listed = [each for each in yaml.safe_load_all(text) if each]
    found = {(each["kind"], each["metadata"]["name"]): each for each in listed}
    assert len(found) == len(listed), "two objects have the same kind and name"
    return found


def released_chart(folder: Path) -> Path:
    """The chart of 0.19.1, the last one that named its objects after the release alone."""
    line = ["git", "archive", "--prefix=kraft-node/", "0d641acf:deploy/chart"]
    archive = subprocess.check_output(line, cwd=DEPLOY.parent)
    subprocess.run(["tar", "-x", "--no-same-owner", "-C", folder], input=archive, check=True)
    return folder / "kraft-node"


def manifest() -> str:
    """The text of deploy/kubernetes.yaml, without what only Helm needs, or its versions disagree on."""
    text = render("--no-hooks", f"--values={CHART / 'manifest-values.yaml'}")
    text = re.sub(r"(?m)^ +(helm.sh/chart|app.kubernetes.io/(managed-by|version)): .*\n", "", text)
    return HEADING + re.sub(r"(?m)^(# Source: .*)?\n", "", text).removeprefix("---\n")


if __name__ == "__main__":
    (DEPLOY / "kubernetes.yaml").write_text(manifest())
