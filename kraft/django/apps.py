"""The entry of `INSTALLED_APPS`."""

from importlib import import_module

from django.apps import AppConfig


class KraftConfig(AppConfig):  # type: ignore[misc]
    """The table of tasks, and the commands `kraft_worker` and `kraft_prune`."""

    name = "kraft.django"
    label = "kraft"
    verbose_name = "Tasks"

    def ready(self) -> None:
        """Register the checks of the backends, also in a process that imports no task."""
        import_module("kraft.django.framework")
