"""The tests of a suite in Python."""

import sys
from typing import Final, NamedTuple

VALUES: Final = [b"%d" % number for number in range(10)]


class Case(NamedTuple):
    """One test. `name` is that of its topic, its group and its transactional id."""

    name: str
    commits: bool
    is_transactional: bool
    members: int

    def check(self, values: list[bytes]) -> None:
        """End the suite unless these are the values that the test wrote."""
        if sorted(values) != VALUES:
            sys.exit(f"{self.name} read {values}")


def from_arguments() -> tuple[str, list[Case]]:
    """The bootstrap address and the tests."""
    bootstrap, count = sys.argv[1:]
    numbers = range(1, int(count) + 1)
    return bootstrap, [Case(f"test-{n}", n % 5 == 0, n % 10 == 0, 2 if n % 25 == 0 else 1) for n in numbers]
