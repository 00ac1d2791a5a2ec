"""Creates the SDK's own topics on clusters that restrict topic configs, as hosted Kafka services do."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence

from kafkawire.errors import ErrorCode, KafkaError

_log = logging.getLogger(__name__)

Fallback = tuple[str, str | None]
"""A key and the value to try after a refusal. None leaves the key to the cluster's default."""

_TUNING: tuple[Fallback, ...] = (("segment.ms", None), ("segment.bytes", None))
_REFUSALS = (ErrorCode.INVALID_CONFIG, ErrorCode.POLICY_VIOLATION)


async def create_with_fallbacks(
    name: str,
    create: Callable[[Mapping[str, str]], Awaitable[object]],
    wanted: Mapping[str, str],
    fallbacks: Sequence[Fallback] = (),
) -> Mapping[str, str]:
    """Call `create` until the cluster accepts the configs, and return those configs. Raises KafkaError.

    Each refusal applies one fallback: the first whose key the refusal names, or else the first of all.
    The sizes of segments are always optional. A key without a fallback is never given up.
    """
    configs, left = dict(wanted), [*_TUNING, *fallbacks]
    while True:
        try:
            await create(configs)
        except KafkaError as error:
            if error.code not in _REFUSALS:
                raise
            left = [(key, value) for key, value in left if key in configs and configs[key] != value]
            if not left:
                needs = ", ".join(f"{key}={value}" for key, value in configs.items()) or "default configs"
                message = f"cannot create topic {name!r} with {needs}: {error.message}"
                raise KafkaError(error.code, message) from error
            key, value = next((each for each in left if each[0] in error.message), left[0])
            _log.info("topic %s does without %s=%s after the refusal %s", name, key, configs[key], error)
            if value is None:
                del configs[key]
            else:
                configs[key] = value
        else:
            return configs
