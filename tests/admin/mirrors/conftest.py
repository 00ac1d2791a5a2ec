"""Two clusters that the tests share. A test gives its mirror and its topics its own `name`."""

import pytest

from tests.admin.mirrors.sites import Site, two_brokers
from tests.sdk.servers.entering import entered


@pytest.fixture(scope="module")
def addresses(tmp_path_factory):
    with (
        entered(two_brokers(tmp_path_factory.mktemp("old"))) as old,
        entered(two_brokers(tmp_path_factory.mktemp("new"))) as new,
    ):
        yield old, new


@pytest.fixture
async def old(addresses, offline_cli):
    site = Site(addresses[0], offline_cli)
    async with site.target:
        yield site


@pytest.fixture
async def new(addresses, offline_cli):
    site = Site(addresses[1], offline_cli)
    async with site.target:
        yield site
