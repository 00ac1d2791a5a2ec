"""The low-level client: producers, consumers and an admin client, built on `kafkawire` alone."""

from __future__ import annotations

from typing import Final

from kafkawire.moved_modules import keep_importable, keep_names

_MODULES: Final = {
    "producing": (
        "batches",
        "lanes",
        "outbox",
        "partitioning",
        "producer",
        "transaction_requests",
        "transactions",
    ),
    "consuming": (
        "assignor",
        "consumer",
        "decoding",
        "fetcher",
        "group_consumer",
        "membership",
        "offset_lookup",
    ),
}
"""Modules by folder. Each can also be imported directly from this package."""

_RENAMED: Final = {
    "Cluster": "ClusterClient",
    "Headers": "HeaderList",
    "Record": "DecodedRecord",
    "Topic": "CachedTopic",
}
"""Deprecated names, and the names that replace them."""

keep_names(__name__, _RENAMED)
keep_importable(
    {
        f"{__name__}.{module}": f"{__name__}.{folder}.{module}"
        for folder, modules in _MODULES.items()
        for module in modules
    }
)
