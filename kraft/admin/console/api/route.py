"""A row of the route table. The handler's annotations and docstring complete the row."""

import inspect
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from enum import Enum
from functools import cached_property
from types import UnionType
from typing import Annotated, Literal, get_args, get_type_hints

import msgspec

from kraft.admin.console.guard import JSON
from kraft.admin.console.permissions import ResourceAction

ResourceName = Annotated[str, msgspec.Meta(min_length=1, max_length=1000)]
ClientName = Annotated[str, msgspec.Meta(max_length=2**15 - 1)]
"""A name that a client chooses, such as a group id. Kafka allows any string, even the empty string."""
ShortText = Annotated[str, msgspec.Meta(max_length=4000)]
ProtectedName = Annotated[ShortText, msgspec.Meta(description="The name of a protected cluster.")]
Index = Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)]


class RouteArguments(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The parameters of a route's path, together with the query of a GET or the body of a POST."""


class StreamedBody(msgspec.Struct, frozen=True):
    """A response that is sent while it is produced. With a `filename`, a browser saves the response."""

    media_type: str
    chunks: AsyncGenerator[bytes]
    filename: str | None = None


class Audience(Enum):
    """The callers of a route that needs no fixed permission."""

    ANYONE = "anyone"
    """Also a caller without a login. Such a route cannot reach the cluster."""
    USERS = "users"
    """Each user. The route shows nothing of the cluster, or its permissions depend on the data."""


class ApiRoute(msgspec.Struct, frozen=True, dict=True):
    """A route with its handler: `async def handler(call: ApiCall, given: RouteArguments) -> Struct`."""

    method: Literal["GET", "POST"]
    path: str
    handler: Callable[..., Awaitable[object]]
    needs: tuple[ResourceAction, ...] | Audience
    """The actions that the route needs."""
    writes: bool = False
    """Whether the route changes the cluster, and so needs a writable console."""
    connects: bool = True
    streams: Mapping[str, object] = {}
    """The media types of the handler's StreamedBody, each with the type of a line."""

    def __post_init__(self) -> None:
        if not self.needs:
            raise ValueError(f"{self.method} {self.path} declares neither a permission nor an audience")
        if self.needs is Audience.ANYONE and (self.connects or self.writes):
            raise ValueError(f"{self.method} {self.path} would reach the cluster without a login")

    @property
    def actions(self) -> tuple[ResourceAction, ...]:
        return () if isinstance(self.needs, Audience) else self.needs

    @cached_property
    def arguments(self) -> type[RouteArguments]:
        arguments: type[RouteArguments] = get_type_hints(self.handler).get("given", RouteArguments)
        return arguments

    @cached_property
    def results(self) -> dict[str, list[object]]:
        """The possible types of the response, or of its lines, by media type."""
        returned = get_type_hints(self.handler)["return"]
        types = get_args(returned) if isinstance(returned, UnionType) else [returned]
        whole = [kind for kind in types if kind is not StreamedBody]
        return ({JSON: whole} if whole else {}) | {media: [line] for media, line in self.streams.items()}

    @property
    def documentation(self) -> str:
        return inspect.getdoc(self.handler) or ""

    @cached_property
    def path_parameters(self) -> list[str]:
        return re.findall(r"{(\w+)}", self.path)
