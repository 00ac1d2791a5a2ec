"""Unsigned tokens, which Apache Kafka's built-in OAUTHBEARER validator accepts."""

import base64
import json


def jwt(expires_at: float) -> str:
    parts = ({"alg": "none"}, {"sub": "alice", "exp": expires_at})
    return "".join(
        base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts
    )
