"""A cluster of `dev` that is ready to start, and the resources that it begins with."""

import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from cli.dev.report import Say, warn
from kraft.admin.operations.safe_text import counted
from kraft.launch.children import StartError
from kraft.launch.local_cluster import LocalCluster

if TYPE_CHECKING:
    from cli.frame.invocation import Invocation
    from cli.image.first_topics import FirstTopic

_REQUEST_SECONDS: Final = 60.0
"""The time for each request. A build machine may be busy."""


class PreparedCluster(msgspec.Struct, frozen=True):
    """`dev` may do everything at `admin_address`, with the client settings in the file `admin_login`.

    `compatibility` is the level of the schema registry.
    """

    cluster: LocalCluster
    admin_address: str
    admin_login: Path | None = None
    topics: tuple[FirstTopic, ...] = ()
    compatibility: str = ""

    @asynccontextmanager
    async def session(self) -> AsyncIterator[Invocation]:
        """A connection to the running cluster. Raises OperationError."""
        from cli.frame.connection import ConnectionOptions
        from cli.frame.invocation import Invocation
        from cli.terminal.streams import Terminal

        options = ConnectionOptions(self.admin_address, None, self.admin_login, timeout=_REQUEST_SECONDS)
        session = Invocation(Terminal(sys.stderr, sys.stderr, sys.stdin), options)
        async with session.resources:
            await session.connect(retry=True)
            yield session

    async def set_up(self, say: Say) -> None:
        """Create the missing topics. As in a container, a refused topic stops nothing. Raises StartError."""
        if not self.topics and not self.compatibility:
            return
        from kraft.admin.operations.errors import FAILURES, explain_failure
        from kraft.admin.operations.schemas.settings import store_settings
        from kraft.sdk.schemas.api import DEFAULT_CONTEXT

        try:
            async with self.session() as session:
                if self.compatibility:
                    await store_settings(
                        session.target, DEFAULT_CONTEXT, {"compatibility": self.compatibility}
                    )
                if self.topics:
                    say(f"{counted(await self._create_topics(session), 'topic')} of the file ready")
        except FAILURES as failure:
            raise StartError(f"cannot set up the file's cluster: {explain_failure(failure)}") from None

    async def _create_topics(self, session: Invocation) -> int:
        from kraft.admin.operations.topics.batches import create_topics, new_topic
        from kraft.admin.operations.topics.lookup import wait_for_topic

        wanted = {topic.name: new_topic(*topic) for topic in reversed(self.topics)}  # the first command wins
        refused = await create_topics(session.target, list(wanted.values()), validate_only=False)
        for name, error in refused.items():
            warn(f"topic {name} is not created: {error}")
        for name in wanted.keys() - refused.keys():
            await wait_for_topic(session.target, name, lambda topic: topic is not None)
        return len(wanted) - len(refused)
