"""The transport's part inside a Celery worker: what a channel cannot see or do through kombu alone."""

import sys
from importlib.util import find_spec

_STEP = "kraft.celery.worker.step:Step"


def install_bootstep() -> None:
    """Give each worker of this process the transport's bootstep. Loads none of Celery's worker modules."""
    if find_spec("celery") is not None:
        from celery.signals import worker_init

        worker_init.connect(_add_step)
        if "celery.worker.consumer" in sys.modules:  # a worker may load its transport after that signal
            _add_step()


def _add_step(**_: object) -> None:
    from celery.worker.consumer import Consumer

    if _STEP not in Consumer.Blueprint.default_steps:
        Consumer.Blueprint.default_steps.append(_STEP)
