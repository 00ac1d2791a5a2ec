"""The command that marks a controller. See also `all_commands`."""

import msgspec

from metadata.records import ControllerMarkRecord


class MarkController(msgspec.Struct, frozen=True):
    """Store why a controller leaves the voters. The active controller sends it to itself."""

    record: ControllerMarkRecord
