"""The messages of CreateAcls (key 30)."""

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class CreateAclsRequest(Message):
    """Creates ACLs."""

    class AclCreation(Message):
        resource_type: Int8 = 0
        resource_name: str = ""
        resource_pattern_type: Int8 = 3
        principal: str = ""
        host: str = ""
        operation: Int8 = 0
        permission_type: Int8 = 0

    creations: list[AclCreation] = []


class CreateAclsResponse(Message):
    """The error code of each ACL."""

    class AclCreationResult(Message):
        error_code: Int16 = 0
        error_message: str | None = ""

    throttle_time_ms: Int32 = 0
    results: list[AclCreationResult] = []
