"""The documentation page of the configuration keys, rendered from their table."""

from collections.abc import Iterable, Iterator
from typing import Final

from metadata.configs.foreign_keys import foreign_keys
from metadata.configs.keys import (
    BROKER_KEYS,
    GROUP_KEYS,
    NODE_KEY_GROUPS,
    TOPIC_KEY_GROUPS,
    ConfigKey,
    KeyScope,
    UpdateMode,
    format_value,
)
from metadata.configs.types import NO_EFFECT, Unsupported

_INTRODUCTION: Final = """\
# Configuration

<!-- Written by `python -m metadata.configs.docs`; do not edit. -->

This page lists the settings of [topics](#topics), [groups](#groups) and [nodes](#nodes), and the status of
[each of Kafka's broker settings](#kafkas-broker-settings). To check a configuration file and run a node with
it:

```sh
kraft-node configs check server.properties    # all mistakes with their lines; exit status 2 if any
kraft-node configs show server.properties     # each effective value and its origin
kraft-node configs check --topic orders.properties
kraft-node run --config server.properties
```

Settings have the same names, types, defaults and meanings as in Kafka. Exceptions are marked "not in Kafka",
or give Kafka's default. Each description ends with the setting's type, its valid values, and where you can
set it. `short`, `int` and `long` are whole numbers, and `[100,...]` means at least 100.

## Sources

A source overrides the sources above it in this table.

| Source | Example | An unknown setting is |
| --- | --- | --- |
| file | `node.id=1` | an error, or a warning if it looks like a plugin's setting, or after a takeover |
| variables of the `apache/kafka` image | `KAFKA_NODE_ID=1`, `CLUSTER_ID=…` | a warning |
| variables of Bitnami's image | `KAFKA_CFG_NODE_ID=1`, `KAFKA_KRAFT_CLUSTER_ID=…` | a warning |
| kraft-node's variables | `KRAFT_NODE_ID=1` | a warning |
| flags | `--set node.id=1`, `--node-id 1` | an error |

In a variable's name, `_` stands for a dot, `__` for an underscore and `___` for a dash.
Clients use `KAFKA_…` variables too. A node reads them only if `KAFKA_NODE_ID`, `KAFKA_BROKER_ID`,
`KAFKA_PROCESS_ROLES` or a `KAFKA_CFG_…` is among them, and otherwise warns of each. The [container
image](containers.md#replace-kafkas-image) reads more, such as Bitnami's `KAFKA_CLIENT_USERS`.

As in the image, `KAFKA_SSL_KEYSTORE_FILENAME` and `KAFKA_SSL_TRUSTSTORE_FILENAME` name stores in
`/etc/kafka/secrets`. `KAFKA_SSL_KEYSTORE_CREDENTIALS`, `KAFKA_SSL_KEY_CREDENTIALS` and
`KAFKA_SSL_TRUSTSTORE_CREDENTIALS` name files there that hold the passwords. Absolute paths work too. These
variables count only if `KAFKA_ADVERTISED_LISTENERS` contains `SSL://`.

Properties files follow Java's syntax, in UTF-8, Latin-1, or UTF-16 with a byte order mark. If a setting
appears twice, the last value is used, and the node logs a warning. A file named `*.toml` is read as TOML,
where a table's name is a prefix of the names in it:

```toml
node.id = 1
process.roles = ["broker", "controller"]
listeners = ["PLAINTEXT://localhost:9092"]
"max.connections" = 1000  # quote a name that is also the prefix of another name
"max.connections.per.ip" = 100

[log]
dirs = ["/var/lib/kraft/a", "/var/lib/kraft/b"]
retention.hours = 24
```

## The cluster secret

Nodes authenticate each other with `cluster.secret`. If you do not set it, the first matching case applies:

1. **All controllers are named by loopback addresses**, as in Kafka's example files. The nodes of one user
   share a generated secret in `~/.local/state/kraft-node/cluster.secret` (or under `XDG_STATE_HOME`).
   Set `cluster.id` to tell several such clusters apart.
2. **The node is a broker and the only controller.** It uses a random secret, so no other node can join.
3. **A `KAFKA_…` variable names the controllers**, as in the image's compose files. Nodes are not
   authenticated, as in Kafka, and warn of it at each start. Set `KAFKA_CLUSTER_SECRET` to change that.
4. Otherwise the node refuses to start.

Case 3 does not apply to a node with TLS, SASL or an authorizer. The container image tries case 3 first, and
secured nodes there [use the file's certificates or logins](containers.md#how-nodes-authenticate-each-other).
[Security](security.md) shows how to secure a cluster, and how to fill values from other files with
`config.providers`.

## Listeners

- An empty host or `[::]` serves IPv4 and IPv6, and `0.0.0.0` serves IPv4. These listeners advertise the
  machine's canonical name by default, or its plain name if DNS takes more than a second.
- A node logs `listener.unreachable` at start if an advertised address is not an address of its listener.
  The warning is harmless if a port mapping or proxy forwards the address.
- `listener.name.<name>.max.connections` and `listener.name.<name>.max.connection.creation.rate` limit one
  listener. Write the name in lower case.
- Nodes talk over `node.listener`, so brokers have one more port than in Kafka. A broker takes a free port
  instead of 9093 if a client listener or a controller on a loopback address uses 9093.
- Unless it is set, `node.listener` binds only loopback and the hosts of the client listeners. It binds all
  interfaces if other nodes may need that: if they reach the node at another host, or if only the machine's
  name is known. For a remote Prometheus beside loopback listeners, set `node.listener=:9093`.
- On `node.listener`, the registry, the HTTP API and the Iceberg catalog answer only at loopback and at the
  addresses in `listeners`. `schema.registry.listener` and `http.api.listener` serve them elsewhere.
  `/health`, `/ready`, `/status` and `/metrics` answer at every address of the port.
- A configuration counts as written for Kafka if it has no secret, or has it from a `KAFKA_…` variable. Such
  a broker also takes a free port if all controllers are on loopback addresses. It binds the host of the
  inter-broker listener, and advertises that listener's host instead of the machine's name, as does any broker
  with TLS between nodes.

## Dynamic configuration

You can change these settings without a restart:

| `kafka-configs --entity-type` | Changes |
| --- | --- |
| `topics` | every topic setting; a topic without its own value uses the node's setting |
| `groups` | every group setting, even before the group exists |
| `brokers` | settings not marked "at start". Unknown settings are stored, and shown without their values |
| `broker-loggers` | log levels of one broker, until it restarts |
| `client-metrics` | subscriptions to [the metrics of clients](admin/monitoring.md) |

`listeners` and `listener.security.protocol.map` of one broker add and remove up to 16 listeners. As in Kafka,
the advertised listeners are fixed at start: the file's listeners must stay, and Metadata responses on an
added listener do not list this broker. Unlike in Kafka, DescribeCluster there lists the brokers with their
addresses on this broker's first advertised listener, so `kraft cluster` works.
A port in use fails the request. If the port is in use at a later
start, the broker logs `listener.failed`, serves its other listeners and retries.

`max.connections`, `max.connection.creation.rate` and, without overrides, `max.connections.per.ip` cannot be
changed to 0: no client could connect to undo the change. The same holds for the limits of one listener.
An override of 0 blocks its address, and a negative override is refused.
"""

