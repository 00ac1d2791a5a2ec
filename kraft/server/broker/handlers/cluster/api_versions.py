"""ApiVersions (key 18): the requests and versions that this broker serves. Versions 0-5.

A connection may send this request twice. From version 3 the client names its software; an invalid name gets
INVALID_REQUEST (KIP-511). From version 5 the client may name the cluster and broker that it expects; any
other broker responds with REBOOTSTRAP_REQUIRED (KIP-1242).

Kafka advertises the telemetry requests (KIP-714) only with a receiving plugin. This broker advertises them
only while a subscription exists.

The epoch of the finalized features is the offset of this broker's metadata, as in Kafka.

kraft's own client also gets the private requests, and the id of the metadata log. By that id the client
notices another cluster at a known address, even if both clusters have the same cluster id.
"""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache

from msgspec.structs import replace

from kafkawire.apis import APIS, OWN_SOFTWARE, SERVED_APIS, ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import decode_request, encode_response
from kafkawire.protocol.cluster.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kafkawire.streams_groups import STREAMS_GROUP_HEARTBEAT
from kafkawire.versions.features import FINALIZED_EPOCH, is_listed
from kraft.server.broker.context import AdminContext, BrokerContext
from kraft.server.broker.network.dispatch import Request
from metadata.image import NO_METADATA_ID
from metadata.levels import SUPPORTED, finalized

_SOFTWARE = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")
_CORRELATION = slice(4, 8)
"""The position of the correlation id in a response frame."""


def api_versions(context: BrokerContext, request: Request) -> Sequence[bytes]:
    """Respond with the API table."""
    message: ApiVersionsRequest = decode_request(ApiKey.API_VERSIONS, request.version, request.body)
    correlation_id = request.header.correlation_id
    if code := api_versions_error(context, message):
        return [
            encode_response(ApiKey.API_VERSIONS, request.version, correlation_id, ApiVersionsResponse(code))
        ]
    if message.client_software_name and message.client_software_version:
        request.connection.session.software = (message.client_software_name, message.client_software_version)
    image = context.metadata.image
    subscriptions = context.telemetry.subscriptions.of(image.configs)
    is_own = message.client_software_name == OWN_SOFTWARE
    levels = tuple(finalized(image).items())
    metadata_id = image.metadata_id.hex if is_own and image.metadata_id != NO_METADATA_ID else ""
    table = _table(
        request.version,
        levels,
        image.offset,
        metadata_id,
        with_telemetry=bool(subscriptions),
        with_private=is_own,
    )
    frame = bytearray(table)
    frame[_CORRELATION] = correlation_id.to_bytes(4, "big", signed=True)
    return [bytes(frame)]


def api_versions_error(context: AdminContext, message: ApiVersionsRequest) -> ErrorCode:
    """The error of a request that names invalid software, or expects another node."""
    software = (message.client_software_name, message.client_software_version)
    if not all(text is None or _SOFTWARE.fullmatch(text) for text in software):
        return ErrorCode.INVALID_REQUEST
    if (message.cluster_id is None) != (message.node_id == -1):
        return ErrorCode.INVALID_REQUEST
    if (message.cluster_id, message.node_id) not in ((None, -1), (context.cluster_id, context.node_id)):
        return ErrorCode.REBOOTSTRAP_REQUIRED
    return ErrorCode.NONE


@lru_cache(32)
def _table(
    version: int,
    levels: tuple[tuple[str, int], ...],
    epoch: int,
    metadata_id: str,
    *,
    with_telemetry: bool,
    with_private: bool,
) -> bytes:
    """The encoded response of one version, cached because every connection asks for it."""
    response = ApiVersionsResponse
    keys = [
        response.ApiVersion(api_key=api.key, min_version=api.advertised_min, max_version=api.max_version)
        for api in (SERVED_APIS if with_private else APIS).values()
        if with_telemetry or api.subject != "telemetry"
    ]
    keys.append(response.ApiVersion(api_key=STREAMS_GROUP_HEARTBEAT, min_version=0, max_version=0))
    keys.sort(key=lambda api: api.api_key)
    table = with_features(
        response(error_code=0, api_keys=keys, metadata_id=metadata_id), version, levels, epoch
    )
    return encode_response(ApiKey.API_VERSIONS, version, 0, table)


def with_features(
    response: ApiVersionsResponse, version: int, levels: Iterable[tuple[str, int]], epoch: int
) -> ApiVersionsResponse:
    """Add the supported features, and the finalized `levels` above 0."""
    return replace(
        response,
        supported_features=[
            ApiVersionsResponse.SupportedFeatureKey(name=name, min_version=low, max_version=high)
            for name, low, high in SUPPORTED.values()
            if is_listed(version, low)
        ],
        finalized_features_epoch=max(epoch, FINALIZED_EPOCH),
        finalized_features=[
            ApiVersionsResponse.FinalizedFeatureKey(
                name=name, min_version_level=level, max_version_level=level
            )
            for name, level in levels
            if level
        ],
    )
