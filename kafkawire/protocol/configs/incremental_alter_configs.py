"""The messages of IncrementalAlterConfigs (key 44)."""

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class IncrementalAlterConfigsRequest(Message):
    """Changes single configuration keys of resources."""

    class AlterConfigsResource(Message):
        class AlterableConfig(Message):
            name: str = ""
            config_operation: Int8 = 0
            value: str | None = ""

        resource_type: Int8 = 0
        resource_name: str = ""
        configs: list[AlterableConfig] = []

    resources: list[AlterConfigsResource] = []
    validate_only: bool = False


class IncrementalAlterConfigsResponse(Message):
    """The error code of each resource."""

    class AlterConfigsResourceResponse(Message):
        error_code: Int16 = 0
        error_message: str | None = ""
        resource_type: Int8 = 0
        resource_name: str = ""

    throttle_time_ms: Int32 = 0
    responses: list[AlterConfigsResourceResponse] = []
