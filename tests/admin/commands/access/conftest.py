import pytest

from tests.sdk.servers.apache import PASSWORD, USER


@pytest.fixture
def login(apache_kafka):
    """Makes the flags of a login at Apache Kafka."""

    def flags(user=USER, password=PASSWORD, mechanism="SCRAM-SHA-512", protocol="SASL_SSL") -> list[str]:
        settings = {
            "security.protocol": protocol,
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password,
        }
        if protocol == "SASL_SSL":
            settings["ssl.ca.location"] = f"{apache_kafka.certificates}/ca.pem"
        return [
            "-b",
            apache_kafka.addresses[protocol],
            *(f"-X{key}={value}" for key, value in settings.items()),
        ]

    return flags
