"""The fork server of a test cluster; see `kraft.launch.fork_server`."""

from kraft.launch.fork_server import fork_nodes
from kraft.testing.network.callers import name_as_node


def _name_node(arguments: list[str]) -> None:
    if "--node-id" in arguments:  # a joining node has no id yet
        name_as_node(arguments[arguments.index("--node-id") + 1])


if __name__ == "__main__":
    fork_nodes(_name_node)
