import asyncio

from faststream import TestApp
from greeter import User, create_app

import kraft
from kraft.testing import Cluster


async def test_a_new_user_is_greeted(kafka: Cluster) -> None:
    users = await kafka.topic("users")
    greetings = await kafka.topic("greetings")
    async with TestApp(create_app(kafka.bootstrap_servers)), kraft.connect(kafka.bootstrap_servers) as k:
        await k.topic(users, value=User).send(User(name="Ada"))
        async with asyncio.timeout(60), k.topic(greetings, value=str).read() as records:
            assert (await anext(records)).value == "Welcome, Ada!"
