"""The messages of ApiVersions (key 18)."""

from typing import Annotated

from kafkawire.codec.declarations import NEVER_NULL, Int16, Int32, Int64, Message, Since, Tag


class ApiVersionsRequest(Message):
    """Asks for a broker's API versions and features."""

    client_software_name: Annotated[str | None, Since(3), NEVER_NULL] = ""
    client_software_version: Annotated[str | None, Since(3), NEVER_NULL] = ""
    cluster_id: Annotated[str | None, Since(5)] = None
    node_id: Annotated[Int32, Since(5)] = -1

    def after_decoding(self, version: int) -> None:
        """Versions before 3 do not name the client software."""
        if version < 3:
            self.client_software_name = None
            self.client_software_version = None


class ApiVersionsResponse(Message):
    """The version range of each API, and the feature levels."""

    class ApiVersion(Message):
        api_key: Int16 = 0
        min_version: Int16 = 0
        max_version: Int16 = 0

    class SupportedFeatureKey(Message):
        name: str = ""
        min_version: Int16 = 0
        max_version: Int16 = 0

    class FinalizedFeatureKey(Message):
        name: str = ""
        max_version_level: Int16 = 0
        min_version_level: Int16 = 0

    error_code: Int16 = 0
    api_keys: list[ApiVersion] = []
    throttle_time_ms: Annotated[Int32, Since(1)] = 0
    supported_features: Annotated[list[SupportedFeatureKey], Since(3), Tag(0)] = []
    finalized_features_epoch: Annotated[Int64, Since(3), Tag(1)] = -1
    finalized_features: Annotated[list[FinalizedFeatureKey], Since(3), Tag(2)] = []
    zk_migration_ready: Annotated[bool, Since(3), Tag(3)] = False
    metadata_id: Annotated[str, Since(3), Tag(10_000)] = ""
    """Ours, for kraft's own client: the id of the metadata log, which no other cluster has."""
