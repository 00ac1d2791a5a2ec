"""The names and places that `--secure` chooses. `secure_files` writes the files."""

import os
from pathlib import Path
from typing import Final

ADMIN: Final = "admin"
MECHANISMS: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256")
NODE_NAME: Final = "node"


class SecureLayout:
    """The paths below a metadata directory. `certificates` is a folder for `kraft certificates`."""

    def __init__(self, directory: str) -> None:
        root = Path(os.path.abspath(directory))
        self.certificates = root / "certificates"
        self.trust_store = self.certificates / "ca.pem"
        self.key_store = self.certificates / "nodes" / f"{NODE_NAME}.pem"
        self.clients = root / "clients"
