"""Certificates and keys in each format, judged by a TLS handshake in memory."""

import contextlib
import ssl
from pathlib import Path

import pytest

from kraft import SettingsError
from kraft.sdk.settings import cluster_options, parse_settings
from tests.sdk.servers.certificates import KEY_PASSWORD, write_certificates

FILES = {"ssl_cafile": "ca.pem", "ssl_certfile": "client.pem", "ssl_keyfile": "client.key"}


@pytest.fixture(autouse=True)
def among_certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_certificates(tmp_path)
    (tmp_path / "old.jks").write_bytes(bytes.fromhex("feedfeed00000002"))
    monkeypatch.chdir(tmp_path)


def shake_hands(settings, host: str = "127.0.0.1") -> None:
    client = cluster_options(parse_settings(host, settings)).security.tls
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_verify_locations("ca.pem")
    server.load_cert_chain("broker-with-key.pem")
    server.verify_mode = ssl.CERT_REQUIRED
    up = ssl.MemoryBIO()
    down = ssl.MemoryBIO()
    sides = [client.wrap_bio(down, up, server_hostname=host), server.wrap_bio(up, down, server_side=True)]
    for side in sides * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert (("commonName", "client"),) in sides[1].getpeercert()["subject"]


@pytest.mark.parametrize(
    "settings",
    [
        FILES,
        {**FILES, "ssl_keyfile": "client-locked.key", "ssl_password": KEY_PASSWORD},
        {"ssl.ca.location": Path("ca.pem"), "ssl.keystore.location": "client-with-key.pem"},
        {
            "ssl.truststore.location": "ca.p12",
            "ssl.truststore.password": KEY_PASSWORD,
            "ssl.keystore.location": "client.p12",
            "ssl.keystore.password": KEY_PASSWORD,
        },
    ],
)
def test_files_are_read(settings) -> None:
    shake_hands(settings)


@pytest.mark.parametrize("line_end", ["\n", "\r\n", " ", ""])
def test_pem_text_is_read_with_any_line_ends(line_end: str) -> None:
    files = {"ssl.ca.pem": "ca.pem", "ssl.certificate.pem": "client.pem", "ssl.keystore.key": "client.key"}
    shake_hands(
        {key: "# ä\n" + Path(name).read_text().replace("\n", line_end) for key, name in files.items()}
    )


def test_the_authority_is_verified_even_without_the_host_name() -> None:
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(FILES, "localhost")
    shake_hands({**FILES, "ssl_check_hostname": False}, "localhost")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands({**FILES, "ssl_check_hostname": False, "ssl_cafile": "other-ca.pem"})


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"ssl_keyfile": "client-locked.key"}, "ssl_key_password"),
        ({"ssl_keyfile": "stranger.key"}, "its own key"),
        ({"ssl_keyfile": None}, "its own key"),
        ({"ssl_cafile": "ca.p12"}, "its password"),
        ({"ssl_cafile": "client.key"}, "no valid certificate"),
        ({"ssl_cafile": "old.jks"}, "as JKS: the file is incomplete"),
    ],
)
def test_a_wrong_store_is_explained(changes, message: str) -> None:
    with pytest.raises(SettingsError, match=message):
        shake_hands(FILES | changes)
