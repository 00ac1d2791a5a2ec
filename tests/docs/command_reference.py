"""Prints docs/admin/reference.md from the commands' help: `python -m tests.docs.command_reference`."""

import re
from collections.abc import Iterator, Mapping

from cli.frame.help import CONNECTION_SECTION
from tests.docs.command_lines import all_commands
from tests.docs.wrapping import wrapped


def page() -> str:
    commands = all_commands()
    model = commands["topics delete"].sections()
    flags = "--output|--dry-run|--execute|--yes|--confirm"
    shared = {term: text for term, text in model["Options"].items() if re.search(flags, term)}
    shared |= model[CONNECTION_SECTION]
    nouns: dict[str, list[str]] = {}
    for name in commands:
        nouns.setdefault(name.split()[0], []).append(f"[{name}](#kraft-{name.replace(' ', '-')})")
    parts = [
        "# Command reference",
        "Generated from `--help` by `python -m tests.docs.command_reference`. "
        "[cli.md](../cli.md) explains output and exit statuses.",
        "\n".join(f"- {', '.join(links)}" for links in nouns.values()),
        "## Shared options",
        "Commands on a cluster have these options. Only commands that change something have `--dry-run`, "
        "`--execute` and `--yes`, and only those on a cluster have `--confirm`.",
        *_table(shared),
    ]
    for name, command in commands.items():
        terms = (each for section in command.sections().values() for each in section.items())
        parts += [
            f"## kraft {name}",
            f"`kraft {name} {command.usage()}`",
            *map(_literal, command.paragraphs),
            *_table({term: text for term, text in terms if shared.get(term) != text}),
            "\n".join(["```sh", *command.examples, "```"]),
        ]
    return wrapped("\n\n".join(parts) + "\n")


def _literal(text: str) -> str:
    return re.sub(r"(`[^`]*`)|[*<]", lambda found: found[1] or f"\\{found[0]}", text)


def _table(terms: Mapping[str, str]) -> Iterator[str]:
    rows = [
        ("argument", "meaning"),
        ("---", "---"),
        *((f"`{term}`", _literal(text)) for term, text in terms.items()),
    ]
    if terms:
        yield "\n".join("| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in rows)


if __name__ == "__main__":
    print(page(), end="")
