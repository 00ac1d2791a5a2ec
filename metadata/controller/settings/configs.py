"""Changing configs while the cluster runs (KIP-339), as Kafka's `ConfigurationControlManager` does."""

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.broker_keys import CORDONED_LOG_DIRS
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.client_metrics_keys import CLIENT_METRICS_KEYS
from metadata.configs.foreign_keys import find_broker_key, plugin_key
from metadata.configs.keys import (
    BROKER_KEYS,
    GROUP_KEYS,
    TOPIC_KEYS,
    ConfigKey,
    ConfigLayers,
    ConfigType,
    broker_key,
    client_metrics_key,
    format_value,
    group_key,
    parse_value,
    topic_key,
    validate_group_configs,
    validate_topic_configs,
    value_of,
)
from metadata.configs.network_keys import parse_address_limits
from metadata.configs.sponsors import SPONSOR_KEY, note_sponsor
from metadata.configs.types import INT_MAX, needed_level
from metadata.controller.bucket.urls import check_move
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    AlterConfigsResult,
    ConfigAlteration,
    IncrementalAlterConfigs,
    IncrementalAlterConfigsReply,
)
from metadata.controller.decision import (
    ITEMS_PER_STEP,
    Decision,
    DecisionSteps,
    View,
    config_items,
    shorten_message,
)
from metadata.controller.partitions.bulk_changes import AT_ONCE
from metadata.controller.partitions.partitions import elect_for_leaderless
from metadata.controller.settings.iceberg import check_iceberg_table, wants_iceberg_table
from metadata.controller.settings.min_isr import (
    clear_elrs_ahead,
    count_outdated_elrs,
    with_cleared_elrs,
)
from metadata.controller.settings.tiering import (
    check_left_out,
    check_tiered,
    check_untiered,
    is_left_out,
    is_tiered,
)
from metadata.durability import MIN_ISR
from metadata.image import SCHEMAS, ConfigResource
from metadata.levels import CLUSTER_VERSION, Level, allows, require
from metadata.records import CLUSTER_DEFAULT, ConfigRecord, ConfigResourceType, MetadataRecord

_UNCLEAN_ELECTION: Final = "unclean.leader.election.enable"

_KEYS: Final[Mapping[ConfigResourceType, Mapping[str, ConfigKey]]] = {
    ConfigResourceType.TOPIC: TOPIC_KEYS,
    ConfigResourceType.GROUP: GROUP_KEYS,
    ConfigResourceType.BROKER: BROKER_KEYS,
    ConfigResourceType.CLIENT_METRICS: CLIENT_METRICS_KEYS,
}

_MAX_STRING: Final = 32_767
"""Bytes of the longest string that every version of DescribeConfigs can carry."""
MAX_KEYS: Final = 500
"""Dynamic keys of one resource. Keys of plugins can have any name."""


def min_isr_records(view: View) -> list[MetadataRecord]:
    """The records that make `min.insync.replicas` cluster-wide, as the ELR requires.

    This node's value becomes the cluster default if none is set. Per-broker values are removed (KIP-966,
    Kafka's `maybeGenerateElrSafetyRecords`).
    """
    configs: list[ConfigRecord] = []
    if MIN_ISR not in view.image.configs.cluster_defaults and _needs_cluster_min_isr(view):
        text = format_value(value_of(broker_key(MIN_ISR), ConfigLayers(static=view.config.static)))
        configs.append(ConfigRecord(ConfigResourceType.BROKER, CLUSTER_DEFAULT, MIN_ISR, text))
    configs += [
        ConfigRecord(ConfigResourceType.BROKER, name, MIN_ISR, None)
        for name in view.image.configs.names(ConfigResourceType.BROKER, MIN_ISR)
        if name != CLUSTER_DEFAULT
    ]
    return with_cleared_elrs(view, configs)


def _needs_cluster_min_isr(view: View) -> bool:
    """Whether a node would otherwise use its own file's value. From level 18 on, brokers ignore theirs."""
    return MIN_ISR in view.config.static or not allows(view.image, Level.SAFE_DEFAULTS)


