"""The topics of a Metadata response in encoded form, which many responses can share."""

from msgspec.structs import replace

from kafkawire.apis import APIS, ApiKey
from kafkawire.codec.declarations import Encoded, Operations
from kafkawire.codec.encoders import encode_in_steps
from kafkawire.codec.layouts import layout_of
from kafkawire.codec.values import encode_operations
from kafkawire.protocol.cluster.metadata import MetadataResponse
from kafkawire.steps import Steps

_Topic = MetadataResponse.MetadataResponseTopic
_API = APIS[ApiKey.METADATA]


class EncodedTopic(MetadataResponse.MetadataResponseTopic, Encoded):
    """A topic in one version of the response. Only `name` and `data` are set, and neither may be changed."""

    data: bytes = b""


def encode_topic(topic: _Topic, version: int) -> Steps[EncodedTopic]:
    """Encode a topic for the responses of this version."""
    data = yield from encode_in_steps(layout_of(_Topic, version, _API.is_flexible(version)), topic)
    return EncodedTopic(name=topic.name, data=bytes(data))


def with_operations(topic: _Topic, version: int, operations: Operations) -> _Topic:
    """A copy of a topic with these authorized operations, which are its last field from version 8 on."""
    if not isinstance(topic, EncodedTopic):
        return replace(topic, authorized_operations=operations)
    no_tags = b"\0" if _API.is_flexible(version) else b""
    end = encode_operations(operations) + no_tags
    return replace(topic, data=topic.data[: -len(end)] + end)
