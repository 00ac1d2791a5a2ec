"""The box's only name server, which stands in for CoreDNS. It answers for Services and their pods.

Each answer, also "no such name", is kept for LAG seconds, so a restarted pod's name leads to its old address.
"""

import functools
import json
import socket
import ssl
import struct
import time
import urllib.request
from collections import defaultdict

LAG = 3
DOMAIN = ".svc.cluster.local"
HEADER_BYTES = 12
TYPE_A = b"\0\1"


def items(path: str) -> list[dict]:
    request = urllib.request.Request(
        f"https://10.77.0.1:6443/{path}", headers={"Authorization": "Bearer rig"}
    )
    context = ssl.create_default_context(cafile="/srv/kube/cert")
    return json.load(urllib.request.urlopen(request, timeout=3, context=context))["items"]


@functools.lru_cache(1)
def names(_period: int) -> dict[str, list[str]]:
    """The addresses of each name, which are looked up once in a period."""
    found = defaultdict(list)
    for each in items("apis/discovery.k8s.io/v1/endpointslices"):
        metadata = each["metadata"]
        service = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}{DOMAIN}"
        for pod in each["endpoints"] or []:
            if pod["conditions"].get("ready"):
                found[service] += pod["addresses"]
                found[f"{pod.get('hostname')}.{service}"] += pod["addresses"]
    for each in items("api/v1/services"):
        if each["spec"]["clusterIP"] != "None":
            found["{name}.{namespace}".format(**each["metadata"]) + DOMAIN] = [each["spec"]["clusterIP"]]
    return found


def answer(query: bytes) -> bytes:
    at = HEADER_BYTES
    labels = []
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode().lower())
        at += 1 + length
    name = ".".join(labels)
    addresses = names(int(time.time() / LAG)).get(name, []) if name.endswith(DOMAIN) else []
    records = addresses if query[at + 1 : at + 3] == TYPE_A else []
    header = query[:2] + struct.pack(">5H", 0x8580 if addresses else 0x8583, 1, len(records), 0, 0)
    record_head = struct.pack(">HHHIH", 0xC00C, 1, 1, LAG, 4)
    return (
        header + query[HEADER_BYTES : at + 5] + b"".join(record_head + socket.inet_aton(a) for a in records)
    )


def main() -> None:
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("10.77.0.1", 53))
    while True:
        try:
            query, peer = server.recvfrom(1500)
            server.sendto(answer(query), peer)
        except (OSError, ValueError, IndexError) as error:
            print(error, flush=True)


if __name__ == "__main__":
    main()
