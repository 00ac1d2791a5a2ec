"""Routes that show the backup, and create a restore point. No route takes a URL."""

import msgspec

from kafkawire.private.backups import CREATE_BACKUP, BackupStatus, CreateBackup, CreatedBackup
from kafkawire.private.restore_points import PointList, PointQuery
from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import RouteArguments, ShortText
from kraft.admin.operations.backups.points import BrokerReader
from kraft.admin.operations.backups.status import (
    BackupSummary,
    ask,
    backup_status,
    problem_lines,
    require_bucket,
    summary_of,
)


class BackupsPage(msgspec.Struct, frozen=True):
    """The state of the backup, with a line for each problem. A cluster without a bucket has no `summary`."""

    summary: BackupSummary | None
    status: BackupStatus
    problems: list[str]


class _Creation(RouteArguments, frozen=True):
    ticket: ShortText = ""


async def get_backups(call: ApiCall) -> BackupsPage:
    """Show the newest restore point, the problems, and each topic's bytes in the bucket."""
    status = await backup_status(call.target)
    return BackupsPage(summary_of(status), status, problem_lines(status.problems))


async def get_restore_points(call: ApiCall) -> PointList:
    """List the newest restore points. A broker lists the bucket for each request."""
    await require_bucket(call.target)
    return await BrokerReader(call.target).list_points(PointQuery())


async def post_restore_point(call: ApiCall, given: _Creation) -> CreatedBackup:
    """Ask for a restore point with all that is acknowledged.

    If the response has no restore point yet, repeat the request with the response's ticket.
    """
    await require_bucket(call.target)
    return await ask(call.target, CREATE_BACKUP, CreateBackup(given.ticket))
