"""DescribeClientQuotas (key 48) and AlterClientQuotas (key 49). Versions 0-1 (KIP-546).

Quotas are stored in the metadata and enforced by `kraft.server.broker.quotas`.
"""

from collections.abc import Mapping
from operator import attrgetter

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from kafkawire.protocol.configs.describe_client_quotas import (
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, collect_nested
from metadata.controller.commands.client_commands import (
    AlterClientQuotas,
    AlterClientQuotasReply,
    QuotaAlteration,
    QuotaOp,
    QuotaResult,
)
from metadata.image import MetadataImage, QuotaEntity
from metadata.quotas.rules import CLIENT_ID, IP, USER, QuotaKind
from metadata.records import QuotaEntityPart

_Entry = DescribeClientQuotasResponse.EntryData

EXACT = 0
DEFAULT = 1
ANY = 2
"""Match types of a filter component."""
TIMEOUT = 30.0


class DescribeClientQuotasHandler:
    """Handles DescribeClientQuotas requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: DescribeClientQuotasRequest
    ) -> Steps[DescribeClientQuotasResponse]:
        code = ErrorCode.NONE
        text = None
        entries = None
        try:
            entries = yield from self._entries(
                self._context.metadata.image, _filter(message.components), message.strict
            )
        except KafkaError as error:
            code = error.code
            text = error.message
        return DescribeClientQuotasResponse(error_code=code, error_message=text, entries=entries)

    def _entries(self, image: MetadataImage, wanted: dict[str, object], strict: bool) -> Steps[list[_Entry]]:
        return collect(
            _Entry(
                entity=[
                    _Entry.EntityData(entity_type=part.entity_type, entity_name=part.entity_name)
                    for part in entity
                ],
                values=[_Entry.ValueData(key=key, value=value) for key, value in _in_kafkas_order(quotas)],
            )
            for entity, quotas in image.client_quotas.items()
            if _matches(entity, wanted, strict)
        )


def _in_kafkas_order(quotas: Mapping[str, float]) -> list[tuple[str, float]]:
    """Kafka lists the values in the order of a `HashMap`, and the tests of its clients compare lists.

    That order is alphabetical, except that `producer_byte_rate` comes last, or first if all four are set.
    """
    producers_place = -1 if len(quotas) == 4 else 1
    return sorted(
        quotas.items(), key=lambda quota: (producers_place * (quota[0] == QuotaKind.PRODUCE.value), quota)
    )


_ANY_NAME = object()


def _filter(components: list[DescribeClientQuotasRequest.ComponentData]) -> dict[str, object]:
    """The filter for each entity type: a name, None for the default entity, or _ANY_NAME."""
    wanted: dict[str, object] = {}
    for component in components:
        kind = component.entity_type
        if not kind:
            raise _invalid("Invalid empty entity type.")
        if kind in wanted:
            raise _invalid(f"Entity type {kind} cannot appear more than once in the filter.")
        if kind not in (USER, CLIENT_ID, IP):
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"Unsupported entity type {kind}")
        if component.match_type not in (EXACT, DEFAULT, ANY):
            raise _invalid(f"Unknown match type {component.match_type}")
        if (component.match_type == EXACT) != (component.match is not None):
            raise _invalid(
                "A match string is required for an exact match, and not allowed for other match types."
            )
        wanted[kind] = _ANY_NAME if component.match_type == ANY else component.match
    if IP in wanted and len(wanted) > 1:
        raise _invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user "
            "or clientId filter component."
        )
    return wanted


def _matches(entity: QuotaEntity, wanted: dict[str, object], strict: bool) -> bool:
    names = dict(entity)
    if strict and len(names) != len(wanted):
        return False
    return all(kind in names and name in (_ANY_NAME, names[kind]) for kind, name in wanted.items())


def _invalid(problem: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, problem)


class AlterClientQuotasHandler:
    """Forwards to the controller, and responds once this broker's metadata have the change."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: AlterClientQuotasRequest
    ) -> AlterClientQuotasResponse:
        entries = await self._context.turns.finish(collect_nested(map(_alteration, message.entries)))
        try:
            results = await self._alter(AlterClientQuotas(tuple(entries), message.validate_only))
        except KafkaError as error:
            results = tuple(
                await self._context.turns.collect(
                    QuotaResult(entry.entity, error.code, error.message or None) for entry in entries
                )
            )
        return AlterClientQuotasResponse(
            entries=await self._context.turns.finish(collect_nested(map(_altered_entry, results)))
        )

    async def _alter(self, command: AlterClientQuotas) -> tuple[QuotaResult, ...]:
        reply = await self._context.controller.call(command, TIMEOUT)
        assert isinstance(reply, AlterClientQuotasReply)
        offset = reply.offset
        await self._context.metadata.wait_until(lambda image: image.offset >= offset, TIMEOUT)
        return reply.entries


def _alteration(entry: AlterClientQuotasRequest.EntryData) -> Steps[QuotaAlteration]:
    entity = yield from collect(QuotaEntityPart(part.entity_type, part.entity_name) for part in entry.entity)
    ops = yield from collect(QuotaOp(op.key, None if op.remove else op.value) for op in entry.ops)
    return QuotaAlteration(tuple(entity), tuple(ops))


def _altered_entry(result: QuotaResult) -> Steps[AlterClientQuotasResponse.EntryData]:
    """Kafka lists `client-id` before `user`, whatever the request's order. Stored entities do so too."""
    make = AlterClientQuotasResponse.EntryData
    entity = yield from collect(
        make.EntityData(entity_type=part.entity_type, entity_name=part.entity_name) for part in result.entity
    )
    entity.sort(key=attrgetter("entity_type"))
    return make(error_code=result.error_code, error_message=result.error_message, entity=entity)
