"""The commands that select records say how they have understood a time."""

import shlex

from cli.embedded import run
from kraft.admin.operations.units import format_time
from tests.admin.frame.screen import seated

RANGE = "--from @1700000000 --until 2024-01-01T09:00:00+09:00"
SHOWN = f"from {format_time(1_700_000_000_000)} and before {format_time(1_704_067_200_000)}"


def test_a_preview_and_a_terminal_show_the_times_and_a_script_does_not(cli, bootstrap, name):
    cli("topics create", name)
    for preview in (f"replay {name} --to {name}", f"copy {name} --as {name}-2"):
        assert SHOWN in cli(f"{preview} {RANGE}").stderr
    assert SHOWN not in cli(f"consume {name} {RANGE}").stderr
    terminal = seated()
    assert run(shlex.split(f"consume {name} {RANGE} -b {bootstrap}"), terminal) == 0
    assert SHOWN in " ".join(terminal.err.getvalue().split())