_KAFKAS_KEYS: Final = """
## Kafka's broker settings

This table lists all broker settings of Kafka 4.4, and common settings of Kafka 3. At startup, a node logs the
settings in its configuration that have no effect.
"""

_COLUMNS: Final = ("Setting", "Default", "Meaning")
_ROLES: Final = {KeyScope.NODE: "both roles", KeyScope.BROKER: "brokers", KeyScope.CONTROLLER: "controllers"}
_UPDATES: Final = {
    UpdateMode.READ_ONLY: "at start",
    UpdateMode.PER_BROKER: "per broker",
    UpdateMode.CLUSTER_WIDE: "cluster-wide",
    UpdateMode.PER_TOPIC: "per topic",
    UpdateMode.PER_GROUP: "per group",
}


_MIRROR_MAKER: Final = """
### MirrorMaker 2 towards Apache Kafka

Kafka refuses a topic with a setting that only kraft-node has, and MirrorMaker may then stop for all topics.
If you use such settings, add this line to MirrorMaker's properties. It includes MirrorMaker's default.

```properties
config.properties.exclude={}
```

The project's queues set `retention.keep.unfinished.tasks` by themselves. Brokers describe that setting as
read-only, so MirrorMaker never copies it. You can still change it."""

_EXCLUDED_BY_DEFAULT: Final = (
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "message.timestamp.difference.max.ms",
    "message.timestamp.type",
    "unclean.leader.election.enable",
    "min.insync.replicas",
)
_OWN_HEADS: Final = ("confluent.", "iceberg.")


