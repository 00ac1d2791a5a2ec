"""The entry of `INSTALLED_APPS`."""

from django.apps import AppConfig


class KraftConfig(AppConfig):  # type: ignore[misc]
    """The table of tasks, and the commands `kraft_worker` and `kraft_prune`."""

    name = "kraft.django"
    label = "kraft"
    verbose_name = "Tasks"
