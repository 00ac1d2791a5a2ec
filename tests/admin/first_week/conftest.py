"""Thirty tasks of an administrator's first week, six a day, solved by `--help` and the console alone."""

import pytest

from tests.admin.console.browser.conftest import billing, orders, page
from tests.admin.first_week.newcomer import Newcomer
from tests.admin.support import CommandRunner

__all__ = ["billing", "orders", "page"]


@pytest.fixture
def newcomer(cli: CommandRunner) -> Newcomer:
    return Newcomer(cli)
