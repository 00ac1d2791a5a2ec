"""Everything around the program: the cluster with its topics, and the user's commands for outside state."""

import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from functools import partial
from typing import Final

import msgspec

from cli.chaos_app.comparison import CHECK, OutputRecord, Outputs
from cli.chaos_app.errors import UnfitProgramError
from cli.chaos_app.feed import InputRecord
from cli.chaos_app.options import TrialOptions
from cli.chaos_app.processes import ShellResult, run_in_shell
from cli.dev.environment import command_environment
from cli.dev.prepared import PreparedCluster
from cli.dev.resources import DeclaredResources
from kraft.admin.operations.records.decoding.values import MALFORMED, DecodedValue
from kraft.admin.operations.records.producing import TopicWriter
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.launch.children import concurrently
from kraft.system.children import describe_exit
from kraft.testing.observer import Observer
from kraft.testing.real.cleaning import clean, expire_sessions

CLUSTER_SECONDS: Final = 60.0
"""The time for each request to the cluster. A build machine may be busy."""
_NO_EXPIRY: Final = {"retention.ms": "-1"}
"""The input may be an export with old timestamps."""

Send = Callable[[Sequence[InputRecord]], Awaitable[None]]


class Stage:
    """A running cluster. `fixed_sockets` are bound to `--port`, and wait for each run's proxy."""

    def __init__(
        self,
        options: TrialOptions,
        prepared: PreparedCluster,
        target: Target,
        resources: DeclaredResources | None,
        fixed_sockets: Sequence[socket.socket],
    ) -> None:
        self.options = options
        self.fixed_sockets = fixed_sockets
        self._prepared = prepared
        self._target = target
        self._resources = resources
        self._plan = prepared.cluster.plan
        self._observer = Observer(target.cluster, CLUSTER_SECONDS, prepared.cluster.pids)
        self._result_topics = (*options.outputs, *options.comparison.dead_letters)

    @property
    def broker_ports(self) -> list[int]:
        """The brokers' own ports."""
        return [node.kafka_port for node in self._plan.nodes if node.kafka_port is not None]

    def environment(self, bootstrap: str | None = None) -> dict[str, str]:
        """The variables of `kraft dev`. `bootstrap` replaces the brokers' own addresses."""
        return command_environment(os.environ, self._prepared.cluster, bootstrap)

    async def reset_cluster(self) -> None:
        """Delete all groups, and make all topics anew. Schemas stay, since the input has their ids."""
        await clean(self._observer, self._plan.brokers, keeps_schemas=True)
        if self._resources is not None:
            await self._resources.apply(self._prepared)
        admin = self._observer.admin
        wanted = {*self.options.inputs.files, *self._result_topics}
        applied = {topic.name for topic in await admin.topics()}
        create = partial(admin.create_topic, replication_factor=1, configs=_NO_EXPIRY)
        await concurrently([create(name) for name in wanted - applied])
        await self._observer.until(lambda: self._observer.all_report_in_sync(self._plan.brokers, len(wanted)))

    async def reset_outside(self) -> None:
        """Run `--reset`. Raises UnfitProgramError."""
        if self.options.reset is not None:
            _require_success("--reset", await run_in_shell(self.options.reset, self.environment()))

    async def expire_sessions(self, is_alive: Callable[[str], bool]) -> None:
        """End each membership and open transaction, unless its id `is_alive`."""
        await expire_sessions(self._observer, self._plan.brokers, is_alive)

    @asynccontextmanager
    async def sender(self) -> AsyncIterator[Send]:
        """A function that writes input records, and waits until they are stored."""
        async with AsyncExitStack() as stack:
            writers = {
                topic: await stack.enter_async_context(TopicWriter(self._target, topic))
                for topic in self.options.inputs.files
            }

            async def send(records: Sequence[InputRecord]) -> None:
                for record in records:
                    await writers[record.topic].send(record.draft)
                await concurrently([writer.flush() for writer in writers.values()])

            yield send

    async def read_outputs(self, *, is_final: bool) -> Outputs:
        """The committed records of the output topics, and the lines of `--check`.

        Until the program has made its tables, the check may fail. In the final reading, a failure raises
        UnfitProgramError.
        """
        outputs = {topic: await self._read_topic(topic) for topic in self._result_topics}
        if self.options.check is not None:
            result = await run_in_shell(self.options.check, self.environment())
            if is_final:
                _require_success(CHECK, result)
            outputs[CHECK] = [OutputRecord(None, _parsed(line)) for line in result.lines]
        return outputs

    async def _read_topic(self, topic: str) -> list[OutputRecord]:
        scan = await TopicScan.prepare(self._target, RecordQuery(topic))
        records = []
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                for found in await scan.decoder.decode(matches):
                    key = None if found.key.format == "null" else found.key.text
                    records.append(OutputRecord(key, _value_of(found.value)))
        return records


def _require_success(flag: str, result: ShellResult) -> None:
    if result.status:
        complaint = f": {result.complaint.rstrip('.')}" if result.complaint else ""
        raise UnfitProgramError(
            f"{flag} has failed ({describe_exit(result.status)}){complaint}. Correct the command."
        )


def _value_of(decoded: DecodedValue) -> object:
    if decoded.format == "null":
        return None
    if decoded.as_long is not None:
        return decoded.as_long
    return _parsed(decoded.text) if decoded.is_json else decoded.text


def _parsed(text: str) -> object:
    """The document that the text holds, or else the text."""
    try:
        return msgspec.json.decode(text) if text.lstrip().startswith(("{", "[")) else text
    except MALFORMED:
        return text
