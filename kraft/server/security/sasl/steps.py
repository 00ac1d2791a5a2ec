"""What a mechanism says to a client's message: a reply, a verdict, or slow work for the shell."""

from collections.abc import Callable
from typing import Final, Protocol

import msgspec

from metadata.image import ScramKey

OTHER_AUTHORIZATION_ID: Final = (
    "Authentication failed: Client requested an authorization id that is different from username"
)


class LoginIdentity(msgspec.Struct, frozen=True):
    """Who has logged in, and what the login rests on."""

    principal: str
    """`User:name`."""
    expires_ms: int | None = None
    """When the token expires, in milliseconds since 1970."""
    credential: ScramKey | None = None
    token_id: str | None = None
    """The id of a delegation token."""
    created_offset: int = -1
    """When `credential` was created."""


class Challenge(msgspec.Struct, frozen=True):
    """The client must send another message."""

    reply: bytes
    refusal: LoginRefused | None = None
    """Set if the reply explains a failure, which the client only has to acknowledge (RFC 7628)."""


class Accepted(msgspec.Struct, frozen=True):
    """The login has succeeded."""

    identity: LoginIdentity
    reply: bytes | None = b""
    """None if the mechanism ends with the client's message. A client of bare frames then expects no frame."""


class LoginRefused(msgspec.Struct, frozen=True):
    """The login has failed. `reason` is for the operator, and may tell whether a user exists."""

    reason: str
    user: str = ""
    """The name that the client has claimed."""
    told: str = ""
    """The text for the client. Empty stands for Kafka's sentence about invalid credentials."""
    is_temporary: bool = False
    """Whether the node cannot decide now. The client then gets no error code, and so tries again."""


Outcome = Challenge | Accepted | LoginRefused


class Derive(msgspec.Struct, frozen=True):
    """Call `work`, which derives a key or reads a keytab, off the event loop. Then go on with `then`."""

    work: Callable[[], object]
    then: Callable[[], Outcome]


class Verify(msgspec.Struct, frozen=True):
    """Verify a bearer token, which may need the provider's keys, and pass the verdict to `then`."""

    token: str
    then: Callable[[LoginIdentity | LoginRefused], Outcome]

    def __repr__(self) -> str:
        return "Verify(***)"


Step = Outcome | Derive | Verify


class Mechanism(Protocol):
    """The server's side of one login."""

    def respond(self, message: bytes) -> Step:
        """Take the client's next message. Never raises, whatever the bytes are."""
