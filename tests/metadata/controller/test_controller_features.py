"""Finalizing features is atomic per request and needs support from every broker."""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from kafkawire.versions.admin import UpgradeType
from kafkawire.versions.features import FEATURES, Feature
from metadata.controller.commands.all_commands import EmptyReply
from metadata.controller.commands.feature_commands import FeatureUpdate, UpdateFeatures
from metadata.levels import BROKER_FEATURES, level_of
from metadata.records import SupportedFeature

UP, SAFE, UNSAFE = UpgradeType


@pytest.fixture
def featured(make_cluster: Callable[..., Any]) -> Any:
    """Brokers 1 and 2, which support levels of x up to 3 and up to 2."""
    cluster = make_cluster()
    for broker_id, high in ((1, 3), (2, 2)):
        features = (*BROKER_FEATURES, SupportedFeature("x", 1, high))
        registration = replace(cluster.registration(broker_id), features=features)
        cluster.epochs[broker_id] = cluster.ask(registration).broker_epoch
    return cluster


def update(*updates: tuple[str, int, int], validate_only: bool = False) -> UpdateFeatures:
    return UpdateFeatures(tuple(FeatureUpdate(*each) for each in updates), validate_only)


def test_a_level_goes_up_and_down_and_away(featured: Any) -> None:
    for level, kind in ((1, UP), (2, UP), (2, UP), (1, SAFE), (0, UNSAFE)):
        assert featured.ask(update(("x", level, kind))) == EmptyReply()
        assert featured.image.features.get("x", 0) == level


@pytest.mark.parametrize(
    ("level", "kind"),
    [(3, UP), (-1, UP), (1, SAFE), (1, 0), (1, 4), (1, -1)],
    ids=["too high for one", "negative", "up by downgrade", "no kind", "unknown kind", "negative kind"],
)
def test_invalid_feature_updates_are_refused(featured: Any, level: int, kind: int) -> None:
    assert featured.refused(update(("x", level, kind))).code is ErrorCode.INVALID_UPDATE_VERSION


def test_a_downgrade_must_be_explicit(featured: Any) -> None:
    featured.ask(update(("x", 2, UP)))
    assert featured.refused(update(("x", 1, UP))).code is ErrorCode.INVALID_UPDATE_VERSION


@pytest.mark.parametrize("level", [0, 1])
def test_a_feature_that_nobody_has(featured: Any, level: int) -> None:
    error = featured.refused(update(("x", 1, UP), ("y", level, UP)))
    assert error.code is ErrorCode.INVALID_UPDATE_VERSION
    assert "feature y" in error.message


def test_each_feature_once(featured: Any) -> None:
    assert featured.refused(update(("x", 1, UP), ("x", 2, UP))).code is ErrorCode.INVALID_REQUEST


def test_validation_changes_nothing(featured: Any) -> None:
    before = featured.image
    assert featured.ask(update(("x", 1, UP), validate_only=True)) == EmptyReply()
    assert featured.image is before


@pytest.mark.parametrize("feature", FEATURES, ids=lambda each: each.name)
def test_each_of_kafkas_features_takes_each_of_its_levels(featured: Any, feature: Feature) -> None:
    name = feature.name
    top = feature.finalized
    before = featured.image
    assert featured.ask(update((name, top, UP))) == EmptyReply()
    for kind in UpgradeType:
        assert featured.refused(update((name, top + 1, kind))).code is ErrorCode.INVALID_UPDATE_VERSION
    assert featured.image is before
    for level, kind in (*((each, SAFE) for each in reversed(range(top))), (top, UP)):
        featured.ask(update((name, level, kind)))
        assert level_of(featured.image, name) == level
