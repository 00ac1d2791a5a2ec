"""Finds out why the first connection to a cluster has failed."""

import asyncio
import socket
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.frequent.client_messages import encode_client_request
from kafkawire.frequent.client_versions import ApiVersionsRequest
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.client.cluster import ClusterOptions, NoMetadataError, parse_bootstrap
from kraft.client.connections import CONNECTION_FAILURES, ControllerAddressError, failure_reason
from kraft.client.dialing import connect_to_host
from kraft.client.security.kerberos import KerberosLogin
from kraft.client.security.options import NoCredentialsError, Security

_NO_BROKER: Final = (
    "Check --bootstrap-server. If the broker is running, see its log: "
    "it refuses clients until it has registered with the controllers."
)
_USE_ADMIN_FILE: Final = (
    "For a cluster made with --secure, pass --command-config with clients/admin.properties "
    "of a node's data directory."
)
_USE_LISTENERS: Final = "Use a port from the broker's `listeners`."
_CORRELATION_ID: Final = 1
_TLS_ALERT: Final = b"\x15\x03"
_HTTP_PROBE: Final = b"HEAD /health HTTP/1.0\r\n\r\n"


async def explain_unreachable(
    bootstrap: str, options: ClusterOptions, failure: BaseException
) -> OperationError:
    """The error for a failed first connection.

    A listener that has closed the connection is probed for its protocol.
    """
    reason = failure_reason(failure)
    advice = _NO_BROKER
    cause = failure.__cause__
    if isinstance(cause, TimeoutError) and isinstance(login := options.security.sasl, KerberosLogin):
        cause = login.unanswered or cause
    if isinstance(cause, socket.gaierror):
        advice = "Check the host's name in --bootstrap-server."
    elif isinstance(cause, ControllerAddressError):
        advice = _USE_LISTENERS
    elif isinstance(cause, NoCredentialsError):
        reason, _, advice = str(cause).rpartition(". ")
    elif isinstance(cause, TimeoutError):
        advice = "Check --bootstrap-server, security.protocol and the firewall, or raise --timeout."
    elif not isinstance(cause, NoMetadataError):
        for host, port in parse_bootstrap(bootstrap):
            response = await _probe_listener(host, port, options.connect_timeout)
            if response is not None:
                finding, advice = _mismatch(response, options.security)
                reason = f"{host}:{port} {finding}"
                break
    return OperationError(FailureKind.UNAVAILABLE, reason, advice)


async def _probe_listener(host: str, port: int, timeout: float) -> bytes | None:
    """The first bytes in response to a plain ApiVersions; None without a listener.

    A node's HTTP port closes without a reply, so a silent listener is asked in HTTP too.
    """
    request = encode_client_request(ApiKey.API_VERSIONS, 0, _CORRELATION_ID, ApiVersionsRequest("", ""), None)
    response = await _exchange(host, port, request, timeout)
    if response == b"" and (other := await _exchange(host, port, _HTTP_PROBE, timeout)):
        return other if other.startswith(b"HTTP/") else response
    return response


async def _exchange(host: str, port: int, request: bytes, timeout: float) -> bytes | None:
    reader = asyncio.StreamReader()
    try:
        async with asyncio.timeout(timeout):
            transport = await connect_to_host(lambda: asyncio.StreamReaderProtocol(reader), host, port)
    except CONNECTION_FAILURES:
        return None
    try:
        transport.write(request)
        return await asyncio.wait_for(reader.readexactly(8), timeout)
    except asyncio.IncompleteReadError as error:
        return error.partial
    except CONNECTION_FAILURES:
        return b""
    finally:
        transport.abort()
        await asyncio.sleep(0)  # the socket closes in the loop's next pass


def _mismatch(response: bytes, security: Security) -> tuple[str, str]:
    """The finding and the next step."""
    is_kafka = response[4:] == _CORRELATION_ID.to_bytes(4, "big")
    if response and not is_kafka and not response.startswith(_TLS_ALERT):
        protocol = "HTTP" if response.startswith(b"HTTP/") else "another protocol"
        return f"speaks {protocol}, not Kafka's protocol", _USE_LISTENERS
    if is_kafka and security.tls:
        return "does not use TLS", f"Pass -X security.protocol={'SASL_' if security.sasl else ''}PLAINTEXT."
    if not is_kafka and not security.tls:
        finding = "expects TLS" if response else "closed the connection, and may expect TLS"
        advice = f"Pass -X security.protocol={'SASL_' if security.sasl else ''}SSL, or check the port."
        return finding, advice if security.sasl else f"{advice} {_USE_ADMIN_FILE}"
    if security.sasl:
        return "closed the connection", "Check sasl.mechanism, and see the broker's log."
    expected = "a SASL login or a client certificate" if security.tls else "a SASL login"
    return (
        f"closed the connection, and may expect {expected}",
        "Pass credentials with --command-config or --context.",
    )
