"""Reaches a cluster's own registry over the Kafka port, with the TLS and the login of a client."""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.registry import ASK_REGISTRY, MAX_BODY_BYTES, RegistryRequest, RegistryResponse
from kafkawire.protocol.cluster.private_call import PrivateCallRequest, PrivateCallResponse
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES, failure_reason
from kraft.client.events import RETRIES
from kraft.client.retries import HTTP_RETRIES, Backoff
from kraft.sdk.schemas.errors import NoRegistryError, RegistryError, RegistryOutageError
from kraft.sdk.schemas.transport import refusal_in

if TYPE_CHECKING:
    from kraft.sdk.runtime import ClientRuntime

_UNKNOWN_CALL = (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
"""An older node checks the cluster's ACLs before it looks a call up. The registry needs no such ACL."""
_PASSING = (50002, 50003, 50004)
"""The registry's error codes for a timeout, a failed forwarding, and a missing leader."""


class ClusterTransport:
    """Retries for the client's request timeout. Follows a lazy client to its current connections."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime

    async def exchange(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        """See `RegistryTransport`."""
        if body and len(body) > MAX_BODY_BYTES:
            raise RegistryError("The schema is too large for the registry. Split it by references.")
        runtime = self._runtime.current()
        now = asyncio.get_running_loop().time
        runtime.check()
        deadline = now() + runtime.cluster.options.request_timeout
        backoff = Backoff(HTTP_RETRIES)
        while True:
            try:
                response = await ask_registry(runtime.cluster, RegistryRequest(method, path, body or b""))
            except CONNECTION_FAILURES as error:
                reason = failure_reason(error)
            else:
                code, reason = refusal_in(response.status, response.body)
                if code not in _PASSING:
                    return response.status, response.body
            if method == "DELETE" or now() >= deadline:
                raise RegistryOutageError(
                    f"The cluster's schema registry does not respond: {reason}. Check the brokers."
                )
            RETRIES.info("retrying %s %s at the cluster's registry: %s", method, path, reason)
            await backoff.pause()


async def ask_registry(cluster: ClusterClient, request: RegistryRequest) -> RegistryResponse:
    """Ask any broker. Raises NoRegistryError, KafkaError, or one of CONNECTION_FAILURES."""
    timeout = cluster.options.request_timeout
    call = PrivateCallRequest(ASK_REGISTRY.name, msgspec.json.encode(request), 0)
    try:
        response: PrivateCallResponse = await (
            cluster.call(await _connected_broker(cluster), ApiKey.PRIVATE_CALL, call)
            if request.method == "DELETE"  # `call_any` would send the request again after a lost response
            else cluster.call_any(ApiKey.PRIVATE_CALL, call, timeout)
        )
        return _reply_in(response)
    except KafkaError as error:
        if error.code not in _UNKNOWN_CALL:
            raise
    raise NoRegistryError(
        "The cluster has no schema registry: it is Apache Kafka, or kraft-node before 0.9.0. "
        'Pass a URL, as in kraft.SchemaRegistry("http://localhost:8081").'
    )


def _reply_in(response: PrivateCallResponse) -> RegistryResponse:
    if response.error_code:
        raise KafkaError(ErrorCode.of(response.error_code), response.error_message or "")
    return ASK_REGISTRY.decode_reply(bytes(response.reply))


async def _connected_broker(cluster: ClusterClient) -> int:
    await cluster.metadata([])
    for broker in list(cluster.brokers):
        with suppress(*CONNECTION_FAILURES):
            await cluster.connection(broker)
            return broker
    raise ConnectionError("no broker accepts a connection")
