"""Reports a node's addresses to its supervisor, as one line on a descriptor.

The node writes `KRAFT READY {json}` once, when it can serve. The supervisor passes a pipe's write end with
`--ready-fd`. If the pipe closes without the line, the node failed and its log says why.
"""

import json
import os

import msgspec

from kraft.system.children import inherited_pipe
from kraft.system.terminals import is_broken_pipe

_PREFIX = "KRAFT READY "


class NodeAddresses(msgspec.Struct, frozen=True):
    """A node's actual addresses, with port 0 resolved.

    `kafka` is (host, port) for clients, or None without the broker role. `node` is (host, port) for
    node-to-node HTTP.
    """

    node_id: int
    node: tuple[str, int]
    kafka: tuple[str, int] | None = None


def ready_line(addresses: NodeAddresses) -> str:
    """The line that announces `addresses`, with its newline."""
    fields = {"node_id": addresses.node_id, "node": list(addresses.node)}
    if addresses.kafka is not None:
        fields["kafka"] = list(addresses.kafka)
    return f"{_PREFIX}{json.dumps(fields)}\n"


def parse_ready_line(line: str) -> NodeAddresses:
    """The addresses that `line` announces; ValueError if it is not such a line."""
    if not line.startswith(_PREFIX):
        raise ValueError(f"not a readiness line: {line[:80]!r}")
    try:
        fields = json.loads(line[len(_PREFIX) :])
        kafka = fields.get("kafka")
        return NodeAddresses(
            node_id=int(fields["node_id"]),
            node=(str(fields["node"][0]), int(fields["node"][1])),
            kafka=None if kafka is None else (str(kafka[0]), int(kafka[1])),
        )
    except (json.JSONDecodeError, LookupError, TypeError, AttributeError) as error:
        raise ValueError(f"not a readiness line: {line[:80]!r}") from error


def announce_ready(ready_fd: int, addresses: NodeAddresses) -> None:
    """Write the line to the pipe of `--ready-fd`, and close the pipe. An exited supervisor is no error."""
    descriptor = inherited_pipe(ready_fd)
    try:
        os.write(descriptor, ready_line(addresses).encode())
    except OSError as error:
        if not is_broken_pipe(error):
            raise
    finally:
        os.close(descriptor)
