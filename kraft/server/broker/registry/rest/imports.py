"""The route of `kraft schemas import`. Confluent's mode IMPORT takes neither deleted nor invalid versions."""

import asyncio

from coordinator.schemas.errors import Code, RegistryError
from kafkawire.access.acls import AclOperation
from kafkawire.private.registry_import import ImportRequest, Outcome
from kraft.server.broker.registry.adopting import Adoption
from kraft.server.broker.registry.rest.call import Call


async def take_over(call: Call) -> list[Outcome]:
    """See `ImportRequest`. Needs ALTER on the cluster, which can grant every other right."""
    call.rights.require(AclOperation.ALTER, "")
    call.visit.check_unmirrored()
    if call.context:
        raise RegistryError(Code.BAD_REQUEST, "An import keeps its contexts. Use a URL without /contexts.")
    asked = call.decoded(ImportRequest, Code.BAD_REQUEST)
    adoption = Adoption(call.visit, call.parser)
    outcomes = []
    for change in asked.changes:
        try:
            records, flaw = await adoption.decide(change, is_preview=asked.is_preview)
            if records and not asked.is_preview:
                call.visit.check_unmirrored()
                call.change(AclOperation.ALTER, "", f"import {change}", records)
            outcomes.append(Outcome(bool(records), flaw=flaw))
        except RegistryError as error:
            outcomes.append(Outcome(refusal=error.message))
            if not asked.is_preview:
                break
        await asyncio.sleep(0)
    return outcomes
