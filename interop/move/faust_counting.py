"""Counts numbers by their last digit in a Faust table: `faust_counting.py BOOTSTRAP GROUP INPUT OUTPUT`.

The output is that of stack/Counting.java: with exact counts, the input 0 to N gives 0 to N. The table lives
in memory, so each start recovers the counts from the changelog topic.
"""

import sys
from collections.abc import AsyncIterable

import faust


def count_numbers(bootstrap: str, group: str, source: str, destination: str) -> None:
    """Run a worker until SIGTERM. The input has three partitions, and the last digit as its key."""
    brokers = [f"kafka://{address}" for address in bootstrap.split(",")]
    app = faust.App(group, broker=brokers, topic_partitions=3, web_enabled=False)
    counts = app.Table("counts", default=int)
    output = app.topic(destination)

    async def count(numbers: AsyncIterable[int]) -> None:
        async for number in numbers:
            digit = number % 10
            earlier = counts[str(digit)]
            counts[str(digit)] = earlier + 1
            await output.send(value=10 * earlier + digit)

    async def hold_input(*_: object, **__: object) -> None:
        """Stop the input until Faust starts it again.

        After a table's recovery, Faust 0.15.3 resumes its input, seeks, and then empties its queues. With any
        broker, that drops the records which have arrived during the seek.
        """
        app.consumer.stop_flow()

    app.on_rebalance_complete.connect(hold_input, weak=False)
    app.agent(app.topic(source, key_type=bytes))(count)
    faust.Worker(app, loglevel="info", redirect_stdouts=False).execute_from_commandline()


if __name__ == "__main__":
    count_numbers(*sys.argv[1:])
