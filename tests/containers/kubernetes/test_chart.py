"""The chart and the manifest under a real Kubernetes, while librdkafka writes numbered records."""

import base64
import json
import re
import subprocess
from collections.abc import Callable

import pytest

from kraft.version import __version__
from tests.containers.engines import CHECKOUT
from tests.containers.kubernetes.namespaces import OLD_IMAGE, OLD_MANIFEST_COMMIT, TIMEOUT, TOPIC, Namespace
from tests.deploy.chart import released_chart
from tests.waiting import eventually

pytestmark = [pytest.mark.containers, pytest.mark.linux]

NewNamespace = Callable[[str], Namespace]
SMALL = {
    "onePodPerMachine": False,
    "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
    "settings": {
        "broker.session.timeout.ms": 9000,
        "controller.quorum.election.timeout.ms": 3000,
        "controller.quorum.fetch.timeout.ms": 2500,
    },
}
"""For a machine whose few cores serve Kubernetes and all pods."""
WITH_TOKEN = {"identity": {"secretName": "kraft-join-token", "hasToken": True}}
POD_VALUES = {
    "serviceAccount": {"create": True},
    "commonLabels": {"team": "shop"},
    "podAnnotations": {"owner": "shop"},
    "volumes": [{"name": "own", "secret": {"secretName": "own"}}],
    "volumeMounts": [{"name": "own", "mountPath": "/own"}],
}
POD_MONITORS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: podmonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: PodMonitor, plural: podmonitors}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
"""Lets Kubernetes store a PodMonitor. The Prometheus operator does not run here."""


def apply(namespace: Namespace, manifest: str, image: str) -> None:
    namespace.kubectl("apply", "-f", "-", stdin=manifest.replace("localhost/kraft-node", image))


def has_pods(namespace: Namespace, count: int) -> bool:
    """Whether exactly the brokers of `count` pods are registered, and up."""
    states = {host: each["state"] for host, each in namespace.brokers().items()}
    return states == {namespace.host(index): "up" for index in range(count)}


def secret(namespace: Namespace, name: str, key: str) -> str:
    return base64.b64decode(
        json.loads(namespace.kubectl("get", "secret", name, "-ojson"))["data"][key]
    ).decode()


