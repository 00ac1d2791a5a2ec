"""The route that shows Iceberg tables."""

from kraft.admin.console.api.call import ApiCall
from kraft.admin.operations.iceberg.tables import IcebergTables, visible_tables


async def get_tables(call: ApiCall) -> IcebergTables:
    """List the topics' Iceberg tables, with their rows, lag and problems."""
    return await visible_tables(call.target)
