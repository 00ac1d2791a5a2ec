"""Finds the cause of an obstore error. The error's text is never shown, since it may contain secrets."""

import re
from typing import Final, NamedTuple

from metadata.configs.bucket_keys import ACCESS_KEY, ACCESS_SECRET, STORE_ENDPOINT, STORE_REGION

_CREDENTIALS: Final = f"{ACCESS_KEY} and {ACCESS_SECRET}"
_FULL: Final = "QuotaExceeded|StorageFull|507"
_NO_BUCKET: Final = "NoSuchBucket|ContainerNotFound"
_WRONG_DIGEST: Final = "BadDigest|InvalidDigest|SHA256Mismatch|ChecksumMismatch"

_STORE_FAILURES: Final = (
    (_NO_BUCKET, "the bucket does not exist. Create it, or correct the URL"),
    (
        "InvalidAccessKeyId|SignatureDoesNotMatch|AuthenticationFailed|InvalidToken|ExpiredToken|401",
        f"the credentials are wrong or have expired. Check {_CREDENTIALS}",
    ),
    ("RequestTimeTooSkewed", "this machine's clock is wrong"),
    ("AuthorizationHeaderMalformed|PermanentRedirect", f"the region is wrong. Set {STORE_REGION}"),
    (_FULL, "the store is full"),
    ("SlowDown|ServerBusy|Throttl|LimitExceeded|429", "the store throttles requests"),
    ("RequestTimeout|408", "the request has timed out"),
    (r"^5\d\d", "the store is out of service"),
)
"""The responses that say nothing about the requested object."""
_REFUSALS: Final = (
    *_STORE_FAILURES,
    ("InvalidObjectState|BlobArchived", "the object is archived. Remove the bucket's lifecycle rule"),
    ("KMS|Kms|KeyVault", "the store cannot use its encryption key. Enable the key, and grant its use"),
    ("AccessDenied|403", "the credentials have no permission for that"),
    ("", "the store refuses the request"),
)
"""Patterns for a response's status and code. The first match counts."""
_NO_RESPONSE: Final = (
    ("redirect", f"the region is wrong. Set {STORE_REGION}"),
    ("certificate", "the certificate of {} is not trusted. Name its authority in SSL_CERT_FILE"),
    ("dns error", f"the host of {{}} is unknown. Check {STORE_ENDPOINT}"),
    ("timed ?out", "{} does not respond in time"),
    ("connect|sending request|body", "{} is unreachable, or has closed the connection"),
    ("", f"{{}} does not respond like an object store. Check {STORE_ENDPOINT}"),
)
_TOKEN_REQUEST: Final = re.compile(r"/latest/(api/token|meta-data)|/computeMetadata/|/oauth2/|token request")


class CloudFailure(NamedTuple):
    """An error of obstore. `status` is that of the response, or 0. `code` is the store's name for it."""

    status: int
    code: str
    text: str

    @classmethod
    def of(cls, error: BaseException) -> CloudFailure:
        """Read an error's text."""
        text = "timed out" if isinstance(error, TimeoutError) else str(error)
        status = re.search(r"status(?: code)?: (\d{3})", text)
        code = re.search(r"(?:<Code>|\(code: )([\w.]{1,60})", text)
        return cls(int(status[1]) if status else 0, code[1] if code else "", text)

    @property
    def is_missing_object(self) -> bool:
        lacks_something_else = re.search(_NO_BUCKET, self.code) or _TOKEN_REQUEST.search(self.text)
        return self.status == 404 and not lacks_something_else

    @property
    def is_lasting_refusal(self) -> bool:
        """Whether the store itself works, and would refuse the same request again. Unknown codes count."""
        if not 400 <= self.status < 500 or self.is_past_end or _TOKEN_REQUEST.search(self.text):
            return False
        return not any(re.search(pattern, f"{self.status} {self.code}") for pattern, _ in _STORE_FAILURES)

    @property
    def is_unsupported(self) -> bool:
        return self.status == 501

    @property
    def is_full(self) -> bool:
        return bool(re.search(_FULL, f"{self.status} {self.code}"))

    @property
    def is_past_end(self) -> bool:
        return self.status == 416

    @property
    def is_wrong_digest(self) -> bool:
        return bool(re.search(_WRONG_DIGEST, self.code))

    def cause(self, endpoint: str) -> str:
        """The cause, with the remedy if there is one."""
        if _TOKEN_REQUEST.search(self.text):
            return f"this machine gets no credentials from its cloud. Set {_CREDENTIALS}"
        if response := f"{self.status or ''} {self.code}".strip():
            return next(
                f"{cause} ({response})" for pattern, cause in _REFUSALS if re.search(pattern, response)
            )
        text = re.sub(r'https?://\S+|(?:path|uri): .*|"/.*"', "", self.text).lower()  # names are no evidence
        found = next(cause for pattern, cause in _NO_RESPONSE if re.search(pattern, text))
        return found.format(endpoint or "the store")