def test_a_cluster_of_an_old_manifest_upgrades_scales_and_is_reinstalled(new_namespace: NewNamespace) -> None:
    shop = new_namespace("shop")
    hosts = [shop.host(index) for index in range(3)]
    token = shop.rig.run("podman", "run", "--rm", OLD_IMAGE, "join-token", "create", *hosts).stdout
    shop.kubectl("create", "secret", "generic", "kraft-join-token", f"--from-literal=join-token={token}")
    show = ["git", "show", f"{OLD_MANIFEST_COMMIT}:deploy/kubernetes.yaml"]
    apply(shop, subprocess.check_output(show, cwd=CHECKOUT, text=True), OLD_IMAGE)
    shop.until_ready()
    counts = ("--partitions=6", "--replication-factor=3", "--config=min.insync.replicas=2")
    shop.kraft("topics", "create", TOPIC, *counts)
    with shop.counted_load() as load:
        apply(shop, (CHECKOUT / "deploy/kubernetes.yaml").read_text(), OLD_IMAGE)
        shop.until_ready()
        load.goes_on("the generated manifest")

        shop.deploy(WITH_TOKEN | {"image": OLD_IMAGE}, "--take-ownership", "--server-side=false")
        shop.until_ready()
        assert {each["version"] for each in shop.brokers().values()} == {"0.20.0"}
        load.goes_on("the chart's installation")

        values = WITH_TOKEN | SMALL
        shop.deploy(values)
        shop.until_ready()
        assert {each["version"] for each in shop.brokers().values()} == {__version__}
        load.goes_on("the upgrade")

        shop.deploy(values | {"replicas": 4})
        eventually(lambda: shop.brokers()[shop.host(3)]["in_sync"])
        load.goes_on("scaling up")

        shop.helm("rollback", "kraft")
        assert has_pods(shop, 3)
        load.goes_on("scaling down by a rollback")

        refused = shop.deploy(values | {"replicas": 2}, check=False)
        assert refused.returncode
        assert "cannot scale down to 2" in shop.kubectl("logs", "job/kraft-before-change")
        assert has_pods(shop, 3)
        assert [each["drain"] for each in shop.brokers().values()] == [None] * 3
        load.goes_on("a refused scaling")

        shop.uninstall()
        shop.kubectl("delete", "secret", "kraft-join-token")
        assert "leaves the claim data-kraft-3 without a pod" in shop.deploy(SMALL, check=False).stderr
        shop.deploy(SMALL | {"replicas": 4})
        remedy = shop.until_logged("kraft-0", "To keep the data")
        shop.uninstall()
        values = SMALL | {"identity": {"clusterId": re.search(r"set cluster\.id=(\S+)", remedy)[1]}}
        shop.deploy(values | {"replicas": 4})
        pods = [f"pod/kraft-{index}" for index in range(3)]
        for condition in ("create", "condition=Ready"):
            for pod in pods:
                shop.kubectl("wait", f"--for={condition}", pod, TIMEOUT)
        load.goes_on("a reinstallation with another Secret")

        shop.until_logged("kraft-3", "delete the pod's volume claim")
        shop.kubectl("delete", "pvc", "data-kraft-3", "--wait=false")
        shop.kubectl("delete", "pod", "kraft-3")
        shop.until_ready()
        eventually(lambda: shop.brokers()[shop.host(3)]["in_sync"])
        load.goes_on("replacing a forgotten claim")

        shop.deploy(values)
        assert has_pods(shop, 3)
        load.goes_on("scaling down")


def test_a_secure_pod_serves_outside_grows_and_is_reinstalled(new_namespace: NewNamespace) -> None:
    safe = new_namespace("safe")
    safe.kubectl("apply", "-f", "-", stdin=POD_MONITORS)
    safe.kubectl("create", "secret", "generic", "users", "--from-literal=SHOP=of-shop")
    safe.kubectl(
        "create", "secret", "generic", "keys", f"--from-literal=KRAFT_OBJECT_STORAGE_SECRETS_KEY={'k' * 32}"
    )
    workers = ["10.77.0.11", "10.77.0.12", "10.77.0.13"]
    values = SMALL | {
        "replicas": 1,
        "secure": True,
        "external": {"enabled": True},
        "certificateHosts": workers,
        "registry": {"enabled": True},
        "metrics": {"podMonitor": True},
        "settingsSecretName": "keys",
        "applySecretName": "users",
        "apply": {
            "topics": {TOPIC: {"partitions": 6, "configs": {"retention.ms": 604800000}}},
            "users": {"shop": {"mechanisms": ["SCRAM-SHA-512"], "password_env": "SHOP"}},
            "acls": [
                {"principal": "shop", "topic": TOPIC, "group": "*", "operations": ["producer", "consumer"]}
            ],
            "schemas": {"notes-value": {"schema": '"string"'}},
        },
    }
    safe.deploy(values | {"bucket": {"url": "file:///tmp/$(POD_NAMESPACE)"}})
    eventually(lambda: safe.kubectl("exec", "kraft-0", "--", "ls", "/tmp/safe", check=False))
    authority = safe.rig.new_folder() / "ca.crt"
    authority.write_text(secret(safe, "kraft-identity", "ca.crt"))

    def get(user: str, port: int, path: str) -> str:
        address = safe.kubectl("get", "pod", "kraft-0", "--output=jsonpath={.status.podIP}")
        login = f"{user}:{secret(safe, 'kraft-identity', f'{user}-password')}"
        flags = ("--cacert", authority, "--user", login, "--resolve", f"kraft-bootstrap:{port}:{address}")
        return safe.rig.run("curl", "-fsS", *flags, f"https://kraft-bootstrap:{port}{path}").stdout

    assert json.loads(get("admin", 8081, "/subjects")) == ["notes-value"]
    assert "kraft_broker_serving" in get("metrics", 9093, "/metrics")
    outside = {
        "bootstrap.servers": ",".join(f"{each}:30090" for each in workers),
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "shop",
        "sasl.password": "of-shop",
        "ssl.ca.location": str(authority),
    }
    with safe.counted_load(outside) as load:
        safe.deploy(values | {"replicas": 3})
        safe.until_ready()
        load.goes_on("growing from one pod")
        safe.uninstall()
        safe.deploy(values | {"replicas": 3})
        safe.until_ready()
        load.goes_on("a reinstallation")


