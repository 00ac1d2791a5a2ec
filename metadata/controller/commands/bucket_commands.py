"""Commands and the reply for the bucket. See also `all_commands`. Each command needs `Level.BUCKET`."""

from uuid import UUID

import msgspec

from metadata.records import BucketDamage, IcebergTableRecord


class SetBucket(msgspec.Struct, frozen=True):
    """Use a prefix that the sender has claimed. The empty URL turns the bucket off. Raises INVALID_CONFIG."""

    url: str


class FinishMove(msgspec.Struct, frozen=True):
    """Switch to `url`, from which the sender has read back these catalogs and all their objects.

    Raises INVALID_UPDATE_VERSION if the move was cancelled, or if `catalog` is no longer the newest.
    Needs `Level.RECORDED_DELETIONS`.
    """

    url: str
    catalog: str
    restore_point: str


class CommitCatalog(msgspec.Struct, frozen=True):
    """Let `catalog` count, if the bucket's next number is still `expected`. Raises INVALID_UPDATE_VERSION.

    Without `restore_point`, the earlier restore point stays. A catalog that `revives` may need old objects
    that its predecessor lacks, so the bucket must still have the `expired_below` of the snapshot point.
    The empty `catalog` gives up a lost catalog, unless a topic depends on it.
    """

    expected: int
    catalog: str
    next_number: int
    restore_point: str = ""
    revives: bool = False
    expired_below: int = 0


class AnnounceCatalog(msgspec.Struct, frozen=True):
    """Record a catalog as this cluster's own before it is stored. Raises as `commit` would.

    Needs `Level.RECORDED_DELETIONS`.
    """

    commit: CommitCatalog


class UpdateKeptPoints(msgspec.Struct, frozen=True):
    """Record kept and released points of the bucket `url`, by catalog. Needs `Level.RECORDED_DELETIONS`."""

    url: str
    kept: tuple[str, ...] = ()
    released: tuple[str, ...] = ()


class ConfirmMetadata(msgspec.Struct, frozen=True):
    """Commit a record that changes nothing. All that was committed earlier lies below the reply's offset."""


class ExpireCatalogs(msgspec.Struct, frozen=True):
    """Give up the catalogs numbered `below`. The sender deletes nothing that the `revivals` reach.

    Raises INVALID_UPDATE_VERSION if a restored topic may need further objects.
    """

    url: str
    below: int
    revivals: tuple[str, ...]
    kept_revivals: tuple[str, ...]


class FinishObjectCopy(msgspec.Struct, frozen=True):
    """The cluster's bucket `url` has all objects of a restored topic."""

    url: str
    topic_id: UUID


class UpdateDamage(msgspec.Struct, frozen=True):
    """Replace the `checked` entries of the known damage in the bucket `url` by the `found` entries.

    An entry that has changed since the sender read it stays. Needs `Level.CHECKED_BACKUPS`.
    """

    url: str
    checked: tuple[BucketDamage, ...]
    found: tuple[BucketDamage, ...]


class LeadForRepair(msgspec.Struct, frozen=True):
    """Elect an in-sync follower, which has records that the bucket has lost and the leader has offloaded."""

    topic_id: UUID
    partition: int
    partition_epoch: int
    broker_id: int


class RaiseLeaderEpoch(msgspec.Struct, frozen=True):
    """Give a partition a leader epoch `above` that of its remote log, which is newer than the metadata."""

    topic_id: UUID
    partition: int
    above: int


class BeginIcebergTable(msgspec.Struct, frozen=True):
    """Give a topic an empty table in `folder`, unless the topic has a table. Needs `Level.ICEBERG`."""

    topic_id: UUID
    folder: str
    now_ms: int


class CommitIcebergTable(msgspec.Struct, frozen=True):
    """Swap a table's pointer, if that still names the file `expected`. Raises INVALID_UPDATE_VERSION."""

    expected: str
    table: IcebergTableRecord


class DropIcebergTable(msgspec.Struct, frozen=True):
    """End a table, and keep its topic."""

    folder: str


class ForgetIcebergTable(msgspec.Struct, frozen=True):
    """Remove the record of a table that has ended. The sender has deleted the files."""

    folder: str


IcebergCommand = BeginIcebergTable | CommitIcebergTable | DropIcebergTable | ForgetIcebergTable


class BucketReply(msgspec.Struct, frozen=True):
    """An image from `offset` on has the command's effect."""

    offset: int


BucketCommand = (
    SetBucket
    | CommitCatalog
    | AnnounceCatalog
    | UpdateKeptPoints
    | ConfirmMetadata
    | ExpireCatalogs
    | FinishMove
    | FinishObjectCopy
    | RaiseLeaderEpoch
    | UpdateDamage
    | LeadForRepair
    | IcebergCommand
)
