"""Sends the calls of `kafkawire.private`, which Apache Kafka does not serve."""

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.private.call import PrivateCall
from kafkawire.protocol.cluster.private_call import PrivateCallRequest, PrivateCallResponse
from kraft.admin.operations.errors import FailureKind, OperationError, check, translated
from kraft.admin.operations.requests import api_version, ask_any, ask_broker, ask_controller, timeout_ms
from kraft.admin.operations.target import Target


async def ask_private[A, R](
    target: Target,
    call: PrivateCall[A, R],
    argument: A,
    *,
    subject: str,
    otherwise: str = "",
    since: str = "",
    broker_id: int | None = None,
    timeout: float | None = None,
) -> R:
    """Make a call through the broker `broker_id`, or through any broker. Raises OperationError.

    A cluster without private calls "has no `subject`", and `otherwise` is the next step there.
    `since` is the first release with `subject`, for a broker that does not know the call.
    `timeout` is the seconds to wait for the broker `broker_id`.
    """
    key = ApiKey.PRIVATE_CALL
    if call.changes and not getattr(argument, "validate_only", False):
        target.require_unlocked()
    if await api_version(target, key) < 0:
        reason = f"this cluster has no {subject}: it is Apache Kafka, or kraft-node before 0.4.0"
        raise OperationError(FailureKind.UNSUPPORTED, reason, otherwise, ErrorCode.UNSUPPORTED_VERSION)
    request = PrivateCallRequest(call.name, msgspec.json.encode(argument), timeout_ms(target))
    if broker_id is not None:
        response = await ask_broker(target, broker_id, key, request, PrivateCallResponse, timeout=timeout)
    elif call.changes:
        response = await ask_controller(target, key, request, PrivateCallResponse, codes=_codes)
    else:
        request.timeout_ms = int(target.broker_timeout * 500)  # the broker's error comes before the client's
        response = await ask_any(target, key, request, PrivateCallResponse, codes=_codes)
    is_unknown_call = response.error_code == ErrorCode.UNSUPPORTED_VERSION and call.name in (
        response.error_message or ""
    )
    if is_unknown_call and since:
        reason = f"{subject} need kraft-node {since}"
        next_step = "Upgrade all nodes, then run `kraft features upgrade`."
        raise OperationError(FailureKind.UNSUPPORTED, reason, next_step, ErrorCode.UNSUPPORTED_VERSION)
    if response.error_code in (ErrorCode.INVALID_REQUEST, ErrorCode.UNSUPPORTED_VERSION):
        code = ErrorCode.of(response.error_code)  # the message has the next step
        kind = FailureKind.REFUSED if code is ErrorCode.INVALID_REQUEST else FailureKind.UNSUPPORTED
        raise OperationError(kind, response.error_message or code.name, code=code)
    check(response.error_code, response.error_message, needs=call.needs.name)
    with translated():
        return call.decode_reply(bytes(response.reply))


def _codes(response: PrivateCallResponse) -> list[int]:
    return [response.error_code]
