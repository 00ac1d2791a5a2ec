"""MIT's KDC on loopback, with all its files in one folder. The check of installs uses this module too.

The KDC serves the default realm, and a second realm whose users the first one trusts.
"""

import contextlib
import os
import re
import shutil
import socket
import struct
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from kraft.system.parent_exit import die_with_parent

REALM = "SHOP.TEST"
TRUSTED = "PARTNER.TEST"
BROKER = "kafka/localhost"
MODULE = "com.sun.security.auth.module.Krb5LoginModule"

_DEFAULTS = f"""\
[libdefaults]
default_realm = {REALM}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
udp_preference_limit = 1
[domain_realm]
localhost = {REALM}
[logging]
kdc = FILE:/dev/null
"""


def _program(name: str) -> str:
    found = shutil.which(name, path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    assert found, f"{name} is missing. Install Debian's krb5-kdc and krb5-admin-server"
    return found


class Realm(NamedTuple):
    """The files of a running KDC."""

    folder: Path

    @property
    def config(self) -> Path:
        return self.folder / "krb5.conf"

    @property
    def environment(self) -> dict[str, str]:
        """The variables that keep Kerberos within the folder. The ticket cache is empty."""
        return {
            "KRB5_CONFIG": str(self.config),
            "KRB5_KDC_PROFILE": str(self.config),
            "KRB5CCNAME": f"FILE:{self.folder}/no-tickets",
            "KRB5_CLIENT_KTNAME": f"FILE:{self.folder}/no-keys",
            "KRB5RCACHEDIR": str(self.folder),
        }

    def run(self, program: str, *arguments: str, given: str = "") -> str:
        command = [_program(program), *arguments]
        environment = os.environ | self.environment
        done = subprocess.run(
            command, env=environment, input=given, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def administer(self, *commands: str, realm: str = REALM) -> None:
        self.run("kadmin.local", "-r", realm, "-p", "root", given="\n".join(commands))

    def keytab(self, principal: str) -> Path:
        return self.folder / (re.sub(r"\W", "_", principal) + ".keytab")

    def add(self, *principals: str, realm: str = REALM) -> None:
        """Create principals, each with a keytab."""
        commands = [f"addprinc -randkey {each}\nktadd -k {self.keytab(each)} {each}" for each in principals]
        self.administer(*commands, realm=realm)
        assert all(self.keytab(each).exists() for each in principals)

    def jaas(self, principal: str, keytab: Path | None = None) -> str:
        """The entry of a broker or of a Java client."""
        keys = f'useKeyTab=true storeKey=true keyTab="{keytab or self.keytab(principal)}"'
        return f'{MODULE} required {keys} principal="{principal}";'

    def login(self, principal: str) -> dict[str, str]:
        """The SDK's settings."""
        return {"security_protocol": "SASL_PLAINTEXT", "sasl_kerberos_keytab": str(self.keytab(principal))}

    def kinit(self, principal: str, cache: Path) -> None:
        self.run("kinit", "-c", f"FILE:{cache}", "-k", "-t", str(self.keytab(principal)), principal)


def shift_clock(cache: Path, seconds: int) -> None:
    """Set the clock of a ticket cache's clients. The file's header has their offset from the KDC's time."""
    content = cache.read_bytes()
    header = struct.pack(">HHHHii", 0x0504, 12, 1, 8, seconds, 0)
    cache.write_bytes(header + content[4 + int.from_bytes(content[2:4]) :])


@contextlib.contextmanager
def running_realm(folder: Path) -> Iterator[Realm]:
    """Run the KDC, with the principals BROKER and `ann`."""
    folder.mkdir(parents=True, exist_ok=True)
    realm = Realm(folder)
    with socket.socket() as reserved:  # bound without listening, the port stays ours and the KDC can take it
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        sections = (
            f'{name} = {{\nkdc = {address}\nkdc_listen = ""\nkdc_tcp_listen = {address}\n'
            f"database_name = {folder}/{name}.db\nkey_stash_file = {folder}/{name}.stash\n}}\n"
            for name in (REALM, TRUSTED)
        )
        realm.config.write_text(f"{_DEFAULTS}[realms]\n{''.join(sections)}")
        for name in (REALM, TRUSTED):
            realm.run("kdb5_util", "-r", name, "create", "-s", "-P", "dummy")
            realm.administer(f"addprinc -pw dummy krbtgt/{REALM}@{TRUSTED}", realm=name)
        realm.add(BROKER, "ann")
        command = [_program("krb5kdc"), "-n", "-r", REALM, "-r", TRUSTED]
        options = {"env": os.environ | realm.environment, "preexec_fn": partial(die_with_parent, os.getpid())}
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, **options) as kdc:
            try:
                said = []
                for line in kdc.stderr:
                    said.append(line)
                    if "starting..." in line:
                        break
                else:
                    raise AssertionError(f"the KDC has ended: {''.join(said)}")
                yield realm
            finally:
                kdc.kill()
