"""Kubernetes with three workers, in the rig. It uses CPU while idle, so it runs only during a module."""

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator

import pytest

from tests.containers.engines import CHECKOUT, Engine
from tests.containers.kubernetes.namespaces import OLD_COMMIT, OLD_IMAGE, TIMEOUT, Namespace

WORKERS = ("1", "2", "3")


def build_old_image(rig: Engine) -> None:
    if rig.run("podman", "image", "exists", OLD_IMAGE, check=False).returncode:
        source = rig.new_folder()
        archive = subprocess.check_output(["git", "archive", OLD_COMMIT], cwd=CHECKOUT)
        subprocess.run(["tar", "-x", "--no-same-owner", "-C", source], input=archive, check=True)
        # The rig has no network, and only today's base image and wheels.
        shutil.copy(CHECKOUT / "requirements.lock", source)
        base = re.search(r"^ARG (BASE=.*)", (CHECKOUT / "deploy/Containerfile").read_text(), re.MULTILINE)[1]
        rig.build(OLD_IMAGE, source, "--build-arg=COMPILED=0", f"--build-arg={base}")


@pytest.fixture(scope="module")
def kubernetes(rig: Engine) -> Iterator[Engine]:
    build_old_image(rig)
    rig.run("control.sh", "stop")
    try:
        rig.run("control.sh", "start")
        images = ("localhost/pause", rig.image, OLD_IMAGE)
        rig.run("podman", "save", "--multi-image-archive", "--output=/srv/kube/images.tar", *images)
        for worker in WORKERS:
            rig.run("worker.sh", worker)
        for worker in WORKERS:
            for condition in ("create", "condition=Ready"):
                rig.run("kubectl", "wait", f"--for={condition}", f"node/w{worker}", TIMEOUT)
        yield rig
    finally:
        rig.run("control.sh", "stop")


@pytest.fixture
def new_namespace(kubernetes: Engine) -> Iterator[Callable[[str], Namespace]]:
    """Makes namespaces that enforce the `restricted` pod standard. The report of a failure has their logs."""
    made: list[Namespace] = []

    def make(name: str) -> Namespace:
        made.append(namespace := Namespace(kubernetes, name))
        namespace.kubectl("create", "namespace", name)
        namespace.kubectl("label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")
        namespace.kubectl("wait", "--for=create", "serviceaccount/default", TIMEOUT)
        return namespace

    yield make
    for each in made:
        print(each.kubectl("get", "pods", "--output=wide"))
        for pod in each.kubectl("get", "pods", "--output=name").split():
            print(pod, each.kubectl("logs", "--tail=25", pod, check=False))
        each.kubectl("delete", "namespace", each.name, TIMEOUT)
