"""Recognizes a protected cluster, however a command has reached the cluster."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from cli.contexts.store import ClusterContext, editing_contexts, load_contexts
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.target import Target
from kraft.client.cluster import parse_bootstrap

_LOOPBACK: Final = {"127.0.0.1": "localhost", "::1": "localhost"}


def protecting_context(target: Target) -> ClusterContext | None:
    """The protected context that has the target's cluster id, or the address of any of its brokers."""
    advertised = ((broker.host, broker.port) for broker in target.cluster.brokers.values())
    reached = _comparable([*parse_bootstrap(target.address), *advertised])
    for context in load_contexts().contexts:
        if not context.protected:
            continue
        has_same_id = context.cluster_id is not None and context.cluster_id == target.cluster.cluster_id
        if has_same_id or reached & _comparable(parse_bootstrap(Target(context.address).address)):
            return context
    return None


def context_in_force(target: Target, chosen: ClusterContext | None) -> ClusterContext:
    """The context that protects the cluster, the chosen context, or a context named after the address."""
    if chosen is not None and chosen.protected:
        return chosen
    return protecting_context(target) or chosen or ClusterContext(target.address, target.address)


def check_cluster_id(context: ClusterContext, target: Target) -> list[str]:
    """Remember a protected context's first cluster id. Returns a warning for any other id.

    The first id stays, because an address such as a tunnel's may lead elsewhere for a while.
    """
    reached = target.cluster.cluster_id
    if not context.protected or context.address != target.address or context.cluster_id == reached:
        return []
    if context.cluster_id is None:
        remember_cluster_id(context, target)
        return []
    advice = shell_safe(t"If the cluster was replaced, run `kraft context alter {context.name} --protected`.")
    return [f"{context.name} is cluster {context.cluster_id}, but its address leads to {reached}. {advice}"]


def remember_cluster_id(context: ClusterContext, target: Target) -> None:
    """Store the target's cluster id in the context."""
    with suppress(OSError), editing_contexts() as stored:  # a read-only file still protects by address
        if context in stored.contexts:
            stored.put(replace(context, cluster_id=target.cluster.cluster_id))


def _comparable(addresses: Iterable[tuple[str, int]]) -> set[tuple[str, int]]:
    return {(_LOOPBACK.get(host, host.lower().rstrip(".")), port) for host, port in addresses}
