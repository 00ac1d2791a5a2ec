"""A user's settings for SCRAM over TLS, in the form of each client."""

import json
import re
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from kraft.client.security.options import Security
from kraft.client.security.passwords import ScramLogin
from kraft.client.security.tls import client_context

PROTOCOL: Final = "SASL_SSL"
MECHANISM: Final = "SCRAM-SHA-512"

_ADDRESS: Final = r'[^\s",]+'
_CERTIFICATES: Final = r"(?s)-----BEGIN CERTIFICATE-----.*-----END CERTIFICATE-----"

_AIOKAFKA: Final = '''\
"""AIOKafkaProducer(**SETTINGS), AIOKafkaConsumer("orders", **SETTINGS)"""

import ssl

SETTINGS = {{
{settings}
    "ssl_context": ssl.create_default_context(cafile={authority}),
}}
'''

_FRANZ_GO: Final = """\
// Copy this file beside your main.go, and call kgo.NewClient({user}Options()...).
package main

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func {user}Options() []kgo.Opt {{
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM([]byte(`{authority}`))
	return []kgo.Opt{{
		kgo.SeedBrokers({brokers}),
		kgo.DialTLSConfig(&tls.Config{{RootCAs: authorities}}),
		kgo.SASL(scram.Auth{{User: "{user}", Pass: {password}}}.AsSha512Mechanism()),
	}}
}}
"""


class ClientLogin(msgspec.Struct, frozen=True):
    """All that a client needs. `user` needs no quoting, and `authority` is a PEM file."""

    bootstrap: str
    user: str
    password: str
    authority: Path

    def __repr__(self) -> str:
        return f"<login of {self.user}>"

    def security(self) -> Security:
        """The security of a `ClusterClient`."""
        context = client_context(self.authority.read_text(), check_hostname=True)
        return Security(context, ScramLogin(MECHANISM, self.user, self.password))

    def java(self) -> dict[str, str]:
        """The properties of Java's client and Kafka's tools."""
        module = "org.apache.kafka.common.security.scram.ScramLoginModule"
        login = f'username="{self.user}" password={_quoted(self.password)}'
        return {
            **self._common(),
            "sasl.jaas.config": f"{module} required {login};",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(self.authority),
        }

    def librdkafka(self) -> dict[str, str]:
        """The settings of kcat and confluent-kafka."""
        return {**self._common(), **self._credentials(), "ssl.ca.location": str(self.authority)}

    def kraft(self) -> dict[str, str]:
        """The keywords of `kraft.connect`. In a file, `sasl.password` would pass for kcat's syntax."""
        settings = {**self._common(), **self._credentials(), "ssl.truststore.location": str(self.authority)}
        return {key.replace(".", "_"): value for key, value in settings.items()}

    def aiokafka(self) -> dict[str, Any]:
        """The keywords of aiokafka and kafka-python."""
        return {**self._python_keywords(), "ssl_context": ssl.create_default_context(cafile=self.authority)}

    def files(self) -> dict[str, str]:
        """The name and the text of each client's file."""
        return {
            f"{self.user}.properties": java_properties(self.java()),
            f"{self.user}.kraft.properties": java_properties(self.kraft()),
            f"{self.user}.librdkafka.conf": "".join(f"{k}={v}\n" for k, v in self.librdkafka().items()),
            f"{self.user}_aiokafka.py": self._aiokafka_module(),
            f"{self.user}.kafkajs.json": self._kafkajs_json(),
            f"{self.user}.franz-go.go": self._franz_go_source(),
        }

    def outdated_files(self, present: Mapping[str, str]) -> dict[str, str]:
        """The new text of each `present` file that differs only in its one address or in the authority."""
        return {
            name: text
            for name, text in self.files().items()
            if present.get(name, text) != text and self._is_same_but_for_place(present[name], text)
        }

    def _is_same_but_for_place(self, old: str, new: str) -> bool:
        old, new = (re.sub(_CERTIFICATES, "", text) for text in (old, new))
        return bool(re.fullmatch(_ADDRESS.join(map(re.escape, new.split(self.bootstrap))), old))

    def _common(self) -> dict[str, str]:
        return {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": PROTOCOL,
            "sasl.mechanism": MECHANISM,
        }

    def _credentials(self) -> dict[str, str]:
        return {"sasl.username": self.user, "sasl.password": self.password}

    def _python_keywords(self) -> dict[str, str]:
        common = {key.replace(".", "_"): value for key, value in self._common().items()}
        return {**common, "sasl_plain_username": self.user, "sasl_plain_password": self.password}

    def _aiokafka_module(self) -> str:
        lines = (f'    "{key}": {_quoted(value)},' for key, value in self._python_keywords().items())
        return _AIOKAFKA.format(settings="\n".join(lines), authority=ascii(str(self.authority)))

    def _kafkajs_json(self) -> str:
        settings = {
            "brokers": self.bootstrap.split(","),
            "ssl": {"ca": [self.authority.read_text()]},
            "sasl": {"mechanism": MECHANISM.lower(), "username": self.user, "password": self.password},
        }
        return json.dumps(settings, indent=2) + "\n"

    def _franz_go_source(self) -> str:
        brokers = ", ".join(f'"{address}"' for address in self.bootstrap.split(","))
        authority = self.authority.read_text()
        password = _quoted(self.password)
        return _FRANZ_GO.format(user=self.user, password=password, authority=authority, brokers=brokers)


def _quoted(text: str) -> str:
    """A string literal of JAAS, Python and Go."""
    return json.dumps(text, ensure_ascii=False)


def java_properties(settings: Mapping[str, str]) -> str:
    """The text of a properties file. Java reads such a file as Latin-1, so the text is ASCII."""
    return "".join(f"{key}={re.sub(_NEEDS_ESCAPE, _escape, value)}\n" for key, value in settings.items())


_NEEDS_ESCAPE: Final = r"[^ -\[\]-~]"


def _escape(character: re.Match[str]) -> str:
    units = character[0].encode("utf-16-be", "surrogatepass").hex(" ", 2).split()
    return "".join(f"\\u{unit}" for unit in units)