def alter_configs(
    view: View, command: IncrementalAlterConfigs, controllers: Collection[int] = ()
) -> DecisionSteps[IncrementalAlterConfigsReply]:
    """Change each valid resource atomically. `controllers` has the ids of the other controllers."""
    counts = Counter((resource.type, resource.name) for resource in command.resources)
    configs: list[ConfigRecord] = []
    results = []
    items = 0
    may_elect = False
    for resource in command.resources:
        if items >= ITEMS_PER_STEP:
            view = yield with_cleared_elrs(view, configs)
            configs = []
            items = 0
        items += 1 + config_items(alteration.value for alteration in resource.ops)
        try:
            _check_once(counts, resource)
            target = _target(view, resource, controllers)
            items += config_items(view.image.configs.of(target).values())  # these are validated again
            records = _alter(view, target, resource, command)
            if command.validate_only:
                records = []
            outdated = count_outdated_elrs(view, records)
            if outdated > AT_ONCE:
                view = yield with_cleared_elrs(view, configs)
                configs = []
                view = yield from clear_elrs_ahead(view, records)
                # Other commands may have changed or deleted the resource meanwhile.
                target = _target(view, resource, controllers)
                records = _alter(view, target, resource, command)
            configs += records
            items += ITEMS_PER_STEP if outdated > AT_ONCE else outdated
            may_elect |= any(record.name == _UNCLEAN_ELECTION for record in records)
        except KafkaError as error:
            results.append(
                AlterConfigsResult(resource.type, resource.name, error.code, shorten_message(error))
            )
        else:
            results.append(AlterConfigsResult(resource.type, resource.name))
    reply = IncrementalAlterConfigsReply(tuple(results))
    if not may_elect:
        return Decision(with_cleared_elrs(view, configs), reply)
    view = yield with_cleared_elrs(view, configs)
    yield from elect_for_leaderless(view)
    return Decision((), reply)


def _check_once(counts: Counter[tuple[int, str]], resource: AlterConfigsResource) -> None:
    if counts[resource.type, resource.name] > 1:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")


def check_distinct_keys(resource: AlterConfigsResource) -> None:
    """Raise KafkaError(INVALID_REQUEST) if a key is changed twice."""
    if len({alteration.name for alteration in resource.ops}) < len(resource.ops):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")


def check_length(name: str, text: str) -> None:
    """Raise KafkaError(INVALID_CONFIG) if DescribeConfigs could not carry the config."""
    if max(len(name.encode()), len(text.encode())) > _MAX_STRING:
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"A config's name or value exceeds {_MAX_STRING} bytes.")


def _alter(
    view: View, target: ConfigResource, resource: AlterConfigsResource, command: IncrementalAlterConfigs
) -> list[ConfigRecord]:
    """The records for one resource. Raises KafkaError for an invalid change."""
    check_distinct_keys(resource)
    before = view.image.configs.of(target)
    after = {} if command.replace else dict(before)
    for alteration in resource.ops:
        _apply(view, target, alteration, after)
        if len(after) > MAX_KEYS:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"A resource can have at most {MAX_KEYS} configs.")
    if target.type is ConfigResourceType.TOPIC:
        check_topic_configs(view, target.name, after)
        if target.name == SCHEMAS and after.get("cleanup.policy") != before.get("cleanup.policy"):
            raise KafkaError(
                ErrorCode.INVALID_CONFIG, f"{SCHEMAS} must stay compacted, or schemas would expire."
            )
        if target.name not in view.image.topics:  # Kafka reports a bad value first
            raise KafkaError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{target.name}' does not exist."
            )
    elif target.type is ConfigResourceType.GROUP:
        validate_group_configs(after, view.config.static)
        _check_levels(view, GROUP_KEYS, after)
    elif target.type is ConfigResourceType.CLIENT_METRICS:
        _check_levels(view, CLIENT_METRICS_KEYS, after)
    elif target.name == CLUSTER_DEFAULT and MIN_ISR in before.keys() - after.keys():
        _check_min_isr_removal(view)
    if target.type is ConfigResourceType.BROKER:
        _check_reachable(view, target, after)
        _check_cordons(target, after)
        # An old controller may have stored a new key as a plugin's key. That must not block other changes.
        changed = {name: text for name, text in after.items() if text != before.get(name)}
        _check_levels(view, BROKER_KEYS, changed)
        if STORE_URL in changed:
            check_move(view.image, changed[STORE_URL])
    names = [alteration.name for alteration in resource.ops]
    if command.replace:
        names += [name for name in before if name not in after]
    if target.type is ConfigResourceType.GROUP and allows(view.image, Level.BEST_COPY):
        note_sponsor(after, names, command.client)
        names += [SPONSOR_KEY] if SPONSOR_KEY not in names else []
    return [
        ConfigRecord(target.type, target.name, name, after.get(name))
        for name in names
        if after.get(name) != before.get(name)
    ]


