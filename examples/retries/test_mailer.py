import asyncio
from collections import Counter

from mailer import Mail, print_mail, serve

import kraft
from kraft.testing import Cluster


async def test_undeliverable_mail_is_retried_and_set_aside(kafka: Cluster) -> None:
    attempts: Counter[str] = Counter()

    async def deliver(mail: Mail) -> None:
        attempts[mail.to] += 1
        await print_mail(mail)

    async with asyncio.timeout(60), kraft.connect(kafka.bootstrap_servers) as k, asyncio.TaskGroup() as tasks:
        outbox = k.topic(await kafka.topic("mail"), value=Mail)
        failed = k.topic(await kafka.topic("mail.failed"), value=Mail)
        await outbox.send_many(
            [Mail("nobody", "Hi"), Mail("ada@example.org", "Hi")], key=lambda mail: mail.to
        )
        service = tasks.create_task(serve(kafka.bootstrap_servers, deliver))
        async with failed.read() as dead_letters:
            letter = await anext(dead_letters)
        service.cancel()

    assert letter.value.to == "nobody"
    assert "is not an address" in str(letter.headers)
    assert attempts == {"nobody": 3, "ada@example.org": 1}
