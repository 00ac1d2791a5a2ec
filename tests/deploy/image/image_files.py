"""The image's programs in a folder, which stands for the container's root."""

import contextlib
import os
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from cli.image.layout import install
from kraft.launch.children import reserve_port
from tests.waiting import PATIENCE, eventually

ENTRY_POINT = "kraft-entrypoint"


class Image:
    def __init__(self, root: Path) -> None:
        self.root = root
        install(root)
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("KRAFT_", "KAFKA"))}
        path = f"{root}/usr/local/bin:{root}/usr/bin:{os.environ['PATH']}"
        self.environment = inherited | {"PATH": path, "KRAFT_IMAGE_ROOT": str(root), "HOME": str(root)}

    def run(
        self, *words: str, variables: Mapping[str, str] = {}, stdin: str = ""
    ) -> subprocess.CompletedProcess[str]:
        environment = self.environment | dict(variables)
        return subprocess.run(
            words, env=environment, input=stdin, capture_output=True, text=True, timeout=PATIENCE, check=False
        )

    @contextlib.contextmanager
    def serving(self, *words: str, variables: Mapping[str, str], status: int = 0) -> Iterator[str]:
        """Run a node until the end of the block; yields its log up to Kafka's last line.

        A node that is expected to fail with `status` must end by itself.
        """
        path = self.root / "node.log"
        with (
            path.open("w") as log,
            subprocess.Popen(words, env=self.environment | dict(variables), stdout=log, stderr=log) as node,
        ):
            try:
                eventually(path.read_text, lambda seen: "] started" in seen or node.poll() is not None)
                assert node.poll() is None, path.read_text()
                yield path.read_text()
                if status:
                    node.wait(PATIENCE)
            finally:
                node.terminate()
        assert node.returncode == status


def single_node(listener: str = "PLAINTEXT", prefix: str = "KAFKA_") -> tuple[str, dict[str, str]]:
    """The address and the variables of a node on free ports."""
    clients, controller = (f"127.0.0.1:{reserve_port()}" for _ in range(2))
    variables = {
        "NODE_ID": "1",
        "PROCESS_ROLES": "broker,controller",
        "LISTENERS": f"{listener}://{clients},CONTROLLER://{controller}",
        "CONTROLLER_QUORUM_VOTERS": f"1@{controller}",
        "OFFSETS_TOPIC_NUM_PARTITIONS": "1",
        "GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    }
    return clients, {prefix + name: text for name, text in variables.items()}
