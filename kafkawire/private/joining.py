"""The call that rotates the join token. No call returns a token, since a token opens the whole cluster."""

from typing import Final

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall


class Rotation(msgspec.Struct, frozen=True):
    """A finished rotation. `generation` counts the rotations of the cluster."""

    generation: int


ROTATE_JOIN_TOKEN: Final = PrivateCall("join.rotate", Nothing, Rotation, AclOperation.ALTER, changes=True)
