"""Gives a running cluster a bucket."""

from functools import partial

from kraft.admin.operations.backups.changes import create_restore_point
from kraft.admin.operations.backups.status import visible_status
from kraft.admin.operations.configs.changes import apply_config_change, plan_config_change
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.target import Target
from tests.waiting import PATIENCE, until


async def back_up(target: Target):
    return await create_restore_point(target, PATIENCE, lambda *_: None)


async def turn_on(target: Target, url: str) -> None:
    """Returns when each broker knows of a restore point."""
    plan = await plan_config_change(target, ConfigScope.CLUSTER, [], {"object.storage.url": url})
    await apply_config_change(target, plan)
    await back_up(target)
    for broker_id in list(target.cluster.brokers):
        await until(partial(visible_status, target, broker_id), lambda seen: seen.restore_point)
