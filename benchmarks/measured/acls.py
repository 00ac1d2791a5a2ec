"""The CPU that 10,000 ACLs add to a small produce request.

Two brokers run side by side, one with an authorizer and one without. They get the requests of
`small_requests` in turns of a few hundredths of a second, so both meet the same noise. A pair's ratio is the
median over its turns. Two processes differ by their memory layout alone, so the figure is the median of
several pairs.
"""

import asyncio
import contextlib
import statistics
from collections.abc import AsyncIterator, Callable, Mapping, Sequence

from benchmarks import clients
from benchmarks.bench import Bench, node_pids
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure, shown
from benchmarks.machine import cpu_of
from benchmarks.measured.small_requests import BURST, TOPIC, pipeline, size_of_response
from benchmarks.parts.wire import Wire
from kafkawire.access.acls import Acl, AclOperation, PatternType, Permission, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from metadata.configs.acl_keys import STANDARD_AUTHORIZER

RULES = 10_000
RULES_PER_REQUEST = 1000
REQUESTS_PER_TURN = 40 * BURST
WITH_AUTHORIZER = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
"""The cluster stays open for creating the ACLs. The topic has ACLs, so a rule decides each write."""

Turn = Callable[[], float]
"""Sends the requests of one turn, and returns the broker's CPU seconds."""


def rules() -> list[Acl]:
    """The producer's grant by prefix, among literal, prefixed and denying rules of 100 other users."""
    write = AclOperation.WRITE
    allow = Permission.ALLOW
    own = Acl(ResourceType.TOPIC, TOPIC[:2], PatternType.PREFIXED, "User:ANONYMOUS", "*", write, allow)
    others = (
        Acl(
            ResourceType.TOPIC,
            TOPIC if number < 100 else f"{TOPIC}-{number}",
            PatternType.PREFIXED if number % 2 else PatternType.LITERAL,
            f"User:user-{number % 100}",
            "*",
            write,
            allow if number % 10 else Permission.DENY,
        )
        for number in range(RULES - 1)
    )
    return [own, *others]


def create_rules(wire: Wire) -> None:
    """Store the ACLs."""
    creations = [CreateAclsRequest.AclCreation(*acl) for acl in rules()]
    for first in range(0, RULES, RULES_PER_REQUEST):
        request = CreateAclsRequest(creations[first : first + RULES_PER_REQUEST])
        if any(result.error_code for result in wire.call(ApiKey.CREATE_ACLS, 3, request).results):
            raise ClientFailedError("an ACL was not created")


@contextlib.asynccontextmanager
async def broker(bench: Bench, settings: Mapping[str, str]) -> AsyncIterator[Turn]:
    """Run a warmed-up broker. With settings, the broker gets the ACLs."""
    async with bench.cluster(1, 1, settings) as cluster:
        bootstrap = cluster.plan.bootstrap
        await asyncio.to_thread(clients.create_topic, bootstrap, TOPIC)
        (pid,) = node_pids(cluster).values()
        host, _, port = bootstrap.partition(":")
        with Wire(host, int(port)) as wire:
            if settings:
                await asyncio.to_thread(create_rules, wire)
            response_size = await asyncio.to_thread(size_of_response, wire)
            turns = 0

            def turn() -> float:
                nonlocal turns
                turns += 1
                before = cpu_of(pid).total
                pipeline(wire, REQUESTS_PER_TURN, response_size)
                return cpu_of(pid).total - before

            await asyncio.to_thread(turn)
            yield turn
        sent = 1 + turns * REQUESTS_PER_TURN
        await asyncio.to_thread(clients.require_stored, bootstrap, TOPIC, partitions=1, sent=sent)


def take_turns(plain: Turn, guarded: Turn, count: int) -> list[tuple[float, float]]:
    """The CPU seconds of both brokers in each round. The brokers take turns in going first."""
    return [(plain(), guarded()) if number % 2 else (guarded(), plain())[::-1] for number in range(count)]


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure several pairs of brokers."""
    pairs = bench.rounds(15, 3)
    rounds = bench.rounds(60, 20)
    added = []
    costs = []
    for number in range(pairs):
        async with broker(bench, {}) as plain, broker(bench, WITH_AUTHORIZER) as guarded:
            seconds = await asyncio.to_thread(take_turns, plain, guarded, rounds)
        added.append(100 * statistics.median(own / other - 1 for other, own in seconds))
        costs.append(statistics.median(other for other, _ in seconds) / REQUESTS_PER_TURN * 1e6)
        bench.say(f"pair {number + 1} of {pairs}: {added[-1]:+.1f} %")
    low, median, high = statistics.quantiles(added, method="inclusive")
    note = (
        f"quartiles {low:.1f} and {high:.1f}; {shown(statistics.median(costs))} CPU-µs without an authorizer"
    )
    return [Figure("small produce request, CPU added by 10,000 ACLs", median, "%", note=note)]
