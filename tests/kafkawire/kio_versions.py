"""The served API versions that kio, the oracle of the codec tests, knows."""

from kafkawire.apis import Api, ApiKey

NEWER_THAN_KIO: set[tuple[ApiKey, int]] = set()
"""Versions after Kafka 4.4. `test_messages.py` spells out their bytes."""


def versions_in_kio(api: Api) -> list[int]:
    versions = range(api.min_version, api.max_version + 1)
    return [version for version in versions if (api.key, version) not in NEWER_THAN_KIO]