def test_restored_volumes_stay_out_of_the_original_cluster(new_namespace: NewNamespace) -> None:
    live = new_namespace("live")
    drill = new_namespace("drill")
    for each in (live, drill):
        each.kubectl("create", "secret", "generic", "own", "--from-literal=join-secret=0123456789abcdef")
    values = SMALL | {"identity": {"secretName": "own"}}
    topics = {"apply": {"topics": {TOPIC: {"partitions": 3, "replication_factor": 3}}}}
    live.deploy(values | topics, chart=released_chart(live.rig.new_folder()))
    with live.counted_load() as load:
        live.deploy(values | POD_VALUES)
        live.until_ready()
        load.goes_on("the upgrade of the chart")
    live.kubectl("exec", "kraft-0", "--", "test", "-s", "/own/join-secret")
    written = live.numbers()
    live.kubectl("scale", "statefulset/kraft", "--replicas=0")
    live.until_gone()
    for index in range(3):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "20Gi"}}}
        claim = {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": f"data-kraft-{index}"},
        }
        drill.kubectl("create", "-f", "-", stdin=json.dumps(claim | {"spec": spec}))
        drill.rig.run("cp", "-a", f"{live.volume(index)}/.", drill.volume(index))
    live.kubectl("scale", "statefulset/kraft", "--replicas=2")

    drill.deploy(values)
    drill.until_logged("kraft-2", f"node.copied.from={live.host(2)}")
    drill.uninstall()
    drill.deploy(SMALL | {"identity": {"secretName": "own", "copiedFrom": "kraft.live"}})
    drill.until_ready()
    eventually(
        lambda: live.logged("broker.absent"), lambda lines: any(live.host(2) in each for each in lines)
    )
    live.kubectl("scale", "statefulset/kraft", "--replicas=3")
    live.until_ready()
    for each in (live, drill):
        assert has_pods(each, 3)
        assert each.numbers() == written

    # The guide's recovery from the loss of two volumes.
    live.kubectl("scale", "statefulset/kraft", "--replicas=0")
    live.until_gone()
    apply(live, (CHECKOUT / "deploy/kubernetes-recover.yaml").read_text(), live.rig.image)
    live.kubectl("wait", "--for=condition=Ready", "pod/kraft-recover", TIMEOUT)
    live.kubectl(
        "exec", "kraft-recover", "--", "kraft-node", "recover", "--log-dirs=/var/lib/kraft/data", "--execute"
    )
    live.kubectl("delete", "pod", "kraft-recover")
    live.kubectl("delete", "pvc", "data-kraft-0", "data-kraft-1")
    live.kubectl("scale", "statefulset/kraft", "--replicas=3")

    def accept_loss() -> str:
        """Elect leaders where partitions wait for a lost volume. Returns the pods' readiness."""
        in_survivor = "exec", "kraft-2", "--", "kraft"
        if "disk-missing" in live.kubectl(*in_survivor, "doctor", "--output=json", check=False):
            live.kubectl(*in_survivor, "elect", "--unclean", "--execute", "--yes", check=False)
        return live.kubectl("get", "statefulset/kraft", "-ojsonpath={.status.readyReplicas}")

    eventually(accept_loss, lambda ready: ready.strip() == "3")
    live.until_ready()
    assert live.numbers() == written