def mirror_maker_exclusions() -> str:
    """The value of `config.properties.exclude` that keeps the topic keys which Kafka lacks out of copies."""
    own = (
        key.name
        for _, keys in TOPIC_KEY_GROUPS
        for key in keys
        if (key.name.startswith(_OWN_HEADS) or key.doc.endswith("Not in Kafka.")) and not key.is_implicit
    )
    return ",".join((*_EXCLUDED_BY_DEFAULT, *own))


def render() -> str:
    """The whole page as Markdown."""
    return "\n".join(_page()) + "\n"


def _page() -> Iterator[str]:
    yield _INTRODUCTION
    yield "## Topics"
    for heading, keys in TOPIC_KEY_GROUPS:
        yield from ("", f"### {heading}", "")
        yield from _table(_COLUMNS, map(_topic_row, keys))
    yield _MIRROR_MAKER.format(mirror_maker_exclusions())
    yield from ("", "## Groups", "")
    yield from _table(_COLUMNS, map(_topic_row, GROUP_KEYS.values()))
    yield from ("", "## Nodes")
    for heading, keys in NODE_KEY_GROUPS:
        yield from ("", f"### {heading}", "")
        yield from _table(_COLUMNS, map(_node_row, keys))
    yield _KAFKAS_KEYS
    known = sorted({**BROKER_KEYS, **foreign_keys()}.items())
    rows = (_kafka_row(key) for _, key in known if not key.doc.startswith("Ours"))
    yield from _table(("Setting", "Status", "Note"), rows)


def _table(titles: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    yield _line(titles)
    yield _line(("---",) * len(titles))
    for row in rows:
        yield _line(row)


def _line(cells: tuple[str, ...]) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _topic_row(key: ConfigKey) -> tuple[str, ...]:
    synonyms = ", ".join(f"`{synonym.name}`" for synonym in key.synonyms)
    return _row(key, f"default from {synonyms}" if synonyms else "")


def _node_row(key: ConfigKey) -> tuple[str, ...]:
    return _row(key, f"for {_ROLES[key.scope]}", f"set {_UPDATES[key.update]}")


def _kafka_row(key: ConfigKey) -> tuple[str, ...]:
    if isinstance(key.limits, Unsupported):
        accepted = format_value(key.limits.harmless)
        return (
            f"`{key.name}`",
            f"refused unless `{accepted}`" if accepted else "refused unless empty",
            key.doc,
        )
    if key.obeyed:
        return f"`{key.name}`", "obeyed", ""
    return f"`{key.name}`", "without effect", key.doc.removesuffix(NO_EFFECT).strip()


def _row(key: ConfigKey, *where: str) -> tuple[str, ...]:
    default = format_value(key.default)
    if default is None:
        shown = ""
    elif default:
        shown = f"`{default}`"
    else:
        shown = "empty"
    if key.name == "log.validate.all.records":
        shown = "depends on the build"
    origin = "not in Kafka" if key.doc.startswith("Ours") else ""
    facts = " · ".join(filter(None, (key.type.name.lower(), str(key.limits), *where, origin)))
    meaning = key.doc.removeprefix("Ours. ").replace("Ours, ", "Added ")
    return f"`{key.name}`", shown, f"{meaning}<br><small>{facts}</small>"


if __name__ == "__main__":
    print(render(), end="")
