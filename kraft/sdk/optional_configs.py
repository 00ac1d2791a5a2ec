"""Creates the SDK's own topics on clusters that restrict topic configs, as hosted Kafka services do."""

import itertools
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence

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

    The sizes of segments are always optional. A key without a fallback is never given up.
    """
    for configs in _candidates(wanted, [*_TUNING, *fallbacks]):
        try:
            await create(configs)
        except KafkaError as error:
            if error.code not in _REFUSALS:
                raise
            _log.info("the cluster refuses topic %s with %s: %s", name, configs, error)
            refusal = error
        else:
            return configs
    needs = ", ".join(f"{key}={value}" for key, value in configs.items()) or "default configs"
    raise KafkaError(
        refusal.code, f"cannot create topic {name!r} with {needs}: {refusal.message}"
    ) from refusal


def _candidates(wanted: Mapping[str, str], fallbacks: Sequence[Fallback]) -> Iterator[dict[str, str]]:
    """`wanted`, and then each combination of the fallbacks. The keys of later fallbacks are kept longest.

    A refusal need not name its key. In this order, the first accepted combination has given up only the
    values that the cluster refuses. The SDK's topics have at most 24 combinations.
    """
    choices: dict[str, list[str | None]] = {
        key: [wanted[key]] for key, _ in reversed(fallbacks) if key in wanted
    }
    for key, value in fallbacks:
        if key in choices and value not in choices[key]:
            choices[key].append(value)
    for values in itertools.product(*choices.values()):
        chosen = {**wanted, **dict(zip(choices, values, strict=True))}
        yield {key: value for key, value in chosen.items() if value is not None}