def _check_min_isr_removal(view: View) -> None:
    if _needs_cluster_min_isr(view):
        reason = "the controller's file sets it"
        if MIN_ISR not in view.config.static:
            reason = f"{CLUSTER_VERSION} is below {Level.SAFE_DEFAULTS.value}"
        raise KafkaError(
            ErrorCode.INVALID_CONFIG, f"Cluster-level min.insync.replicas cannot be removed while {reason}."
        )


def _check_cordons(target: ConfigResource, values: Mapping[str, str]) -> None:
    """The broker has checked the paths, which only the broker knows (KIP-1066)."""
    if values.get(CORDONED_LOG_DIRS, "").strip() and not target.name:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, "Log directories are cordoned per broker. Name a broker id."
        )


def check_topic_configs(view: View, topic: str, overrides: Mapping[str, str]) -> None:
    """Raise KafkaError(INVALID_CONFIG) for a wrong override, or for a key that some node may not obey."""
    validate_topic_configs(overrides)
    _check_levels(view, TOPIC_KEYS, overrides)
    if is_left_out(overrides):
        check_left_out(topic, overrides)
    if wants_iceberg_table(overrides):
        check_iceberg_table(view, topic)
    if is_tiered(overrides):
        check_tiered(view, topic, overrides)
    else:
        check_untiered(view, topic, overrides)


def _check_levels(view: View, keys: Mapping[str, ConfigKey], values: Mapping[str, str]) -> None:
    """Raise KafkaError(INVALID_CONFIG) for a value that some node may not obey; see `ConfigKey.since`."""
    for name, text in values.items():
        level = needed_level(keys[name], text) if name in keys else None
        if level is None:
            continue
        try:
            require(view.image, level, name)
        except KafkaError as error:
            raise KafkaError(ErrorCode.INVALID_CONFIG, error.message) from None


def _check_reachable(view: View, target: ConfigResource, values: Mapping[str, str]) -> None:
    """Refuse limits that admit no client: only a client could lift them, even after a restart."""
    inherited = view.image.configs.cluster_defaults if target.name else {}
    layers = ConfigLayers({}, values, inherited, view.config.static)
    limits = [name for name in values if name.endswith(("max.connections", "max.connection.creation.rate"))]
    overrides = parse_address_limits(str(value_of(BROKER_KEYS["max.connections.per.ip.overrides"], layers)))
    if "max.connections.per.ip.overrides" in values and min(overrides.values(), default=0) < 0:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            "A negative count in max.connections.per.ip.overrides would lock out its address. "
            f"Use {INT_MAX} for no limit, or 0 to block the address.",
        )
    if any(name.startswith("max.connections.per.ip") for name in values) and not any(overrides.values()):
        limits.append("max.connections.per.ip")
    for name in limits:
        key = find_broker_key(name)
        if key is not None and value_of(key, layers) == 0:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"{name}=0 would lock out all clients. Use 1 or more.")


