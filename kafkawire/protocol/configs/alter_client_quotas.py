"""The messages of AlterClientQuotas (key 49)."""

from kafkawire.codec.declarations import Int16, Int32, Message


class AlterClientQuotasRequest(Message):
    """Sets or removes client quotas."""

    class EntryData(Message):
        class EntityData(Message):
            entity_type: str = ""
            entity_name: str | None = ""

        class OpData(Message):
            key: str = ""
            value: float = 0.0
            remove: bool = False

        entity: list[EntityData] = []
        ops: list[OpData] = []

    entries: list[EntryData] = []
    validate_only: bool = False


class AlterClientQuotasResponse(Message):
    """The error code of each entity."""

    class EntryData(Message):
        class EntityData(Message):
            entity_type: str = ""
            entity_name: str | None = ""

        error_code: Int16 = 0
        error_message: str | None = ""
        entity: list[EntityData] = []

    throttle_time_ms: Int32 = 0
    entries: list[EntryData] = []
