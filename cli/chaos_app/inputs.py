"""Reads the input files once, by `kraft produce` itself, and takes the stored records for all runs."""

import io
import sys
from contextlib import aclosing
from pathlib import Path
from typing import Final

from cli.chaos_app.feed import Inputs
from cli.chaos_app.options import InputOptions
from cli.chaos_app.traffic import PartitionName
from cli.commands.records.input_records import InputFormat
from cli.commands.records.options import decoding_of
from cli.commands.records.produce import produce
from cli.dev.report import warn
from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.terminal.streams import Terminal
from kraft.admin.operations.errors import FAILURES, explain_failure, invalid
from kraft.admin.operations.records.json_lines import has_record_fields
from kraft.admin.operations.records.producing import RecordDraft
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.schemas.subjects import require_version, summary_of
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topic

MAX_RECORDS: Final = 100_000
"""Records of one input topic. Each run sends them all, and a few hundred are enough."""
_FEW_RECORDS: Final = 50
_LONGEST_FIRST_LINE: Final = 1024 * 1024


async def load_inputs(target: Target, options: InputOptions) -> Inputs:
    """The records of each partition. The topics must exist, and be empty. Raises OperationError."""
    inputs: dict[PartitionName, list[RecordDraft]] = {}
    for topic, file in options.files.items():
        try:
            await _produce(target, topic, file, options)
            inputs |= await _read_back(target, topic)
        except FAILURES as failure:
            error = explain_failure(failure)
            advice = error.next_step.replace("--input ", "--input-format ")
            raise invalid(f"--input {topic}={file}: {error.reason}", advice) from None
    size = sum(map(len, inputs.values()))
    if size < _FEW_RECORDS:
        warn(f"the input has only {counted(size, 'record')}, which may hide a mistake.")
    return inputs


async def _produce(target: Target, topic: str, file: Path, options: InputOptions) -> None:
    key_format = options.key_format or await _registered_format(target, f"{topic}-key")
    value_format = options.value_format or await _registered_format(target, f"{topic}-value")
    silent = Terminal(io.StringIO(), sys.stderr, io.StringIO())
    session = Invocation(silent, ConnectionOptions(target.address, timeout=target.timeout))
    async with session.resources:
        await session.connect()
        await produce(
            session,
            topic,
            file=file,
            form=_form_of(file, options.form),
            key_field=options.key_field,
            key_format=key_format,
            key_subject=f"{topic}-key" if decoding_of(key_format).schema_file else None,
            value_format=value_format,
            subject=f"{topic}-value" if decoding_of(value_format).schema_file else None,
        )


def _form_of(file: Path, given: InputFormat) -> InputFormat:
    """A line with a key and a value is a record here. `kraft produce` asks, since its topics are real."""
    if given is not InputFormat.AUTO or not file.is_file():
        return given
    with file.open("rb") as lines:
        is_record = has_record_fields(lines.readline(_LONGEST_FIRST_LINE))
    return InputFormat.RECORDS if is_record else given


async def _registered_format(target: Target, subject: str) -> str:
    """The format of the schema that `--apply` has registered, if any."""
    if not await target.registry.versions(subject):
        return "auto"
    return str(summary_of(subject, await require_version(target, subject, None)).format)


async def _read_back(target: Target, topic: str) -> dict[PartitionName, list[RecordDraft]]:
    count = len((await require_topic(target, topic)).partitions)
    scan = await TopicScan.prepare(target, RecordQuery(topic))
    if not 0 < scan.total <= MAX_RECORDS:
        raise invalid(f"the file has {scan.total:,} records", "Give it a few hundred.")
    async with aclosing(scan.matches()) as steps:
        stored = [match async for matches in steps for match in matches]

    partitions: list[list[RecordDraft]] = [[] for _ in range(count)]
    for position, (number, record) in enumerate(stored):
        chosen = position % count if record.key is None else number  # a producer would fill one partition
        draft = RecordDraft(record.value, record.key, tuple(record.headers), chosen, record.timestamp)
        partitions[chosen].append(draft)
    return {PartitionName(topic, number): drafts for number, drafts in enumerate(partitions)}
