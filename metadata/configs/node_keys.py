"""The configuration keys for cluster membership and failure detection.

Names are Kafka's unless the description says otherwise. The description also gives Kafka's default if ours
differs.
"""

from typing import Final

from metadata.configs.types import (
    INT_MAX,
    LONG_MAX,
    Anything,
    Between,
    ConfigKey,
    ConfigType,
    ConfigValue,
    IpNetworks,
    KeyScope,
    NotEmpty,
    OneOf,
    SomeOf,
    UpdateMode,
    Validator,
)
from metadata.levels import Level

_BOOLEAN = ConfigType.BOOLEAN
_STRING = ConfigType.STRING
_LIST = ConfigType.LIST
_INT = ConfigType.INT
_LONG = ConfigType.LONG
_NATURAL: Final = Between(0, LONG_MAX)
_ANY: Final = Anything()
_POSITIVE: Final = Between(1, LONG_MAX)


def broker_setting(
    name: str,
    kind: ConfigType,
    default: ConfigValue,
    doc: str,
    limits: Validator = _ANY,
    *,
    update: UpdateMode = UpdateMode.READ_ONLY,
    scope: KeyScope = KeyScope.BROKER,
    since: Level | None = None,
) -> ConfigKey:
    """Declare a config key, for brokers unless `scope` says otherwise."""
    return ConfigKey(name, kind, default, doc, limits=limits, scope=scope, update=update, since=since)


def node_setting(
    name: str,
    kind: ConfigType,
    default: ConfigValue,
    doc: str,
    limits: Validator = _ANY,
) -> ConfigKey:
    """A key of every node."""
    return broker_setting(name, kind, default, doc, limits, scope=KeyScope.NODE)


def controller_setting(
    name: str,
    kind: ConfigType,
    default: ConfigValue,
    doc: str,
    limits: Validator = _ANY,
) -> ConfigKey:
    """A key of controllers."""
    return broker_setting(name, kind, default, doc, limits, scope=KeyScope.CONTROLLER)


IDENTITY: Final = (
    node_setting("node.id", _INT, None, "Id of this node, unique in the cluster.", Between(0, INT_MAX)),
    node_setting("broker.id", _INT, -1, "Older name of `node.id`. If both are set, they must be equal."),
    node_setting(
        "process.roles",
        _LIST,
        ("broker", "controller"),
        "Roles of this node. Kafka has no default.",
        SomeOf(("broker", "controller")),
    ),
    node_setting(
        "controller.quorum.voters",
        _LIST,
        (),
        "`id@host:port` of each controller's `node.listener`, the same on all nodes. The list fixes the "
        "voters until the quorum is dynamic. A controller that names no other controller forms a "
        "quorum of one.",
    ),
    node_setting(
        "controller.quorum.bootstrap.servers",
        _LIST,
        (),
        "`host:port` of one or more controllers, which a node without `controller.quorum.voters` asks for "
        "the voters. A new controller with this setting starts as a learner.",
    ),
    controller_setting(
        "controller.quorum.standalone",
        _BOOLEAN,
        False,
        "Ours. Whether this controller creates a dynamic quorum as its only voter, or makes its static "
        "quorum of one dynamic. Without effect in a dynamic quorum. Kafka: `kafka-storage format "
        "--standalone`.",
    ),
    controller_setting(
        "controller.quorum.auto.join.enable",
        _BOOLEAN,
        False,
        "Whether this controller becomes a voter automatically once it has caught up as a learner. Without "
        "effect after its removal, and while the autopilot is on.",
    ),
    node_setting(
        "controller.listener.names", _LIST, (), "Names among `listeners` that are read as `node.listener`."
    ),
    broker_setting(
        "listeners",
        _LIST,
        ("PLAINTEXT://:9092",),
        "Addresses for Kafka clients, each as `NAME://host:port`.",
        NotEmpty(),
        update=UpdateMode.PER_BROKER,
    ),
    broker_setting(
        "advertised.listeners",
        _LIST,
        None,
        "Addresses that clients receive instead of `listeners`. The default host is the machine's "
        "canonical name.",
    ),
    broker_setting(
        "listener.security.protocol.map",
        _STRING,
        "PLAINTEXT:PLAINTEXT",
        "Listener name to security protocol: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. A listener that is "
        "named after a protocol needs no entry. `node.listener` has the name NODE, or its name in "
        "`controller.listener.names`.",
        update=UpdateMode.PER_BROKER,
    ),
    broker_setting(
        "inter.broker.listener.name",
        _STRING,
        None,
        "Listener whose advertised host is a broker's default for `advertised.node.listener`, "
        "in a configuration written for Kafka.",
    ),
    node_setting(
        "node.listener",
        _STRING,
        ":9093",
        "Ours. Address for other nodes, `/health` and `/status`. A controller's default port is its port "
        "in `controller.quorum.voters`. The default host [follows the client listeners](#listeners).",
    ),
    node_setting(
        "advertised.node.listener",
        _STRING,
        None,
        "Ours. Address that other nodes receive instead of `node.listener`. A controller's default is its "
        "address in `controller.quorum.voters`.",
    ),
    node_setting(
        "controller.admin.enable",
        _BOOLEAN,
        True,
        "Ours. Whether a controller serves admin clients on `node.listener` (`bootstrap.controllers`).",
    ),
    node_setting(
        "anonymous.access",
        _LIST,
        (),
        "Ours. The services that take a caller without credentials as `User:ANONYMOUS`, although the cluster "
        "has logins. The ACLs still apply. See docs/security.md.",
        SomeOf(("metrics", "status", "registry", "http", "controller"), may_be_empty=True),
    ),
    node_setting(
        "anonymous.http.user",
        _STRING,
        "ANONYMOUS",
        "Ours. The user whose rights an anonymous caller of the HTTP API or the Iceberg catalog gets, as "
        "behind a REST proxy with a login of its own.",
    ),
    node_setting(
        "anonymous.registry.user",
        _STRING,
        "ANONYMOUS",
        "Ours. The user whose rights an anonymous caller of the schema registry gets.",
    ),
    node_setting(
        "cluster.id",
        _STRING,
        None,
        "Ours. Id of the cluster. The default is the id in the data directories. New directories get an id "
        "derived from the secret.",
    ),
    node_setting(
        "cluster.secret",
        ConfigType.PASSWORD,
        None,
        "Ours. Secret that authenticates nodes to each other: at least 16 characters, the same on all nodes.",
    ),
    node_setting("cluster.secret.file", _STRING, None, "Ours. A file with the secret."),
    broker_setting("broker.rack", _STRING, None, "The rack of this broker; replicas are spread over racks."),
    node_setting(
        "log.dir",
        _LIST,
        ("/tmp/kafka-logs",),
        "Used if `log.dirs` is not set. With `--init` or `--join`, the default is "
        "`~/.local/state/kraft-node/data`.",
    ),
    node_setting("log.dirs", _LIST, None, "The data directories."),
    node_setting(
        "metadata.log.dir",
        _STRING,
        None,
        "Directory of the metadata log. The default is the first of `log.dirs`.",
    ),
)

