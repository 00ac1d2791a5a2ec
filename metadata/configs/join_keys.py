"""The keys with which a deployment declares its identity. They apply to nodes with `--init` or `--join`."""

from typing import Final

from metadata.configs.node_keys import node_setting
from metadata.configs.types import ConfigType

JOIN_SECRET: Final = "join.secret"
JOIN_NODES: Final = "join.nodes"
ADMIN_PASSWORD: Final = "secure.admin.password"
AUTHORITY_FILES: Final = "secure.authority.files"
MOVED_FROM: Final = "node.moved.from"
COPIED_FROM: Final = "node.copied.from"

JOINING: Final = (
    node_setting(
        JOIN_SECRET,
        ConfigType.PASSWORD,
        None,
        "Ours. With `join.nodes`, replaces the join token: at least 16 random characters, the same on all "
        "nodes. The default of `cluster.id` is derived from this secret.",
    ),
    node_setting(
        JOIN_NODES,
        ConfigType.LIST,
        (),
        "Ours. `host[:port]` of the cluster's first nodes, of which the first creates the cluster. If a "
        "join token is also given, a new node uses the token only if the token names one of these hosts.",
    ),
    node_setting(
        ADMIN_PASSWORD,
        ConfigType.PASSWORD,
        None,
        "Ours. The first password of `admin` in a new `--secure` cluster. The default is random.",
    ),
    node_setting(
        AUTHORITY_FILES,
        ConfigType.LIST,
        (),
        "Ours. PEM files with the key, the certificate and the chain of the certificate authority of a new "
        "`--secure` cluster. By default, the first node creates an authority.",
    ),
    node_setting(
        MOVED_FROM,
        ConfigType.STRING,
        None,
        "Ours. The former host name of a node that has a new `--host`, and stays in its cluster.",
    ),
    node_setting(
        COPIED_FROM,
        ConfigType.STRING,
        None,
        "Ours. The host name of the node whose data was copied. The copies of a cluster's nodes form a "
        "separate cluster, which cannot connect to the original.",
    ),
)
