"""A Django project in one file, whose tasks run on a Kafka cluster. The file is also its `manage.py`.

python reports.py migrate
python reports.py kraft_worker --concurrency 4
python reports.py shell --command "import reports; reports.order()"
"""
# mypy: allow-untyped-decorators

import os
import time
from datetime import timedelta

import django
from django.conf import settings
from django.core.management import execute_from_command_line
from django.db import transaction
from django.utils import timezone

if django.VERSION >= (6, 0):
    from django.tasks import task
else:
    from django_tasks import task

if not settings.configured:
    settings.configure(
        INSTALLED_APPS=["kraft.django"],
        DATABASES={
            "default": {
                "ENGINE": "django.db.backends.sqlite3",
                "NAME": "reports.sqlite3",
                "OPTIONS": {"timeout": 60},
            }
        },
        TASKS={
            "default": {
                "BACKEND": "kraft.django.backend.KraftBackend",
                "QUEUES": ["default", "mail"],
                "OPTIONS": {"bootstrap_servers": os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092")},
            }
        },
    )


@task(priority=2)
def total(cents: list[int]) -> str:
    return f"{sum(cents) / 100:.2f}"


@task(queue_name="mail")
async def remind(customer: str) -> str:
    return f"reminded {customer}"


def order() -> None:
    with transaction.atomic():  # both tasks run, or neither
        amount = total.enqueue([1250, 399])
        reminder = remind.using(run_after=timezone.now() + timedelta(seconds=1)).enqueue("Ada")
    for result in (amount, reminder):
        while not result.is_finished:
            time.sleep(0.1)
            result.refresh()
        print(result.return_value)


if __name__ == "__main__":
    execute_from_command_line()