MIRRORS: Final = (
    node_setting(
        "mirror.aws.iam.sources",
        _LIST,
        (),
        "Ours. The bootstrap addresses, as `host:port`, at which mirrors may log in with this broker's own "
        "AWS credentials.",
    ),
    node_setting(
        "mirror.kerberos.sources",
        _LIST,
        (),
        "Ours. The bootstrap addresses, as `host:port`, at which mirrors may log in with Kerberos.",
    ),
    node_setting("mirror.kerberos.keytab", _STRING, None, "Ours. The keytab with which mirrors log in."),
    node_setting(
        "mirror.kerberos.principal",
        _STRING,
        None,
        "Ours. The principal as which mirrors log in. The default is the keytab's first.",
    ),
)

CONSOLE: Final = (
    node_setting("console.enable", _BOOLEAN, True, "Ours. Whether the node's HTTP port serves the console."),
    node_setting(
        "console.writes.enable",
        _BOOLEAN,
        False,
        "Ours. Whether the console may change topics, records, offsets, users, ACLs and quotas.",
    ),
    node_setting(
        "console.allowed.networks",
        _LIST,
        ("127.0.0.0/8", "::1"),
        "Ours. Callers that the console answers. Without security, each caller can read all records.",
        IpNetworks(),
    ),
    node_setting(
        "console.allowed.hosts",
        _LIST,
        (),
        "Ours. Host names that browsers may use on any HTTP port of the node, besides `localhost`, IP "
        "addresses and the advertised names.",
    ),
    node_setting(
        "console.max.idle.ms",
        _INT,
        600_000,
        "Ours. Time without a request after which the console's process ends.",
        _POSITIVE,
    ),
)

