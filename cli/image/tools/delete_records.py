"""`kafka-delete-records`: deletes the records before the offsets of a file."""

from cli.image.tools.frame import ToolParser, run_connected
from cli.image.tools.partition_files import ListedPartition, read_partitions
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import LATEST
from kraft.admin.operations.topics.removal import apply_truncation, plan_truncation


class _Cut(ListedPartition):
    offset: int


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status. As in Kafka, the failure of a partition is only printed."""
    parser = ToolParser("kafka-delete-records", "kraft topics truncate")
    parser.add_connection()
    parser.add_argument("--offset-json-file", required=True, metavar="FILE")
    options = parser.read(arguments)

    async def work(target: Target) -> None:
        cuts = read_partitions(options.offset_json_file, _Cut)
        print("Executing records delete operation\nRecords delete operation completed:")
        for cut in cuts:
            print(f"partition: {cut.topic}-{cut.partition}\t{await _outcome(target, cut)}")

    return run_connected(options, work)


async def _outcome(target: Target, cut: _Cut) -> str:
    before = None if cut.offset == LATEST else cut.offset
    try:
        plan = await plan_truncation(target, cut.topic, partitions=[cut.partition], before_offset=before)
        await apply_truncation(target, plan)
    except OperationError as error:
        return f"error: {error.reason}"
    return f"low_watermark: {plan.partitions[0].new_start_offset}"
