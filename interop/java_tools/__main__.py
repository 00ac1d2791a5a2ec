"""Every step, with the console tools alone."""

import argparse
import os
import sys
import time
from functools import partial
from pathlib import Path

from interop.java_tools import data, groups, shares, topics, transactions
from interop.java_tools.tools import code_of, tools_for
from interop.shared.reporting import print_lacking, print_library, run_step

STEPS = (*data.STEPS, *groups.STEPS, *transactions.STEPS, *topics.STEPS, *shares.STEPS)


def main() -> None:
    """Run all steps."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--bootstrap", required=True)
    parser.add_argument("--prefix", required=True)
    parser.add_argument("--replication-factor", type=int, default=1)
    arguments = parser.parse_args()
    (jar,) = Path("jars").glob("kafka-tools-[0-9]*.jar")
    print_library("org.apache.kafka:kafka-tools", jar.stem.removeprefix("kafka-tools-"))
    print_lacking(shares.LACKING)
    with tools_for(arguments.bootstrap, arguments.prefix, arguments.replication_factor) as tools:
        for step in STEPS:
            begun = time.monotonic()
            run_step(step.__name__, partial(step, tools), code_of)
            if "INTEROP_TIMES" in os.environ:
                print(f"{step.__name__} took {time.monotonic() - begun:.1f} s", file=sys.stderr)


if __name__ == "__main__":
    main()
