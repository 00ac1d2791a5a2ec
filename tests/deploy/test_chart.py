"""What the chart renders, and the decisions of its hooks. tests/containers/kubernetes runs the chart."""

import contextlib
import json
import re
from pathlib import Path
from runpy import run_path
from typing import Any

import pytest
import yaml

from cli.plain_arguments import read_arguments
from cli.run import read_start
from kraft.server.joining.declaration import read_declaration
from kraft.server.joining.membership import ClusterSecrets, MembershipFile
from kraft.server.joining.settings import member_config
from kraft.version import __version__
from tests.deploy.chart import CHART, DEPLOY, manifest, parsed, render

Release = run_path(str(CHART / "files/hook.py"))["Release"]
EVERYTHING = {
    "secure": True,
    "identity": {"copiedFrom": "old.live"},
    "external": {"enabled": True},
    "registry": {"enabled": True},
    "metrics": {"podMonitor": True},
    "bucket": {"url": "file:///tmp/$(POD_NAMESPACE)"},
    "settings": {
        "log.retention.ms": 604800000,
        "log.cleanup.policy": ["compact", "delete"],
        "broker.rack": "r",
    },
    "apply": {"topics": {"orders": {"partitions": 3}}},
}


def objects(values: dict[str, Any], release: str = "kraft") -> dict[tuple[str, str], Any]:
    text = render(
        *(f"--set-json={key}={json.dumps(value)}" for key, value in values.items()), release=release
    )
    return parsed(text)


def test_the_chart_has_the_version_of_the_project() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == __version__


def test_the_hooks_know_a_broker_by_its_pod_and_not_by_its_id() -> None:
    release = Release("k", "shop", 2)
    addresses = [
        "k-10.k.shop.svc:9092",
        "k-1.k.shop.svc:9092",
        "k-0.k.shop.svc:9092",
        "k-2.k.other.svc:1",
        None,
    ]
    brokers = [{"address": each, "state": "up"} for each in addresses]
    assert [release.index_of(each) for each in brokers] == [10, 1, 0, None, None]
    assert release.surplus(brokers) == brokers[:1]
    assert not release.is_complete(brokers[:3])
    assert not release.is_complete(brokers[1:2])
    assert release.is_complete([brokers[0] | {"state": "down"}, *brokers[1:3]])


class SlowCluster:
    """The hook's `kraft` and `time`, for a cluster whose pod runs, and that applies nothing for a while."""

    def __init__(self, hook: dict[str, Any], seconds: float) -> None:
        self.now = 0.0
        self._hook = hook
        self._ready_at = seconds

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def kraft(self, _release: object, verb: str, *_: object, stdin: str = "") -> str:
        if verb == "apply" and self.now < self._ready_at:
            raise self._hook["HookError"]("timed out")
        return json.dumps({"brokers": [{"address": "k-0.k.shop.svc:9092", "state": "up"}]})


@pytest.mark.parametrize(("minutes", "succeeds"), [(30, True), (90, False)])
def test_the_hook_outwaits_helm_and_ends_at_last(
    minutes: int, succeeds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    hook = run_path(str(CHART / "files/hook.py"))["after"].__globals__
    cluster = SlowCluster(hook, minutes * 60)
    hook.update(time=cluster, kraft=cluster.kraft)
    monkeypatch.setenv("APPLY", "topics: {}")
    with contextlib.nullcontext() if succeeds else pytest.raises(hook["HookError"], match="timed out"):
        hook["after"](Release("k", "shop", 1))


@pytest.mark.tools
def test_the_manifest_is_generated_from_the_chart() -> None:
    assert (DEPLOY / "kubernetes.yaml").read_text() == manifest(), "run `make manifest`"


@pytest.mark.tools
@pytest.mark.parametrize(
    ("host", "worker", "outer"),
    [
        ("$(HOST_IP)", "10.0.0.1", "10.0.0.1"),
        ("$(HOST_IP)", "fd77::1", "[fd77::1]"),
        ("fd77::2", "fd77::1", "[fd77::2]"),
        ("[fd77::2]", "fd77::1", "[fd77::2]"),
    ],
)
def test_a_node_takes_all_that_the_chart_sets(host: str, worker: str, outer: str, tmp_path: Path) -> None:
    values = EVERYTHING | {"external": {"enabled": True, "host": host}}
    (container,) = objects(values)["StatefulSet", "kraft"]["spec"]["template"]["spec"]["containers"]
    given = {"POD_NAME": "kraft-1", "POD_NAMESPACE": "shop", "POD_INDEX": "1", "HOST_IP": worker}
    variables: dict[str, str] = {}

    def expanded(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], text)

    for each in container["env"]:
        variables[each["name"]] = (
            expanded(each["value"]) if "value" in each else given.get(each["name"], "s" * 16)
        )
    flags = [expanded(each).replace("/var/lib/kraft", str(tmp_path)) for each in container["args"][1:]]
    start = read_start(read_arguments(flags), variables)
    declared = read_declaration(start)
    assert [each.host for each in declared.nodes] == [f"kraft-{n}.kraft.shop.svc" for n in range(3)]
    assert declared.copied_from == "old-1.old.live.svc"
    membership = MembershipFile(1, "c", ClusterSecrets("s" * 16, b"", b""), start.host, is_secure=True)
    config = member_config(start, membership)
    assert config.warnings == ()
    advertised = [str(each.address) for each in config.network.advertised_listeners]
    assert advertised == ["kraft-1.kraft.shop.svc:9092", f"{outer}:30091"]
    assert (config.settings["log.retention.ms"], config.rack) == (604800000, "r")


