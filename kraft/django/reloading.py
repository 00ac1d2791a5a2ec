"""`kraft_worker --reload`: watches the code with Django's reloader, and starts the command again.

Django's own restart would kill the running tasks. Here the worker stops as after SIGTERM, and the process
then replaces itself. A trial run comes first, so that a mistake in an edit does not end the worker.
"""

import logging
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from typing import NoReturn

from django.utils import autoreload

from kraft.system.children import replace_process

_log = logging.getLogger(__name__)

_reloader = cache(autoreload.get_reloader)
_adding_files = threading.Lock()


def watch_files(files: Iterable[Path]) -> None:
    """Also watch the modules that a task's process has imported. Any thread may call this."""
    with _adding_files:  # a new set, because the reloader's thread may be walking the old one
        _reloader().extra_files = _reloader().extra_files.union(files)


def watch_code(on_change: Callable[[], None]) -> None:
    """Call `on_change` on another thread, when a file has changed and the project still loads."""
    reloader = _reloader()

    def note_change(file_path: Path, **_: object) -> bool:
        command = [*autoreload.get_child_arguments(), "--load-only"]
        if subprocess.run(command, check=False).returncode == 0:
            _log.info("%s has changed, so the worker restarts", file_path)
            reloader.stop()
            on_change()
        else:
            _log.error(
                "the project does not load after the change of %s, so the old code keeps running", file_path
            )
        return True  # Django leaves the process alone

    autoreload.file_changed.connect(note_change, weak=False)
    threading.Thread(
        target=reloader.run, args=(threading.current_thread(),), name="kraft-reloader", daemon=True
    ).start()


def start_again() -> NoReturn:
    """Replace this process by a new run of its command."""
    sys.stdout.flush()
    sys.stderr.flush()
    replace_process(autoreload.get_child_arguments())
