"""Puts the certificate authority of a `--secure` cluster into its catalogs.

The authority lies in each node's files, and not in the metadata. A restore that takes it over issues
certificates which the old clients trust.
"""

import asyncio

from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.object_store.secrets import encrypt_authority
from replication.backups.catalog import Catalog


async def authority_to_save(access: BucketAccess, before: Catalog | None) -> bytes | None:
    """`Catalog.authority` for the successor of `before`.

    The encryption is deterministic, so the result differs from that of `before` only after a change of the
    authority or of the key. A coordinator that has no readable authority passes the earlier one on.
    """
    read_authority = access.base.configuration.read_authority
    key = access.secrets_key
    authority = await asyncio.to_thread(read_authority) if read_authority and key else None
    if authority is None or not key:
        return None if before is None else before.authority
    return await asyncio.to_thread(encrypt_authority, authority, key, access.image.metadata_id)
