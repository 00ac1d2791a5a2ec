"""Closes all that a process creates to other accounts.

The rule is the process's umask, so no writer can forget it, and child processes inherit it. A umask that is
closed to others already, such as 027, is the user's choice and stays. Windows has no modes: there, a new
data directory gets an access list, which its files inherit.

A container's user id may change between two starts while its group stays. So a process may count its group
as itself. The group then has the owner's rights, also for secrets.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import Final, NamedTuple

DATA_FOLDER: Final = 0o700 if sys.platform == "win32" else 0o777
"""For `mkdir`. On Windows, Python turns 700 into an access list."""
_OWNER: Final = 0o700
_GROUP: Final = 0o070
_OTHERS: Final = 0o007


class _Rule(NamedTuple):
    umask: int = 0
    shares_with_group: bool = False


_rules = [_Rule()]
"""The last rule holds. Like the umask, it belongs to the whole process."""


@contextlib.contextmanager
def closed_to_others(*, shares_with_group: bool) -> Iterator[None]:
    """Apply the rule until the block ends. Enter the block before other threads create files."""
    own_umask = _OTHERS if shares_with_group else _GROUP | _OTHERS
    given_umask = os.umask(own_umask)
    umask = given_umask if given_umask & _OTHERS == _OTHERS else own_umask
    os.umask(umask)
    _rules.append(_Rule(umask, shares_with_group))
    try:
        yield
    finally:
        _rules.pop()
        os.umask(given_umask)


def is_shared_with_group() -> bool:
    """Whether the group has the owner's rights."""
    return _rules[-1].shares_with_group


def under_rule(mode: int) -> int:
    """The mode to use in place of a fixed mode, such as that of a secret."""
    rule = _rules[-1]
    if rule.shares_with_group:
        mode |= (mode & _OWNER) >> 3
    return mode & ~rule.umask
