"""A fake of Kubernetes' API server, in which the chart looks up the objects of the namespace `shop`."""

import contextlib
import json
import threading
from collections.abc import Iterable, Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

KINDS = {
    "v1": ["Secret", "Service", "ServiceAccount", "PersistentVolumeClaim"],
    "apps/v1": ["StatefulSet"],
    "batch/v1": ["Job"],
    "policy/v1": ["PodDisruptionBudget"],
}


def discovery() -> dict[str, Any]:
    """The answers from which Helm learns the kinds, by path."""
    groups = [
        {"name": each.removesuffix("/v1"), "versions": [{"groupVersion": each, "version": "v1"}]}
        for each in KINDS
        if "/" in each
    ]
    answers = {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": groups},
    }
    for version, kinds in KINDS.items():
        resources = [{"name": f"{each.lower()}s", "kind": each, "namespaced": True} for each in kinds]
        answers[f"/apis/{version}" if "/" in version else "/api/v1"] = {
            "groupVersion": version,
            "resources": resources,
        }
    return answers


@contextlib.contextmanager
def api_server(answers: dict[str, Any]) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = answers.get(self.path.partition("?")[0])
            self.send_response(HTTPStatus.OK if answer else HTTPStatus.NOT_FOUND)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode() if answer else b"")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def claim(name: str, spec: dict[str, Any], labels: dict[str, str] | None = None) -> dict[str, Any]:
    metadata = {"name": name, "labels": labels or {}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}


@contextlib.contextmanager
def namespace_with(existing: Iterable[dict[str, Any]], folder: Path) -> Iterator[list[str]]:
    """Yields the flags with which `helm template` sees the objects."""
    answers = discovery()
    for each in existing:
        version = each["apiVersion"]
        kind = each["kind"]
        path = f"/{'apis' if '/' in version else 'api'}/{version}/namespaces/shop/{kind.lower()}s"
        answers[f"{path}/{each['metadata']['name']}"] = each
        listed = answers.setdefault(path, {"apiVersion": version, "kind": f"{kind}List", "items": []})
        listed["items"].append(each)
    with api_server(answers) as url:
        config = {
            "current-context": "fake",
            "contexts": [{"name": "fake", "context": {"cluster": "fake", "namespace": "shop"}}],
            "clusters": [{"name": "fake", "cluster": {"server": url}}],
        }
        (folder / "config").write_text(json.dumps(config))
        access = [f"--kubeconfig={folder}/config", f"--kube-apiserver={url}", "--namespace=shop"]
        yield [*access, "--dry-run=server", "--disable-openapi-validation", "--take-ownership"]
