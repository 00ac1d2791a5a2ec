"""The cases of a secured run, as the Python scripts read them. See interop/README.md."""

import sys
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any

from interop.shared.reporting import print_library, run_step


@dataclass(frozen=True, slots=True)
class Case:
    """One action with one set of credentials. `ca`, `certificate`, `key` and `properties` are paths."""

    name: str
    action: str
    bootstrap: str
    protocol: str
    ca: str
    topic: str = ""
    group: str = ""
    value: str = ""
    certificate: str = ""
    key: str = ""
    mechanism: str = ""
    username: str = ""
    password: str = ""
    token: str = ""
    properties: str = ""
    """The same settings in Java's form."""

    def line(self) -> str:
        """The case as a line of the file: `key=value` pairs with tabs between them."""
        return "\t".join(f"{key}={value}" for key, value in asdict(self).items()) + "\n"

    def librdkafka(self) -> dict[str, Any]:
        """The settings in librdkafka's form, without a token."""
        settings = {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": self.protocol,
            "ssl.ca.location": self.ca,
            "ssl.certificate.location": self.certificate,
            "ssl.key.location": self.key,
            "sasl.mechanism": self.mechanism,
            "sasl.username": self.username,
            "sasl.password": self.password,
        }
        return {key: value for key, value in settings.items() if value}


def walk_cases(
    library: tuple[str, str],
    actions: Mapping[str, Callable[[Case], str | None]],
    code: Callable[[BaseException], int | None] = lambda _: None,
) -> None:
    """Run and report each case of the file that follows `--cases` on the command line."""
    print_library(*library)
    for line in Path(sys.argv[-1]).read_text(encoding="utf-8").splitlines():
        case = Case(**dict(pair.split("=", 1) for pair in line.split("\t")))
        run_step(case.name, partial(actions[case.action], case), code)
