"""The chart refuses to leave the claims of an earlier cluster without pods. Helm asks a fake API server."""

from pathlib import Path
from typing import Any

import pytest

from tests.deploy.chart import render
from tests.deploy.fake_api import claim, namespace_with

pytestmark = pytest.mark.tools

BOUND = {"volumeName": "pv"}


def deploy(folder: Path, claims: dict[str, Any], *flags: str, running: int | None = None) -> None:
    """Render two pods beside the claims, and beside a StatefulSet with `running` pods. Raises ValueError."""
    existing = [claim(name, spec) for name, spec in claims.items()]
    if running is not None:
        kind = {"apiVersion": "apps/v1", "kind": "StatefulSet"}
        existing.append(kind | {"metadata": {"name": "kraft"}, "spec": {"replicas": running}})
    with namespace_with(existing, folder) as access:
        render(*access, "--set=replicas=2", *flags)


@pytest.mark.parametrize(
    ("spec", "flags", "running"),
    [
        (BOUND, [], None),
        ({"dataSource": {"name": "snapshot"}}, [], None),
        (BOUND, [], 11),
        (BOUND, ["--is-upgrade"], 0),
    ],
    ids=["reinstallation", "restored snapshots", "takeover", "upgrade without pods"],
)
def test_a_claim_is_not_left_without_its_pod(
    spec: dict[str, Any], flags: list[str], running: int | None, tmp_path: Path
) -> None:
    claims = {f"data-kraft-{index}": spec for index in (0, 10, 2)}
    with pytest.raises(ValueError, match=r"leaves the claim data-kraft-10 without a pod.* Set replicas=11,"):
        deploy(tmp_path, claims, *flags, running=running)


def test_unused_claims_and_the_claims_of_other_releases_do_not_count(tmp_path: Path) -> None:
    unused = {"accessModes": ["ReadWriteOnce"]}
    deploy(tmp_path, {"data-kraft-1": BOUND, "data-kraft-2": unused, "data-kraft-5-7": BOUND})


def test_an_upgrade_of_running_pods_is_left_to_the_hook(tmp_path: Path) -> None:
    deploy(tmp_path, {"data-kraft-2": BOUND}, "--is-upgrade", running=3)
