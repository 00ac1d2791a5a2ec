"""The changes by which a registry takes over another registry, and the JSON of `POST /schemas/import`."""

from collections.abc import Iterator
from typing import Annotated, Final

from msgspec import Meta, Struct

from kafkawire.private.registry_values import MAX_NUMBER, Config, Content, context_of, qualified

MAX_CHANGES: Final = 200
"""Changes of one request."""

Place = tuple[str, int]
"""A subject and a version."""


class PutVersion(Struct, frozen=True, tag=True):
    """Store a version as it is, or change `is_deleted`. Its references should come first."""

    subject: str
    version: int
    id: int
    content: Content
    guid: str | None = None
    is_deleted: bool = False

    def __str__(self) -> str:
        return f"version {self.version} of {self.subject[:200]!r} with id {self.id}"

    @property
    def place(self) -> Place:
        return qualified(self.subject), self.version

    def targets(self) -> Iterator[Place]:
        """The versions that this version refers to."""
        context = context_of(qualified(self.subject))
        return (
            (qualified(reference.subject, context), reference.version)
            for reference in self.content.references
        )


class PutConfig(Struct, frozen=True, tag=True):
    """Replace or remove the config of a subject or a context."""

    scope: str
    config: Config | None

    def __str__(self) -> str:
        return f"the config of {self.scope[:200] or ':.:'!r}"


class ReserveIds(Struct, frozen=True, tag=True):
    """Keep the registrations of a context from the ids up to `highest`."""

    context: str
    highest: Annotated[int, Meta(ge=0, le=MAX_NUMBER)]

    def __str__(self) -> str:
        return f"the ids of {self.context[:200] or ':.:'!r} up to {self.highest}"


Change = PutVersion | PutConfig | ReserveIds


class ImportRequest(Struct, frozen=True):
    """Make changes in order, up to the first refusal. A preview checks each change against today's state."""

    changes: Annotated[tuple[Change, ...], Meta(max_length=MAX_CHANGES)]
    is_preview: bool = False


class Outcome(Struct, frozen=True, omit_defaults=True):
    """The result of a change. `flaw` is the reason why the parser refuses a schema that was stored anyway."""

    is_new: bool = False
    refusal: str = ""
    flaw: str = ""
