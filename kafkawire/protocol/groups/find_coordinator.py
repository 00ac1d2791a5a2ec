"""The messages of FindCoordinator (key 10)."""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Since, Until


class FindCoordinatorRequest(Message):
    """Asks for the coordinators of groups or transactional ids."""

    key: Annotated[str, Until(3)] = ""
    key_type: Annotated[Int8, Since(1)] = 0
    coordinator_keys: Annotated[list[str], Since(4)] = []

    def after_decoding(self, version: int) -> None:
        """Versions before 4 have a single key."""
        if version < 4:
            self.coordinator_keys = [self.key]

    def before_encoding(self, version: int) -> None:
        """Fill `key` for versions before 4."""
        if version < 4 and self.coordinator_keys:
            (self.key,) = self.coordinator_keys


class FindCoordinatorResponse(Message):
    """The coordinator of each key."""

    class Coordinator(Message):
        key: str = ""
        node_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        error_code: Int16 = 0
        error_message: str | None = ""

    throttle_time_ms: Annotated[Int32, Since(1)] = 0
    error_code: Annotated[Int16, Until(3)] = 0
    error_message: Annotated[str | None, Since(1), Until(3)] = ""
    node_id: Annotated[Int32, Until(3)] = 0
    host: Annotated[str, Until(3)] = ""
    port: Annotated[Int32, Until(3)] = 0
    coordinators: Annotated[list[Coordinator], Since(4)] = []

    def after_decoding(self, version: int) -> None:
        """Versions before 4 describe a single coordinator in top-level fields."""
        if version < 4:
            self.coordinators = [
                self.Coordinator("", self.node_id, self.host, self.port, self.error_code, self.error_message)
            ]

    def before_encoding(self, version: int) -> None:
        """Fill the top-level fields for versions before 4."""
        if version < 4 and self.coordinators:
            (found,) = self.coordinators
            self.error_code = found.error_code
            self.error_message = found.error_message
            self.node_id = found.node_id
            self.host = found.host
            self.port = found.port
