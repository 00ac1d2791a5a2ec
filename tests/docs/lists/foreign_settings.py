"""The settings of other Kafka clients that the SDK accepts, and the options of Celery's Redis transport."""

from kraft.celery import redis_options
from kraft.sdk.settings import dialects
from tests.docs.lists.markdown import as_code, generated_page, table

_INTRODUCTION = """\
The SDK accepts these names besides [its own settings](settings.md). Dots and underscores are
interchangeable."""


def page() -> str:
    synonyms = ((f"`{other}`", f"`{own}`") for other, own in sorted(dialects.SYNONYMS.items()))
    refused = ((f"`{name}`", advice) for name, advice in redis_options.REFUSED.items())
    parts = [
        _INTRODUCTION,
        "## Other names",
        table(("name in another client", "setting of the SDK"), synonyms),
        "## Settings without effect",
        as_code(sorted(dialects.WITHOUT_EFFECT)) + ".",
        "## Options of Celery's Redis transport",
        "[The `kraft://` transport](celery-settings.md) accepts and ignores these options:",
        as_code(sorted(redis_options.WITHOUT_EFFECT)) + ".",
        table(("rejected option", "reason"), refused),
    ]
    return generated_page("Settings of other clients", "the SDK's tables", parts)
