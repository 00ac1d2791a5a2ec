"""The messages of DeleteAcls (key 31)."""

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class DeleteAclsRequest(Message):
    """Deletes the ACLs that match filters."""

    class DeleteAclsFilter(Message):
        resource_type_filter: Int8 = 0
        resource_name_filter: str | None = ""
        pattern_type_filter: Int8 = 3
        principal_filter: str | None = ""
        host_filter: str | None = ""
        operation: Int8 = 0
        permission_type: Int8 = 0

    filters: list[DeleteAclsFilter] = []


class DeleteAclsResponse(Message):
    """The deleted ACLs of each filter."""

    class DeleteAclsFilterResult(Message):
        class DeleteAclsMatchingAcl(Message):
            error_code: Int16 = 0
            error_message: str | None = ""
            resource_type: Int8 = 0
            resource_name: str = ""
            pattern_type: Int8 = 3
            principal: str = ""
            host: str = ""
            operation: Int8 = 0
            permission_type: Int8 = 0

        error_code: Int16 = 0
        error_message: str | None = ""
        matching_acls: list[DeleteAclsMatchingAcl] = []

    throttle_time_ms: Int32 = 0
    filter_results: list[DeleteAclsFilterResult] = []
