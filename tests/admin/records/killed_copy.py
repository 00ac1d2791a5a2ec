"""Runs `kraft`, and sends itself SIGKILL at a fixed point: `RECORDS FUNCTION ARGUMENT…`.

The point is the first call of FUNCTION after RECORDS records of a copy have been acknowledged.
"""

import os
import signal
import sys

from cli.embedded import run
from cli.terminal.streams import current_terminal
from kraft.admin.operations.records.copying.journal import add_to_runs


def main(records: int, function: str, arguments: list[str]) -> None:
    def on_call(frame, *_) -> None:
        nonlocal records
        records -= frame.f_code is add_to_runs.__code__
        if records <= 0 and frame.f_code.co_name == function:
            os.kill(os.getpid(), signal.SIGKILL)

    sys.settrace(on_call)
    run(arguments, current_terminal())


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3:])
