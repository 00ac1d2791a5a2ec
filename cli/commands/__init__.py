"""The nouns of the command line. A noun's module is imported when the noun is used."""

from typing import Final, NamedTuple


class NounEntry(NamedTuple):
    """The module that defines `noun`, and the noun's line in `kraft --help`."""

    module: str
    summary: str


SECTIONS: Final[dict[str, dict[str, NounEntry]]] = {
    "Topics and records": {
        "topics": NounEntry(
            "cli.commands.topics.topics", "Manage topics: list, describe, create, alter, delete, truncate."
        ),
        "produce": NounEntry(
            "cli.commands.records.produce", "Write records from arguments, stdin or a file."
        ),
        "consume": NounEntry(
            "cli.commands.records.consume", "Read messages: search, decode, tail and export records."
        ),
        "replay": NounEntry("cli.commands.records.replay", "Send records again, such as dead letters."),
        "copy": NounEntry("cli.commands.records.copy", "Copy topics or a cluster, with group offsets."),
        "mirrors": NounEntry(
            "cli.commands.mirrors.mirrors", "Replicate another cluster, to migrate or for disaster recovery."
        ),
        "schemas": NounEntry("cli.commands.schemas", "List, register and delete a registry's schemas."),
        "sql": NounEntry("cli.commands.iceberg.sql", "Query topics with SQL."),
        "iceberg": NounEntry(
            "cli.commands.iceberg.iceberg", "Show, flush and drop the topics' Iceberg tables."
        ),
        "bench": NounEntry("cli.commands.records.bench", "Measure throughput and latency."),
    },
    "Clients and access": {
        "groups": NounEntry(
            "cli.commands.clients.groups", "Show the lag and members of consumer groups; reset offsets."
        ),
        "queues": NounEntry(
            "cli.commands.clients.queues", "Show the depth and workers of task queues; retry failed tasks."
        ),
        "transactions": NounEntry(
            "cli.commands.clients.transactions", "Find and abort open or hanging transactions."
        ),
        "quotas": NounEntry("cli.commands.access.quotas", "Limit the rates of users and clients."),
        "users": NounEntry("cli.commands.access.users", "Create and delete SCRAM users; set passwords."),
        "acls": NounEntry("cli.commands.access.acls", "List, grant and revoke permissions."),
        "certificates": NounEntry(
            "cli.commands.access.certificates",
            "Create, list and renew the certificates of nodes and clients.",
        ),
    },
    "Cluster": {
        "cluster": NounEntry("cli.commands.cluster.cluster", "Show the nodes and the health of the cluster."),
        "doctor": NounEntry(
            "cli.commands.cluster.doctor", "Find problems and risks, each with its next step."
        ),
        "brokers": NounEntry("cli.commands.cluster.brokers", "List, describe, drain and unregister brokers."),
        "autopilot": NounEntry(
            "cli.commands.cluster.autopilot", "Show, pause and resume automatic replication and balancing."
        ),
        "backups": NounEntry(
            "cli.commands.backups.backups", "Create, list and verify restore points; restore a topic."
        ),
        "configs": NounEntry("cli.commands.cluster.configs", "Get, set and compare configs; check files."),
        "reassign": NounEntry(
            "cli.commands.cluster.reassign", "Move replicas: balance, drain, change the replication factor."
        ),
        "elect": NounEntry("cli.commands.cluster.elect", "Elect preferred or unclean leaders."),
        "log-dirs": NounEntry(
            "cli.commands.cluster.log_dirs", "Show the size and free space of disks; cordon or empty one."
        ),
        "quorum": NounEntry(
            "cli.commands.cluster.quorum", "Show the controllers and their lag; add and remove voters."
        ),
        "features": NounEntry("cli.commands.cluster.features", "List and change feature levels."),
        "join-token": NounEntry(
            "cli.commands.cluster.join_token", "Create or rotate the token with which nodes join."
        ),
    },
    "A cluster as code": {
        "export": NounEntry("cli.commands.as_code.export", "Print topics, users, ACLs and quotas as YAML."),
        "diff": NounEntry("cli.commands.as_code.diff", "Compare the cluster with its YAML, also in CI."),
        "apply": NounEntry("cli.commands.as_code.apply", "Make the cluster match its YAML."),
    },
    "Views and contexts": {
        "top": NounEntry("cli.top.command", "Watch and operate a cluster in the terminal."),
        "console": NounEntry("cli.commands.console", "Serve the console for a browser, and its JSON API."),
        "context": NounEntry(
            "cli.commands.context", "Name clusters, store their credentials, and protect them."
        ),
    },
}
NOUNS: Final = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
