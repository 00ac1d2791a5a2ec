"""The messages of AlterUserScramCredentials (key 51)."""

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class AlterUserScramCredentialsRequest(Message):
    """Sets or deletes SCRAM credentials."""

    class ScramCredentialDeletion(Message):
        name: str = ""
        mechanism: Int8 = 0

    class ScramCredentialUpsertion(Message):
        name: str = ""
        mechanism: Int8 = 0
        iterations: Int32 = 0
        salt: bytes = b""
        salted_password: bytes = b""

    deletions: list[ScramCredentialDeletion] = []
    upsertions: list[ScramCredentialUpsertion] = []


class AlterUserScramCredentialsResponse(Message):
    """The error code of each user."""

    class AlterUserScramCredentialsResult(Message):
        user: str = ""
        error_code: Int16 = 0
        error_message: str | None = ""

    throttle_time_ms: Int32 = 0
    results: list[AlterUserScramCredentialsResult] = []
