"""The event loop counts as busy only while its core has little time to spare."""

from kraft.server.system.loop_load import BUSY_FOR, LoopLoad


async def test_the_verdict_follows_the_load() -> None:
    now = 0.0
    computed = 0.0
    load = LoopLoad(lambda: now, lambda: computed)

    def verdicts(share: float, seconds: float) -> list[bool]:
        nonlocal now, computed
        found = []
        for _ in range(round(seconds / 0.005)):
            now = now + 0.005
            computed = computed + 0.005 * share
            found.append(load.is_busy())
        return found

    assert not any(verdicts(0.2, 5))
    busy = verdicts(0.9, 10)
    assert sum(busy) > 0.9 * len(busy)
    verdicts(0.2, BUSY_FOR + 0.5)
    assert not any(verdicts(0.2, 5))
