"""Reads and changes the cluster's feature levels (KIP-584)."""

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.frequent.client_versions import ApiVersionsRequest, BrokerVersions
from kafkawire.protocol.cluster.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from kafkawire.versions.admin import UpgradeType
from kraft.admin.operations.cluster.rising_minimums import SAFE_DEFAULTS_LEVEL, rising_minimums
from kraft.admin.operations.errors import check, not_found
from kraft.admin.operations.requests import ask_all, ask_controller, timeout_ms, wait_until_visible
from kraft.admin.operations.target import Target

_VERSIONS: Final = ApiKey.API_VERSIONS, ApiVersionsRequest("kraft-admin", "1"), BrokerVersions
_PREFACE: Final = "The update failed for all features since the following feature had an error: "


class ClusterFeature(msgspec.Struct, frozen=True):
    """A feature's finalized level, and the levels that all responding brokers support. Level 0 is off."""

    name: str
    level: int
    min_level: int
    max_level: int


class FeatureList(msgspec.Struct, frozen=True):
    """Features by name. `releases` groups the brokers with the same versions of requests and features."""

    features: tuple[ClusterFeature, ...] = ()
    releases: tuple[tuple[int, ...], ...] = ()
    gaps: tuple[str, ...] = ()


class FeaturePlan(msgspec.Struct, frozen=True):
    """A change of level that the controller has validated.

    The `min.insync.replicas` of the `rising_topics` becomes `rising_to` with this level.
    """

    name: str
    before: int
    after: int
    upgrade_type: UpgradeType
    rising_topics: tuple[str, ...] = ()
    rising_to: int = 2


async def list_features(target: Target) -> FeatureList:
    """Ask every broker. Raises OperationError if no broker responds."""
    return feature_list(*await _ask_brokers(target))


async def _ask_brokers(target: Target) -> tuple[Mapping[int, BrokerVersions], tuple[str, ...]]:
    asked = await ask_all(target, *_VERSIONS)
    if asked.failures and not asked.responses:
        raise next(iter(asked.failures.values()))
    return asked.responses, asked.gaps


def feature_list(responses: Mapping[int, BrokerVersions], gaps: tuple[str, ...] = ()) -> FeatureList:
    """Combine the responses of brokers."""
    levels = {name: level for response in responses.values() for name, level in response.features}
    ranges = [
        {name: (low, high) for name, low, high in response.supported_features}
        for response in responses.values()
    ]
    features = []
    for name in sorted(set(levels).union(*ranges)):
        lows, highs = zip(*(broker_ranges.get(name, (0, 0)) for broker_ranges in ranges), strict=True)
        features.append(ClusterFeature(name, levels.get(name, 0), max(lows), min(highs)))
    # Configuration can switch whole APIs off, so only the APIs of all brokers are compared.
    served = [{key for key, _, _ in response.versions} for response in responses.values()]
    releases: dict[object, list[int]] = {}
    for broker_id, response in responses.items():
        versions = frozenset(api for api in response.versions if all(api[0] in keys for keys in served))
        releases.setdefault((versions, frozenset(response.supported_features)), []).append(broker_id)
    return FeatureList(tuple(features), tuple(map(tuple, releases.values())), gaps)


async def plan_feature_change(
    target: Target, name: str, level: int | None, upgrade_type: UpgradeType
) -> FeaturePlan:
    """Preview a new level; None is the highest supported level."""
    known = {upgrade.name: upgrade for upgrade in await _highest_upgrades(target)}
    if name not in known:
        raise not_found("feature", name, known)
    plan = FeaturePlan(name, known[name].before, known[name].after if level is None else level, upgrade_type)
    if plan.before != plan.after:
        await _update(target, [plan], validate_only=True)
    return await _with_rising_topics(target, plan)


async def plan_upgrade(target: Target) -> tuple[FeaturePlan, ...]:
    """Preview the highest level of each feature that is below that level."""
    plans = tuple(upgrade for upgrade in await _highest_upgrades(target) if upgrade.before < upgrade.after)
    if plans:
        await _update(target, plans, validate_only=True)
    return tuple([await _with_rising_topics(target, plan) for plan in plans])


async def _with_rising_topics(target: Target, plan: FeaturePlan) -> FeaturePlan:
    if plan.name == "cluster.version" and plan.before < SAFE_DEFAULTS_LEVEL <= plan.after:
        rise = await rising_minimums(target)
        return replace(plan, rising_topics=rise.topics, rising_to=rise.minimum)
    return plan


async def _highest_upgrades(target: Target) -> list[FeaturePlan]:
    """Each feature up to the highest level of any broker, so that the controller names the older brokers."""
    responses, _ = await _ask_brokers(target)
    ranges = [feature for response in responses.values() for feature in response.supported_features]
    return [
        FeaturePlan(
            feature.name,
            feature.level,
            max([feature.level, *(high for name, _, high in ranges if name == feature.name)]),
            UpgradeType.UPGRADE,
        )
        for feature in feature_list(responses).features
    ]


async def apply_feature_change(target: Target, *plans: FeaturePlan) -> None:
    """Finalize the levels together, and wait until the brokers show the levels."""
    await _update(target, plans, validate_only=False)
    await wait_until_visible(
        target,
        *_VERSIONS,
        lambda shown: all(dict(shown.features).get(plan.name, 0) == plan.after for plan in plans),
    )


async def _update(target: Target, plans: Sequence[FeaturePlan], *, validate_only: bool) -> None:
    make = UpdateFeaturesRequest.FeatureUpdateKey
    updates = [make(plan.name, plan.after, upgrade_type=plan.upgrade_type) for plan in plans]
    request = UpdateFeaturesRequest(timeout_ms(target), updates, validate_only)
    response = await ask_controller(
        target,
        ApiKey.UPDATE_FEATURES,
        request,
        UpdateFeaturesResponse,
        since=1,
        codes=lambda got: [got.error_code],
    )
    reason = (response.error_message or "").removeprefix(_PREFACE)
    check(response.error_code, reason, "See `kraft features list`.", needs="ALTER")
    for result in response.results:
        check(result.error_code, result.error_message, "See `kraft features list`.")
