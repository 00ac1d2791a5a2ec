"""Separates the metadata that a bucket may show from the secrets. Whatever is not listed here is a secret."""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from metadata import records
from metadata.configs.bucket_keys import STORE_PREFIX
from metadata.configs.client_metrics_keys import CLIENT_METRICS_KEYS
from metadata.configs.foreign_keys import find_broker_key
from metadata.configs.keys import GROUP_KEYS, TOPIC_KEYS, ConfigKey
from metadata.configs.sponsors import SPONSOR_KEY
from metadata.image import MetadataImage
from metadata.records import ConfigRecord, ConfigResourceType, MetadataRecord, MirrorRecord
from metadata.snapshot import snapshot_records

PUBLIC_RECORDS: Final[frozenset[type]] = frozenset(
    {
        records.AccessControlEntryRecord,
        records.AdmitNodeRecord,
        records.AutopilotRecord,
        records.BucketRecord,
        records.ClientQuotaRecord,
        records.ControllerMarkRecord,
        records.DeletedTopicsRecord,
        records.FeatureLevelRecord,
        records.FreshIdsRecord,
        records.IcebergTableRecord,
        records.KeptPointRecord,
        records.LastCleaningRecord,
        records.LeaderEpochFloorRecord,
        records.MetadataIdRecord,
        records.MirroredTopicRecord,
        records.PartitionsRecord,
        records.ProducerIdsRecord,
        records.RegisterBrokerRecord,
        records.RestoredTopicRecord,
        records.RestoreEndRecord,
        records.RestoreRecord,
        records.TopicPlacementRecord,
        records.TopicRecord,
        records.UnregisteredBrokersRecord,
        records.WantedReplicasRecord,
    }
)

_KEYS: Final[Mapping[ConfigResourceType, Mapping[str, ConfigKey]]] = {
    ConfigResourceType.TOPIC: TOPIC_KEYS,
    ConfigResourceType.GROUP: GROUP_KEYS,
    ConfigResourceType.CLIENT_METRICS: CLIENT_METRICS_KEYS,
}


def split_records(image: MetadataImage) -> tuple[list[MetadataRecord], list[MetadataRecord]]:
    """The public records of a snapshot, and the secret records. Neither list has the store's own keys.

    A mirror with a login is in both lists: the public record has no login, and is paused.
    """
    public: list[MetadataRecord] = []
    secret: list[MetadataRecord] = []
    for record in snapshot_records(image):
        match record:
            case ConfigRecord() if STORE_PREFIX in record.name:
                pass
            case ConfigRecord():
                (public if _is_public(record) else secret).append(record)
            case MirrorRecord() if record.source == record.source.without_secrets():
                public.append(record)
            case MirrorRecord():
                paused = replace(record.settings, is_paused=True)
                public.append(replace(record, source=record.source.without_secrets(), settings=paused))
                secret.append(record)
            case _:
                (public if type(record) in PUBLIC_RECORDS else secret).append(record)
    return public, secret


def _is_public(record: ConfigRecord) -> bool:
    kind = record.resource_type
    name = record.name
    if (kind, name) == (ConfigResourceType.GROUP, SPONSOR_KEY):
        return True
    key = find_broker_key(name) if kind is ConfigResourceType.BROKER else _KEYS.get(kind, {}).get(name)
    return key is not None and not key.sensitive
