"""The metadata of a catalog, with the secrets encrypted. The functions are slow, and belong in a thread.

    scheme 1 as a byte, a salt of 16 bytes, a metadata snapshot of the secret records in AES-256-SIV

AES-SIV (RFC 5297) needs no nonce, so a machine that is started twice from one image cannot repeat a nonce.
"""

import hashlib
import hmac
import re
from functools import lru_cache
from typing import TYPE_CHECKING, Final
from uuid import UUID

from kafkawire.errors import KafkaError
from logstore.remote.extents import BucketError, DamagedObjectError
from metadata.configs.bucket_keys import SECRETS_KEY
from metadata.controller.topics.topic_names import check_name
from metadata.image import MetadataImage
from metadata.serde import MalformedError, UnknownRecordError
from metadata.snapshot import decode_snapshot, encode_snapshot_of
from replication.backups.catalog import Catalog
from replication.backups.secret_records import split_records

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV

_SCHEME: Final = b"\x01"
_HEAD_BYTES: Final = 17
_AUTHORITY_LABEL: Final = b"authority"


def split_metadata(image: MetadataImage, key: str | None) -> tuple[bytes, bytes | None]:
    """`Catalog.metadata` and `Catalog.secrets` for an image."""
    public, secret = split_records(image)
    metadata = encode_snapshot_of(public, image.offset)
    if not secret or not key:
        return metadata, b"" if secret else None
    head = _SCHEME + image.metadata_id.bytes
    return metadata, head + _cipher(key, head).encrypt(encode_snapshot_of(secret, image.offset), [head])


def metadata_of(catalog: Catalog, key: str | None) -> MetadataImage:
    """The image in a catalog; without a key, the image lacks the secrets. Raises BucketError."""
    try:
        image = decode_snapshot(catalog.metadata)
        if key and catalog.secrets:
            image = decode_snapshot(_decrypt(str(catalog.name), catalog.secrets, key), image)
        for topic in image.topics:  # the names become paths
            check_name(topic.name)
    except UnknownRecordError as error:
        raise BucketError(f"{catalog.name} is from a newer release: {error}") from None
    except MalformedError as error:
        raise DamagedObjectError(f"{catalog.name} is damaged: {error}") from None
    except KafkaError:
        raise DamagedObjectError(f"{catalog.name} is damaged: a topic has an illegal name") from None
    return image


def encrypt_authority(authority: bytes, key: str, metadata_id: UUID) -> bytes:
    """`Catalog.authority`, in the scheme of the secrets."""
    head = _SCHEME + metadata_id.bytes
    return head + _cipher(key, head).encrypt(authority, [head, _AUTHORITY_LABEL])


def authority_of(catalog: Catalog, key: str) -> bytes | None:
    """The certificate authority in a catalog. None if there is none, or if another key has encrypted it."""
    if catalog.authority is None:
        return None
    try:
        return _decrypt(str(catalog.name), catalog.authority, key, _AUTHORITY_LABEL)
    except BucketError, UnknownRecordError:
        return None


def _decrypt(name: str, secrets: bytes, key: str, *labels: bytes) -> bytes:
    from cryptography.exceptions import InvalidTag

    head = secrets[:_HEAD_BYTES]
    if not head.startswith(_SCHEME):
        raise UnknownRecordError("the secrets have an unknown encryption")
    try:
        return _cipher(key, head).decrypt(secrets[_HEAD_BYTES:], [head, *labels])
    except InvalidTag, ValueError:
        raise BucketError(f"{SECRETS_KEY} is not the key with which {name} was written") from None


@lru_cache(maxsize=4)
def _cipher(key: str, salt: bytes) -> AESSIV:
    """A key of 256 bits in hex cannot be guessed. Any other key counts as a password, and is stretched."""
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV

    if re.fullmatch(r"[0-9a-fA-F]{64}", key):
        return AESSIV(hmac.digest(bytes.fromhex(key), salt, "sha512"))
    return AESSIV(hashlib.scrypt(key.encode(), salt=salt, n=1 << 14, r=8, p=5, dklen=64))
