"""The messages of ListConfigResources (key 74)."""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Since
from kafkawire.versions.admin import CLIENT_METRICS


class ListConfigResourcesRequest(Message):
    """Lists the resources that can have a configuration."""

    resource_types: Annotated[list[Int8], Since(1)] = []

    def after_decoding(self, version: int) -> None:
        """Version 0 lists client metrics only."""
        if version < 1:
            self.resource_types = [CLIENT_METRICS]


class ListConfigResourcesResponse(Message):
    """The name and type of each resource."""

    class ConfigResource(Message):
        resource_name: str = ""
        resource_type: Annotated[Int8, Since(1)] = 16

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    config_resources: list[ConfigResource] = []
