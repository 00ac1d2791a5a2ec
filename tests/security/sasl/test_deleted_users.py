"""A broker that lags sees a user's deletion together with later changes, or not yet."""

import hashlib

import pytest

from kafkawire.errors import KafkaError
from kraft.process.clock import SystemClock
from kraft.server.config import Secret
from kraft.server.config.sasl_model import SaslConfig
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.sasl.steps import LoginIdentity
from metadata.controller.commands.client_commands import (
    AlterUserScramCredentials,
    ScramDeletion,
    ScramUpsertion,
)
from metadata.controller.commands.token_commands import CreateDelegationToken
from metadata.controller.decision import ControllerConfig, View
from metadata.controller.settings.scram import alter_credentials, credentials_of
from metadata.controller.settings.tokens import DelegationTokens
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.levels import CLUSTER_VERSION, Level
from metadata.records import FeatureLevelRecord, ScramMechanism
from metadata.replay import replay
from metadata.serde import to_wire

HISTORIES = [
    pytest.param(["new", "newer"], False, id="new passwords"),
    pytest.param([None], True, id="deleted"),
    pytest.param([None, "new"], True, id="deleted and created"),
    pytest.param([None, "old", "new"], True, id="deleted, created and changed"),
]


def after(image: MetadataImage, passwords: list[str | None]) -> MetadataImage:
    """The image after the controller has set each password of joe. None deletes the user."""
    for password in passwords:
        if password is None:
            command = AlterUserScramCredentials((ScramDeletion("joe", ScramMechanism.SHA_256),), ())
        else:
            salted = hashlib.pbkdf2_hmac("sha256", password.encode(), b"salt", 4096)
            change = ScramUpsertion("joe", ScramMechanism.SHA_256, 4096, b"salt", salted)
            command = AlterUserScramCredentials((), (change,))
        with pytest.raises(StopIteration) as decided:
            next(alter_credentials(View(ControllerConfig("c"), image), command))
        image = replay(image, decided.value.value.records, image.next_offset)
    return image


def at_level(image: MetadataImage, level: Level) -> MetadataImage:
    return replay(image, [FeatureLevelRecord(CLUSTER_VERSION, level)], image.next_offset)


@pytest.fixture(params=[Level.QUEUES, Level.BEST_COPY])
def image(request: pytest.FixtureRequest) -> MetadataImage:
    """An image with joe, who was created before or after the upgrade to level 7."""
    return at_level(after(at_level(EMPTY_IMAGE, request.param), ["old"]), Level.BEST_COPY)


def test_a_credential_is_stored_as_by_earlier_releases_below_level_7() -> None:
    (stored,) = credentials_of(after(at_level(EMPTY_IMAGE, Level.QUEUES), ["old", "new"]), "joe")
    assert "created_offset" not in to_wire(stored)


@pytest.mark.parametrize(("passwords", "is_deleted"), HISTORIES)
async def test_a_login_ends_if_its_user_was_deleted_between_two_images(
    image: MetadataImage, passwords: list[str | None], *, is_deleted: bool
) -> None:
    authenticator = Authenticator(SaslConfig(), lambda: image, SystemClock(), Secret("s"))
    login = await authenticator.check_password("joe", "old")
    assert isinstance(login, LoginIdentity)
    image = after(image, passwords)
    assert authenticator.is_revoked(login) == is_deleted


@pytest.mark.parametrize(("passwords", "is_deleted"), HISTORIES)
def test_a_deleted_user_gets_no_token_through_a_broker_that_lags(
    image: MetadataImage, passwords: list[str | None], *, is_deleted: bool
) -> None:
    known = tuple(each.created_offset for each in credentials_of(image, "joe"))
    command = CreateDelegationToken("id", b"", "User:joe", "User:joe", requester_credentials=known)
    image = after(image, passwords)
    tokens = DelegationTokens(ControllerConfig("c"), image, 0.0)
    if is_deleted:
        with pytest.raises(KafkaError, match="has been deleted"):
            tokens.decide(image, command, 0.0, 0)
    else:
        assert tokens.decide(image, command, 0.0, 0).reply.token.owner == "User:joe"
