"""The messages of DescribeClientQuotas (key 48)."""

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class DescribeClientQuotasRequest(Message):
    """Lists the client quotas that match a filter."""

    class ComponentData(Message):
        entity_type: str = ""
        match_type: Int8 = 0
        match: str | None = ""

    components: list[ComponentData] = []
    strict: bool = False


class DescribeClientQuotasResponse(Message):
    """The quotas of each matching entity."""

    class EntryData(Message):
        class EntityData(Message):
            entity_type: str = ""
            entity_name: str | None = ""

        class ValueData(Message):
            key: str = ""
            value: float = 0.0

        entity: list[EntityData] = []
        values: list[ValueData] = []

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = ""
    entries: list[EntryData] | None = []
