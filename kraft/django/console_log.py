"""Prints a worker's log on the console, without repeating what the project's own handlers print."""

import logging
import sys


def log_to_console(level: int) -> None:
    """Give the root logger a handler, unless the project's LOGGING has done so."""
    handler = logging.StreamHandler()
    handler.addFilter(lambda record: not _is_printed(record))
    logging.basicConfig(
        level=level, format="%(asctime)s %(levelname)s %(name)s: %(message)s", handlers=[handler]
    )


def _is_printed(record: logging.LogRecord) -> bool:
    """Whether a handler below the root has printed the record, as Django's own does with DEBUG."""
    logger = logging.getLogger(record.name)
    while logger.parent is not None:
        for handler in logger.handlers:
            is_console = getattr(handler, "stream", None) in (sys.stdout, sys.stderr)
            if is_console and record.levelno >= handler.level and handler.filter(record):
                return True
        logger = logger.parent
    return False
