"""Compiles the usual codecs and imports the SDK once, before the processes of the histories are forked."""

from __future__ import annotations

import logging

from chaos.cluster.plan import Plan
from chaos.cluster.scenarios import small_cluster
from chaos.cluster.simulation import run_plan


def warm_up() -> None:
    """Run a short history without faults."""
    logging.disable()
    run_plan(Plan(0, length=2, scenario=small_cluster({}, members=1, copiers=1)))
    logging.disable(logging.NOTSET)
