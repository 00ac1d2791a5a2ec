"""Parses a Python client's command line and runs all steps."""

import argparse
import contextlib
from collections.abc import Callable, Sequence
from functools import partial

from interop.shared import administration, data, groups, transactions
from interop.shared.client import Client, Where
from interop.shared.reporting import print_library, run_step

STEPS = (*data.STEPS, *groups.STEPS, *transactions.STEPS, *administration.STEPS)


def main(kind: type[Client], more: Sequence[Callable[[Where], None]] = ()) -> None:
    """Entry point for a client's `__main__`. With `--member`, runs one group member until killed.

    `more` has the steps that only this client can do.
    """
    parser = argparse.ArgumentParser()
    parser.add_argument("--bootstrap", required=True)
    parser.add_argument("--prefix", required=True)
    parser.add_argument("--replication-factor", type=int, default=1)
    parser.add_argument("--member", nargs=2, metavar=("GROUP", "TOPIC"))
    arguments = parser.parse_args()
    with contextlib.closing(
        kind(Where(arguments.bootstrap, arguments.prefix, arguments.replication_factor))
    ) as client:
        if arguments.member:
            groups.poll_until_killed(client, *arguments.member)
        print_library(*client.library())
        own = client.own_steps()
        for step in STEPS:
            run_step(step.__name__, own.get(step.__name__, partial(step, client)), client.code)
        for extra in more:
            run_step(extra.__name__, partial(extra, client.at), client.code)
