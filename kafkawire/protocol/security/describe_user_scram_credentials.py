"""The messages of DescribeUserScramCredentials (key 50)."""

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class DescribeUserScramCredentialsRequest(Message):
    """Lists the SCRAM credentials of users."""

    class UserName(Message):
        name: str = ""

    users: list[UserName] | None = []


class DescribeUserScramCredentialsResponse(Message):
    """The mechanisms and iteration counts of each user."""

    class DescribeUserScramCredentialsResult(Message):
        class CredentialInfo(Message):
            mechanism: Int8 = 0
            iterations: Int32 = 0

        user: str = ""
        error_code: Int16 = 0
        error_message: str | None = ""
        credential_infos: list[CredentialInfo] = []

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = ""
    results: list[DescribeUserScramCredentialsResult] = []