HTTP_API: Final = (
    broker_setting(
        "access.control.allow.origin",
        _LIST,
        (),
        "As in Confluent's registry and proxy. Origins of the web pages that may call the registry and the "
        "HTTP API, such as `https://ui.example.org`. `*` counts only on a cluster without logins.",
    ),
    broker_setting(
        "http.api.listener",
        ConfigType.STRING,
        None,
        "Ours. A further address that serves only the HTTP API, such as `:8082`, with the TLS of "
        "`node.listener`.",
    ),
    broker_setting(
        "http.api.enable",
        _BOOLEAN,
        None,
        "Ours. Whether the HTTP port produces, reads and serves queues. By default, only with logins, "
        "and with TLS if clients have TLS.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "http.api.request.max.bytes",
        _INT,
        4 * 1024 * 1024,
        "Ours. Limit of a request's body in the HTTP API, and of one record in a stream.",
        _POSITIVE,
    ),
    broker_setting(
        "consumer.instances.max",
        _INT,
        256,
        "Ours. Limit of the HTTP API's consumer instances on one broker. One principal gets half.",
        Between(2, LONG_MAX),
    ),
    broker_setting(
        "consumer.instance.timeout.ms",
        _INT,
        300_000,
        "Ours, as in Confluent's REST Proxy. Time without a request after which a consumer instance ends.",
        _POSITIVE,
    ),
    broker_setting(
        "consumer.request.timeout.ms",
        _INT,
        1000,
        "Ours, as in Confluent's REST Proxy. Default for the longest time of a consumer instance's read.",
        _NATURAL,
    ),
    broker_setting(
        "consumer.request.max.bytes",
        _INT,
        4 * 1024 * 1024,
        "Ours. Limit of the keys and values in a consumer instance's read. Confluent's default is 64 MiB.",
        _POSITIVE,
    ),
)

FAILURE_DETECTION: Final = (
    broker_setting(
        "broker.heartbeat.interval.ms",
        _INT,
        500,
        "Interval between a broker's heartbeats; at most half of `broker.session.timeout.ms`. Kafka: 2000.",
        _POSITIVE,
    ),
    controller_setting(
        "broker.session.timeout.ms",
        _INT,
        3000,
        "Time without a heartbeat after which a broker is fenced. Kafka: 9000.",
        _POSITIVE,
    ),
    controller_setting(
        "broker.disconnect.grace.ms",
        _INT,
        200,
        "Ours. Time that a disconnected broker has to reconnect before it is fenced. This is the failover "
        "delay after a broker is killed.",
        _NATURAL,
    ),
    controller_setting(
        "broker.takeover.grace.ms",
        _INT,
        1000,
        "Ours. Time that brokers have to connect to a newly elected controller before they are fenced. If "
        "the controller saw a broker disconnect, `broker.disconnect.grace.ms` applies.",
        _NATURAL,
    ),
    controller_setting(
        "unclean.recovery.timeout.ms",
        _INT,
        300_000,
        "Ours, after KIP-966. Longest time that an election after unclean stops waits for another replica "
        "that may have the best log.",
        _NATURAL,
    ),
    broker_setting(
        "initial.broker.registration.timeout.ms",
        _INT,
        60_000,
        "Timeout of a broker's registration. Accepted, without effect.",
        _POSITIVE,
    ),
    broker_setting(
        "broker.rejoin.epoch",
        ConfigType.LONG,
        -1,
        "Ours. Lets an unregistered broker register again. The broker logs the value to set.",
    ),
    broker_setting(
        "controlled.shutdown.enable", _BOOLEAN, True, "Whether leaderships move before a broker stops."
    ),
    controller_setting(
        "controller.quorum.election.timeout.ms",
        _INT,
        300,
        "Time without an active controller before an election starts, randomized up to twice this value. "
        "Kafka: 1000.",
        _POSITIVE,
    ),
    controller_setting(
        "controller.quorum.fetch.timeout.ms",
        _INT,
        250,
        "Time without contact to a majority after which the active controller resigns. It is capped at "
        "`controller.quorum.election.timeout.ms`, and values above 250 at five sixths of that. Kafka: 2000.",
        _POSITIVE,
    ),
    controller_setting(
        "controller.quorum.request.timeout.ms",
        _INT,
        2000,
        "Timeout of requests between controllers. Accepted, without effect.",
        _POSITIVE,
    ),
    controller_setting(
        "metadata.log.max.record.bytes.between.snapshots",
        _LONG,
        20_971_520,
        "Bytes of metadata records between snapshots. A snapshot is also taken after 10,000 records.",
        _POSITIVE,
    ),
)

LOGGING_LEVEL: Final = "logging.level"
LOGGING_LEVELS: Final = ("TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL")

LOGGING: Final = (
    node_setting(
        LOGGING_LEVEL,
        _STRING,
        "INFO",
        "Ours. The level of the node's log at its start. Warnings about its settings are always logged.",
        OneOf(LOGGING_LEVELS),
    ),
)

METRICS: Final = (
    node_setting(
        "metrics.names",
        _STRING,
        "strimzi",
        "Ours. The exporter rules whose names `/metrics` uses: `strimzi` gives `…_messagesin_total`, and "
        "`confluent` gives `…_messagesinpersec`.",
        OneOf(("strimzi", "confluent")),
    ),
    broker_setting(
        "telemetry.max.bytes",
        _INT,
        1_048_576,
        "Largest push of a client's metrics (KIP-714), before and after decompression.",
        Between(1, INT_MAX),
    ),
)
