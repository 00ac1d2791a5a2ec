"""Adds the destination of a task's record, and the model of the admin's page."""

from django.db import migrations, models


class Migration(migrations.Migration):  # type: ignore[misc]
    """The new column may be null, so processes of earlier versions go on working."""

    dependencies = [("kraft", "0001_initial")]

    operations = [
        migrations.AddField(
            model_name="storedtask", name="sent_to", field=models.CharField(max_length=200, null=True)
        ),
        migrations.AddIndex(
            model_name="storedtask",
            index=models.Index(fields=["status", "sent_to"], name="kraft_task_sent_to"),
        ),
        migrations.CreateModel(
            name="ListedTask",
            fields=[],
            options={
                "verbose_name": "task",
                "proxy": True,
                "default_permissions": ("view", "change", "delete"),
            },
            bases=("kraft.storedtask",),
        ),
    ]
