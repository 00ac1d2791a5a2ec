"""Renews this folder with `keytool` and Apache Kafka's jars: `python -m tests.security.tls.java.record`."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

from interop.apache_kafka import download
from tests.sdk.servers.apache import CACHE

HERE = Path(__file__).parent
STORE_PASSWORD = "störe-secret"
KEY_PASSWORD = "key-secret"
CN = "550403"
COUNTRY = "550406"
UNIT = "55040b"
EMAIL = "2a864886f70d010901"
SERIAL = "550405"
OTHERS = ("550407", "550408", "550409", "55040a", "0992268993f22c640101", "0992268993f22c640119", "883703")
UTF8 = 12
PRINTABLE = 19
T61 = 20
IA5 = 22
UNIVERSAL = 28
BMP = 30
NUMERIC = 18

RULES = (
    "DEFAULT",
    "RULE:^CN=(.*?),OU=Shop.*$/$1/,DEFAULT",
    "RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/L, RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U ,\n DEFAULT",
    "RULE:CN=([^,]*).*/$1/",
    "RULE:(.*)/x$1/",
    "RULE:.*?/-/",
    "RULE:^CN=(\\w+).*$/$1@$4\\/$12$0/",
    "RULE:^CN=(?<user>\\p{Alpha}+)[\\p{Digit},].*\\z/${user}\\$/",
    "RULE:^\\QCN=a\\E(x)?(.*)/$1$2/L,,",
    "RULE:(.*)/$1/LU",
    "RULE:(?i)cn=(.*?)\\/(.*)/$2/",
    "RULE:(.*)/$1/ and more",
    "RULE:^CN=(.*)$/$1",
    "RULE:(/x/",
    "default",
)
SUBJECTS = ("CN=alice,OU=Shop,O=Acme", "CN=Bob.Smith", "CN=a/b", "CN=Jürgen,OU=Ämter,O=X", "OU=none")


def element(tag: int, content: bytes) -> bytes:
    size = bytes([len(content)]) if len(content) < 128 else b"\x82" + len(content).to_bytes(2)
    return bytes([tag]) + size + content


def name_of(*parts: Sequence[tuple[str, int, bytes]]) -> bytes:
    """A distinguished name in DER. Each part lists identifiers, string types and values."""
    attributes = [
        [element(0x30, element(6, bytes.fromhex(kind)) + element(tag, value)) for kind, tag, value in part]
        for part in parts
    ]
    return element(0x30, b"".join(element(0x31, b"".join(part)) for part in attributes))


def names() -> list[bytes]:
    texts = ("Jürgen 鈴木", 'a,b=c+d<e>f#g;h"i\\j/k', "  both  ", " ", "", "\ra\0b\nc\r", "x" * 200)
    return [
        name_of(),
        name_of([(COUNTRY, PRINTABLE, b"DE")], [(UNIT, UTF8, b"Shop")], [(CN, UTF8, b"alice")]),
        name_of([(CN, UTF8, b"alice")], [(EMAIL, IA5, b"a@example.com")], [(SERIAL, PRINTABLE, b"12")]),
        name_of([(CN, UTF8, b"a"), (UNIT, UTF8, b"b")], [(UNIT, UTF8, b"b"), (CN, UTF8, b"a")]),
        name_of(*([(kind, IA5, b"v")] for kind in OTHERS)),
        name_of([(CN, UNIVERSAL, "ä".encode("utf-32-be"))], [(UNIT, NUMERIC, b"1")]),
        name_of([(CN, BMP, "ab".encode("utf-16-be"))], [(UNIT, T61, "ä".encode())]),
        *(name_of([(CN, UTF8, text.encode())]) for text in texts),
    ]


def ask_java(lines: Sequence[str]) -> list[str | None]:
    command = ["java", "-cp", f"{download(CACHE)}/*", str(HERE / "Answers.java")]
    output = subprocess.run(
        command, input="\n".join(lines) + "\n", capture_output=True, text=True, check=True
    )
    return [None if line == "-" else bytes.fromhex(line).decode() for line in output.stdout.splitlines()]


def record_answers() -> None:
    encoded = [each.hex() for each in names()]
    pairs = [(rules, subject) for rules in RULES for subject in SUBJECTS]
    answers = ask_java(
        [*encoded, *(f"{rules.encode().hex()}:{name.encode().hex()}" for rules, name in pairs)]
    )
    users = iter(answers[len(encoded) :])
    recorded = {
        "names": dict(zip(encoded, answers, strict=False)),
        "rules": {rules: {subject: next(users) for subject in SUBJECTS} for rules in RULES},
    }
    (HERE / "answers.json").write_text(json.dumps(recorded, indent=1) + "\n")


def keytool(store: str, *arguments: str, given: bytes | None = None) -> bytes:
    kind, password = ("JKS", STORE_PASSWORD) if store.endswith(".jks") else ("PKCS12", KEY_PASSWORD)
    options = ["-keystore", store, "-storetype", kind, "-storepass", password, "-noprompt"]
    return subprocess.run(
        ["keytool", *arguments, *options], input=given, cwd=HERE, capture_output=True, check=True
    ).stdout


def record_stores() -> None:
    """Follow the steps of Kafka's manual: a key, a request, the authority's certificate, the signed reply."""
    for old in (*HERE.glob("*.jks"), *HERE.glob("*.p12")):
        old.unlink()
    lasting = ("-validity", "36500", "-startdate", "2020/01/01")
    keytool("ca.p12", "-genkeypair", "-keyalg", "EC", "-dname", "CN=authority", "-ext", "bc:c", *lasting)
    authority = keytool("ca.p12", "-exportcert", "-rfc")
    for store, algorithm in (("node.jks", "RSA"), ("node.p12", "EC")):
        key = ("-alias", "node", "-keypass", KEY_PASSWORD)
        keytool(store, "-genkeypair", *key, "-keyalg", algorithm, "-dname", "CN=node,OU=Shop,O=Acme")
        request = keytool(store, "-certreq", *key)
        reply = keytool(
            "ca.p12", "-gencert", "-alias", "mykey", "-ext", "san=ip:127.0.0.1", *lasting, given=request
        )
        keytool(store, "-importcert", "-alias", "authority", given=authority)
        keytool(store, "-importcert", *key, given=reply)
        keytool(store.replace("node", "trust"), "-importcert", "-alias", "authority", given=authority)
    (HERE / "ca.p12").unlink()
    for store in ("dsa.jks", "dsa.p12"):
        keytool(
            store, "-genkeypair", "-keyalg", "DSA", "-keypass", KEY_PASSWORD, "-dname", "CN=node", *lasting
        )


if __name__ == "__main__":
    record_answers()
    record_stores()
