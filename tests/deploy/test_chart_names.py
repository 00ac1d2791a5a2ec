"""The chart's names and selectors: beside another chart's, and over a release of the 0.19.1 chart."""

import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.deploy.chart import CHART, find_helm, parsed, released_chart, render
from tests.deploy.fake_api import claim, namespace_with

pytestmark = pytest.mark.tools

Objects = dict[tuple[str, str], Any]
FIXED_FIELDS = ("serviceName", "selector", "podManagementPolicy", "volumeClaimTemplates")
"""What Kubernetes refuses to change in a StatefulSet."""
BOUND = {"volumeName": "pv"}


def with_dependency(parent: Path, chart: Path, *aliases: str) -> Path:
    """Give a chart this dependency under each alias. A missing parent is made without templates."""
    shutil.copytree(chart, parent / "charts/kraft-node")
    version = yaml.safe_load((chart / "Chart.yaml").read_text())["version"]
    dependencies = [
        {"name": "kraft-node", "version": version, "alias": each, "condition": f"{each}.enabled"}
        for each in aliases
    ]
    own = {"apiVersion": "v2", "name": parent.name, "version": "1.0.0", "dependencies": dependencies}
    (parent / "Chart.yaml").write_text(yaml.dump(own))
    return parent


def stateful_set(objects: Objects) -> Any:
    (found,) = (each for (kind, _), each in objects.items() if kind == "StatefulSet")
    return found


def selector_of(found: Any) -> dict[str, str]:
    selector = found.get("spec", {}).get("selector", {})
    return dict(selector.get("matchLabels", selector))


def assert_upgrades(old: Objects, new: Objects) -> None:
    assert {name: selector_of(each) for name, each in new.items()} == {
        name: selector_of(each) for name, each in old.items()
    }
    before = stateful_set(old)["spec"]
    after = stateful_set(new)["spec"]
    assert [after[each] for each in FIXED_FIELDS] == [before[each] for each in FIXED_FIELDS]
    assert after["selector"]["matchLabels"].items() <= after["template"]["metadata"]["labels"].items()


@pytest.mark.parametrize("release", ["shop", "shop-kafka"])
def test_each_selector_of_a_release_finds_the_pods_of_one_chart(release: str, tmp_path: Path) -> None:
    subprocess.run([find_helm(), "create", "shop"], cwd=tmp_path, check=True, capture_output=True)
    parent = with_dependency(tmp_path / "shop", CHART, "kafka", "audit")
    values = "--set=kafka.enabled=true,kafka.metrics.podMonitor=true,kafka.serviceAccount.create=true"
    found = parsed(render(values, "--skip-tests", release=release, chart=parent))
    pods = {
        name: each["spec"]["template"]["metadata"]["labels"]
        for (_, name), each in found.items()
        if "template" in each.get("spec", {})
    }
    assert {release, f"{release}-kafka", f"{release}-audit", f"{release}-kafka-after-change"} <= pods.keys()
    for (_, name), each in found.items():
        if selector := selector_of(each):
            selected = [owner for owner, labels in pods.items() if selector.items() <= labels.items()]
            assert selected == [name.removesuffix("-bootstrap")]
    (node,) = found["StatefulSet", f"{release}-kafka"]["spec"]["template"]["spec"]["containers"]
    (hook,) = found["Job", f"{release}-kafka-after-change"]["spec"]["template"]["spec"]["containers"]
    names = re.findall(r"shop[a-z-]*", str([node, hook["args"]]))
    assert {each[: len(f"{release}-kafka")] for each in names} == {f"{release}-kafka"}


def test_a_release_of_the_old_chart_upgrades_also_with_its_old_values(tmp_path: Path) -> None:
    """`helm upgrade --reuse-values` replaces the new chart's defaults with those of the old one."""
    old = released_chart(tmp_path)
    reusing = Path(shutil.copytree(CHART, tmp_path / "reusing"))
    shutil.copy(old / "values.yaml", reusing)
    before = parsed(render(chart=old))
    for chart in (CHART, reusing):
        assert_upgrades(before, parsed(render(chart=chart)))


@pytest.mark.parametrize("evidence", ["StatefulSet", "kept claim", "value"])
def test_a_dependency_of_the_old_chart_keeps_its_names(evidence: str, tmp_path: Path) -> None:
    old = with_dependency(tmp_path / "old/shop", released_chart(tmp_path), "kafka")
    new = with_dependency(tmp_path / "new/shop", CHART, "kafka")
    before = parsed(render(release="live", chart=old))
    running = stateful_set(before)
    existing, flags = {
        "StatefulSet": ([running], ["--is-upgrade"]),
        "kept claim": ([claim("data-live-1", BOUND, selector_of(running))], []),
        "value": ([], ["--set=kafka.useReleaseName=true"]),
    }[evidence]
    with namespace_with(existing, tmp_path) as access:
        assert_upgrades(before, parsed(render(*access, *flags, release="live", chart=new)))


@pytest.mark.parametrize("is_running", [True, False])
def test_a_dependency_does_not_take_the_parents_stateful_set_for_its_own(
    is_running: bool, tmp_path: Path
) -> None:
    labels = {"app.kubernetes.io/name": "shop", "app.kubernetes.io/instance": "shop"}
    spec = {"selector": {"matchLabels": labels}, "template": {"spec": {"containers": [{"name": "shop"}]}}}
    parents = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "shop"}, "spec": spec}
    chart = with_dependency(tmp_path / "shop", CHART, "kafka")
    with namespace_with([claim("data-shop-0", BOUND, labels), *[parents] * is_running], tmp_path) as access:
        found = parsed(render(*access, release="shop", chart=chart))
    assert stateful_set(found)["metadata"]["name"] == "shop-kafka"


@pytest.mark.parametrize("prefix", ["", "kafka."], ids=["alone", "dependency"])
def test_an_upgrade_cannot_rename_the_cluster(prefix: str, tmp_path: Path) -> None:
    chart = with_dependency(tmp_path / "shop", CHART, "kafka") if prefix else CHART
    running = stateful_set(parsed(render(chart=chart)))
    running["metadata"]["annotations"] = {"meta.helm.sh/release-name": "kraft"}
    with namespace_with([running], tmp_path) as access:
        render(*access, "--is-upgrade", chart=chart)
        with pytest.raises(ValueError, match="would replace it with an empty cluster other"):
            render(*access, "--is-upgrade", f"--set={prefix}fullnameOverride=other", chart=chart)
