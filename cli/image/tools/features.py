"""`kafka-features describe`."""

from cli.image.tools.frame import ToolParser, run_connected
from cli.image.tools.java_text import MISSING
from kraft.admin.operations.cluster.features import list_features
from kraft.admin.operations.target import Target


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-features", "kraft features")
    parser.add_connection()
    parser.add_argument("command", choices=["describe"])

    async def work(target: Target) -> None:
        for feature in (await list_features(target)).features:
            print(
                f"Feature: {feature.name:<40}  SupportedMinVersion: {feature.min_level:<15}  "
                f"SupportedMaxVersion: {feature.max_level:<15}  FinalizedVersionLevel: {feature.level:<15}  "
                f"Epoch: {MISSING}"
            )

    return run_connected(parser.read(arguments), work)