def _target(view: View, resource: AlterConfigsResource, controllers: Collection[int]) -> ConfigResource:
    """The resource. A broker resource names a registered broker or a controller."""
    if resource.type == ConfigResourceType.TOPIC:
        return ConfigResource(ConfigResourceType.TOPIC, resource.name)
    if resource.type == ConfigResourceType.GROUP:
        if not resource.name:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "Default group resources are not allowed.")
        return ConfigResource(ConfigResourceType.GROUP, resource.name)
    if resource.type == ConfigResourceType.CLIENT_METRICS:
        if not resource.name:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "Subscription name must not be empty.")
        return ConfigResource(ConfigResourceType.CLIENT_METRICS, resource.name)
    if resource.type != ConfigResourceType.BROKER:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unsupported config resource type {resource.type}.")
    if resource.name == CLUSTER_DEFAULT:
        return ConfigResource(ConfigResourceType.BROKER, CLUSTER_DEFAULT)
    if not (resource.name.isascii() and resource.name.isdigit()):
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Invalid broker name {resource.name}.")
    broker_id = int(resource.name[:12])
    is_controller = broker_id in controllers or str(broker_id) == view.config.static.get("node.id")
    if broker_id not in view.image.brokers and not is_controller:
        raise KafkaError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"No node with id {broker_id} found.")
    return ConfigResource(ConfigResourceType.BROKER, str(broker_id))


def _apply(view: View, target: ConfigResource, alteration: ConfigAlteration, values: dict[str, str]) -> None:
    """Make one change in `values`."""
    name = alteration.name
    text = alteration.value
    try:
        op = AlterConfigOp(alteration.op)
    except ValueError:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown config operation {alteration.op}.") from None
    if op is AlterConfigOp.DELETE:
        # MirrorMaker deletes all keys that are at their default in the source cluster, even keys unknown
        # here.
        if name in _KEYS[target.type]:
            _key(target, name)
        values.pop(name, None)
        return
    if text is None:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {name}")
    _check_agreed(target, name)
    check_length(name, text)
    if op is not AlterConfigOp.SET:
        text = altered_list(_key(target, name), _layers(view, target, values), op, text)
        check_length(name, text)
    if target.type is not ConfigResourceType.TOPIC:  # a topic's mistakes are reported together, at the end
        _check_value(target, _key(target, name), text)
    values[name] = text


def _check_value(target: ConfigResource, key: ConfigKey, text: str) -> None:
    """Raise KafkaError for a bad value: INVALID_REQUEST for a broker (KAFKA-13609), else INVALID_CONFIG."""
    try:
        parse_value(key, text)
    except KafkaError as error:
        if target.type is ConfigResourceType.BROKER:
            raise KafkaError(ErrorCode.INVALID_REQUEST, error.message) from None
        raise


def _key(target: ConfigResource, name: str) -> ConfigKey:
    """Look up a key, which must be dynamic."""
    if target.type is ConfigResourceType.TOPIC:
        return topic_key(name)
    if target.type is ConfigResourceType.GROUP:
        return group_key(name)
    if target.type is ConfigResourceType.CLIENT_METRICS:
        return client_metrics_key(name)
    key = find_broker_key(name)
    if key is None:
        return plugin_key(name)
    if key.read_only:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Cannot update these configs dynamically: {name}")
    return key


def _check_agreed(target: ConfigResource, name: str) -> None:
    """Raise KafkaError(INVALID_CONFIG) for a per-broker value of a key such as min.insync.replicas.

    If a leader committed with fewer replicas than the controller assumes, an eligible successor could lack
    records.
    """
    is_shared = name.startswith(("autopilot.", "backup.")) or name == STORE_URL
    if is_shared and target.type is ConfigResourceType.BROKER and target.name:
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"{name} has one value for the whole cluster.")
    if name == MIN_ISR and target.type is ConfigResourceType.BROKER and target.name:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            "Broker-level min.insync.replicas cannot be altered while eligible leader replicas are kept.",
        )


def _layers(view: View, target: ConfigResource, values: Mapping[str, str]) -> ConfigLayers:
    if target.type is ConfigResourceType.TOPIC:
        return view.layers(values)
    return ConfigLayers({}, values, view.image.configs.cluster_defaults, view.config.static)


def altered_list(key: ConfigKey, layers: ConfigLayers, op: AlterConfigOp, text: str) -> str:
    """Apply APPEND or SUBTRACT to the resource's override, or else to the effective value."""
    if key.type is not ConfigType.LIST:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG, f"Can't {op.name} to key {key.name} because its type is not LIST."
        )
    present = value_of(key, layers)
    items = dict.fromkeys(present if isinstance(present, tuple) else ())
    for item in (item.strip() for item in text.split(",")):
        if op is AlterConfigOp.APPEND:
            items[item] = None
        else:
            items.pop(item, None)
    return format_value(tuple(items)) or ""
