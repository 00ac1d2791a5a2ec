"""Makes thumbnails until Ctrl-C or SIGTERM. Start any number of workers: `python thumbnails.py`."""

import asyncio
import contextlib
import os
import signal
from dataclasses import dataclass

import kraft


@dataclass
class Picture:
    name: str
    width: int


async def resize(task: kraft.Task[kraft.PlainKey, Picture]) -> None:
    """Returning accepts the task, and an exception leads to another attempt."""
    picture = task.value
    if picture.width < 1:
        task.reject()  # another attempt would not help
        return
    await asyncio.sleep(0.1)  # stands for the work
    print(f"{picture.name} is {picture.width} pixels wide, in attempt {task.delivery_count}")


async def serve(servers: str, *, until_end: bool = False) -> None:
    """Resize up to 50 pictures at once. Failed pictures end in the topic `dlq.thumbnails`."""
    async with kraft.connect(servers, client_id="thumbnails") as k:
        pictures = k.topic("pictures", value=Picture)
        await pictures.create(exist_ok=True)
        async with pictures.queue("thumbnails", attempts=3) as queue:
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, queue.stop)
            await queue.handle(resize, concurrency=50, until_end=until_end)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092")))
