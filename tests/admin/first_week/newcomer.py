"""An administrator who knows `kraft` only from its help pages."""

import json
import re
import shlex
from typing import Any

from tests.admin.support import CommandOutput, CommandRunner

_COMMAND_ENTRY = re.compile(r"^  ([a-z-]+)  +(.+(?:\n    .+)*)", re.MULTILINE)
_FLAG_ENTRY = re.compile(r"^  (-[\w-]+(?:, -[\w-]+)*)", re.MULTILINE)


class Newcomer:
    """Runs a command only if the help leads to the command, and lists each of its flags."""

    def __init__(self, cli: CommandRunner) -> None:
        self._cli = cli

    async def types(self, trail: str, line: str, **options: Any) -> CommandOutput:
        """Run `line`. The `trail` has the words to look for on each help page, as in `lag > each partition`.

        The first words must pick the noun in `kraft --help`, and the next words the verb in the noun's help.
        """
        words = shlex.split(line)
        clues = trail.split(" > ")
        for depth, clue in enumerate(clues):
            entries = _COMMAND_ENTRY.findall(await self._help(words[:depth]))
            found = [name for name, summary in entries if clue in " ".join(summary.lower().split())]
            assert found == [words[depth]], f"{clue!r} leads to {found}"
        page = await self._help(words[: len(clues)])
        assert "COMMAND" not in page.partition("\n")[0], "the trail ends before the verb"
        listed = {flag for entry in _FLAG_ENTRY.findall(page) for flag in entry.split(", ")}
        assert {word for word in words if word.startswith("-")} <= listed
        return await self._cli.run(line, **options)

    async def reads(self, trail: str, line: str, **options: Any) -> Any:
        """Like `types`, and parse the output as JSON."""
        return json.loads((await self.types(trail, f"{line} --output json", **options)).stdout)

    async def _help(self, command: list[str]) -> str:
        return (await self._cli.run(shlex.join([*command, "--help"]))).stdout
