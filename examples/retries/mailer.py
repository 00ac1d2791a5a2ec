"""Delivers mail until Ctrl-C, and sets undeliverable mail aside in `mail.failed`: `python mailer.py`."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import kraft


@dataclass
class Mail:
    to: str
    text: str


async def serve(servers: str, deliver: Callable[[Mail], Awaitable[None]]) -> None:
    """Deliver up to ten mails at once. Mails with the same key keep their order."""
    async with kraft.connect(servers, client_id="mailer") as k:
        mail = k.topic("mail", value=Mail)
        await mail.create(exist_ok=True)
        await k.topic("mail.failed").create(exist_ok=True)
        async with mail.read(
            group="mailer", retries=2, backoff=0.1, dead_letter="mail.failed", wait_for_topics=True
        ) as records:
            await records.handle(lambda record: deliver(record.value), concurrency=10)


async def print_mail(mail: Mail) -> None:
    if "@" not in mail.to:
        raise ValueError(f"{mail.to!r} is not an address")
    print(f"to {mail.to}: {mail.text}")


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092"), print_mail))
