"""The messages of DescribeAcls (key 29)."""

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class DescribeAclsRequest(Message):
    """Lists the ACLs that match a filter."""

    resource_type_filter: Int8 = 0
    resource_name_filter: str | None = ""
    pattern_type_filter: Int8 = 3
    principal_filter: str | None = ""
    host_filter: str | None = ""
    operation: Int8 = 0
    permission_type: Int8 = 0


class DescribeAclsResponse(Message):
    """The matching ACLs by resource."""

    class DescribeAclsResource(Message):
        class AclDescription(Message):
            principal: str = ""
            host: str = ""
            operation: Int8 = 0
            permission_type: Int8 = 0

        resource_type: Int8 = 0
        resource_name: str = ""
        pattern_type: Int8 = 3
        acls: list[AclDescription] = []

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = ""
    resources: list[DescribeAclsResource] = []