@pytest.mark.tools
def test_scaling_beyond_three_pods_restarts_none() -> None:
    three, five = (objects(EVERYTHING | {"replicas": n})["StatefulSet", "kraft"]["spec"] for n in (3, 5))
    assert three["template"] == five["template"]


@pytest.mark.tools
def test_two_releases_share_a_namespace() -> None:
    one = objects(EVERYTHING, "one")
    two = objects(EVERYTHING, "two")
    assert one.keys().isdisjoint(two)
    assert one["Service", "one-bootstrap"]["spec"]["selector"] == {"app.kubernetes.io/name": "one"}


@pytest.mark.tools
def test_the_nodes_take_the_usual_values_of_a_pod() -> None:
    volume = {"name": "key", "secret": {"secretName": "a"}}
    mount = {"name": "key", "mountPath": "/a"}
    found = objects(
        EVERYTHING
        | {
            "serviceAccount": {"create": True, "annotations": {"role": "logs"}},
            "commonLabels": {"team": "7"},
            "podLabels": {"tier": "data"},
            "podAnnotations": {"mesh": "false"},
            "volumes": [volume],
            "volumeMounts": [mount],
            "priorityClassName": "high",
        }
    )
    assert {each["metadata"]["labels"]["team"] for each in found.values()} == {"7"}
    pod = found["StatefulSet", "kraft"]["spec"]["template"]
    assert {"team": "7", "tier": "data"}.items() < pod["metadata"]["labels"].items()
    assert pod["metadata"]["annotations"] == {"mesh": "false"}
    account = found["ServiceAccount", pod["spec"]["serviceAccountName"]]
    assert account["metadata"]["annotations"] == {"role": "logs"}
    assert (pod["spec"]["volumes"][-1], pod["spec"]["containers"][0]["volumeMounts"][-1]) == (volume, mount)
    hook = found["Job", "kraft-before-change"]["spec"]["template"]
    assert pod["spec"]["priorityClassName"] == hook["spec"]["priorityClassName"] == "high"
    assert hook["metadata"]["labels"] == {"app.kubernetes.io/instance": "kraft", "team": "7"}
    assert "serviceAccountName" not in hook["spec"], "this hook runs before an upgrade makes the account"


@pytest.mark.tools
def test_the_largest_long_of_a_file_is_not_rounded(tmp_path: Path) -> None:
    largest = 2**63 - 1
    topics = {"orders": {"configs": {"flush.ms": largest}}}
    file = tmp_path / "values.yaml"
    file.write_text(yaml.dump({"settings": {"log.flush.interval.ms": largest}, "apply": {"topics": topics}}))
    assert render(f"--values={file}").count(str(largest)) == 2


@pytest.mark.tools
def test_the_platform_can_assign_the_user() -> None:
    ids = ("runAsUser", "runAsGroup", "fsGroup")
    assert "10001" not in render("--no-hooks", *(f"--set=podSecurityContext.{each}=null" for each in ids))


@pytest.mark.tools
@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("secured=true", "secured"),
        ("replicas=0", "replicas"),
        ("fullnameOverride=Kafka", "Kafka cannot be the host name"),
        ("useReleaseName=true,nameOverride=kafka", "contradicts"),
        (r"podLabels.app\.kubernetes\.io/name=shop", "finds its pods by the label"),
        ("serviceAccount.annotations.role=logs", "Set serviceAccount.create"),
        ("volumes[0].name=data", "its own volume named data"),
        ("external.enabled=true", "without logins"),
        ("secure=true,external.enabled=true,external.port=30090", "its own address"),
        ("secure=true,external.enabled=true,external.type=LoadBalancer", "Set external.host"),
        ("secure=true,external.enabled=true,replicas=11", "room for ten pods"),
        ("apply.users.shop.password_env=SHOP", "Set applySecretName"),
        ("apply.acls[0].principal=shop", "Set secure=true"),
        ("identity.hasToken=true", "Set identity.secretName"),
        ("identity.copiedFrom=shop", "copiedFrom"),
        ("identity.copiedFrom=a.b,identity.movedFrom=a.b", "contradicts"),
    ],
)
def test_wrong_values_are_refused(values: str, expected: str) -> None:
    with pytest.raises(ValueError, match=expected):
        render(f"--set={values}")
