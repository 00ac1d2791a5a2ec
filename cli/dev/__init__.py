"""`kraft-node dev`: runs a cluster on this machine, one process per node, until Ctrl-C or for one command.

`program` checks the command. `planning` turns the options into a cluster, and refuses mistakes before a node
starts; `compose` does the same for a Compose file. `running` starts the cluster, has `resources` apply the
user's files, and runs the command with the variables of `environment`.
"""

from cli.dev.options import DevOptions
from cli.dev.running import run_dev

__all__ = ["DevOptions", "run_dev"]
