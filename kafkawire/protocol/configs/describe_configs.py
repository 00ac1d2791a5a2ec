"""The messages of DescribeConfigs (key 32)."""

from typing import Annotated, Final

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Since, Until

AWAITS_REPLICAS: Final = "replication.factor.grows"
"""A key of a topic whose replication factor is going to rise. kraft-node lists it only if it is named."""


class DescribeConfigsRequest(Message):
    """Asks for the configuration of resources."""

    class DescribeConfigsResource(Message):
        resource_type: Int8 = 0
        resource_name: str = ""
        configuration_keys: list[str] | None = []

    resources: list[DescribeConfigsResource] = []
    include_synonyms: bool = False
    include_documentation: Annotated[bool, Since(3)] = False


class DescribeConfigsResponse(Message):
    """The values of each resource, with their sources."""

    class DescribeConfigsResult(Message):
        class DescribeConfigsResourceResult(Message):
            class DescribeConfigsSynonym(Message):
                name: str = ""
                value: str | None = ""
                source: Int8 = 0

            name: str = ""
            value: str | None = ""
            read_only: bool = False
            config_source: Int8 = -1
            is_default: Annotated[bool, Until(0)] = False
            is_sensitive: bool = False
            synonyms: list[DescribeConfigsSynonym] = []
            config_type: Annotated[Int8, Since(3)] = 0
            documentation: Annotated[str | None, Since(3)] = ""

        error_code: Int16 = 0
        error_message: str | None = ""
        resource_type: Int8 = 0
        resource_name: str = ""
        configs: list[DescribeConfigsResourceResult] = []

    throttle_time_ms: Int32 = 0
    results: list[DescribeConfigsResult] = []
