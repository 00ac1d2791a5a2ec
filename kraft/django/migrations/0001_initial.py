"""Creates the table of tasks."""

import uuid

from django.db import migrations, models


class Migration(migrations.Migration):  # type: ignore[misc]
    """The first version of `StoredTask`."""

    initial = True

    operations = [
        migrations.CreateModel(
            name="StoredTask",
            fields=[
                ("id", models.UUIDField(default=uuid.uuid4, primary_key=True, serialize=False)),
                ("backend", models.CharField(max_length=100)),
                ("task_path", models.TextField()),
                ("queue_name", models.CharField(max_length=160)),
                ("priority", models.SmallIntegerField()),
                ("run_after", models.DateTimeField(null=True)),
                ("args", models.JSONField()),
                ("kwargs", models.JSONField()),
                ("status", models.CharField(default="READY", max_length=10)),
                ("enqueued_at", models.DateTimeField()),
                ("started_at", models.DateTimeField(null=True)),
                ("last_attempted_at", models.DateTimeField(null=True)),
                ("finished_at", models.DateTimeField(null=True)),
                ("return_value", models.JSONField(null=True)),
                ("errors", models.JSONField(default=list)),
                ("worker_ids", models.JSONField(default=list)),
                ("send_at", models.DateTimeField(db_index=True, null=True)),
                ("ticket", models.UUIDField(null=True)),
                ("postponed_at", models.DateTimeField(null=True)),
                ("attempts", models.PositiveIntegerField(default=0)),
                ("is_lost", models.BooleanField(default=False)),
            ],
            options={
                "indexes": [
                    models.Index(fields=["status", "run_after"], name="kraft_task_due"),
                    models.Index(fields=["finished_at"], name="kraft_task_finished"),
                ],
            },
        ),
    ]
