"""Gathers the pages, and everything that they link to, in one folder."""

import re
import shutil
from pathlib import Path

from tests.docs.snippets import ROOT

_RELATIVE_LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+")
_FILE_NAME_AS_LABEL = re.compile(r"\[[\w/-]+\.md\](?=\((?P<path>[\w./-]+\.md))")
_LONGEST_UNBROKEN_CODE = 24
_LANGUAGES = {".py": "python", ".yml": "yaml", ".yaml": "yaml", ".service": "ini"}
_DATA_SUFFIXES = {".json", ".ipynb"}
"""Files that are offered for download, and not shown."""
_NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---"


def gather(page: Path, destination: Path) -> None:
    """Copy `page` and whatever its links lead to. A broken link stays as it is, for Zensical to report."""
    copy = destination / page.relative_to(ROOT)
    if copy.exists():
        return
    copy.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(page, copy)
    if page.suffix != ".md":
        return

    def follow(link: re.Match[str]) -> str:
        target = (page.parent / link[0]).resolve()
        if target.is_dir():
            _gather_folder(target, destination)
            return f"{link[0].rstrip('/')}/README.md"
        if target.exists():
            gather(target, destination)
        return link[0]

    def titled(link: re.Match[str]) -> str:
        """The site shows no file names, so such a link gets its page's title."""
        target = page.parent / link["path"]
        title = target.exists() and re.match(r"# (.+)", target.read_text(encoding="utf-8"))
        return f"[{title[1]}]" if title else link[0]

    text = _FILE_NAME_AS_LABEL.sub(titled, page.read_text(encoding="utf-8"))
    text = _RELATIVE_LINK.sub(follow, text)
    # A changelog's long lists have the words of almost any question.
    if text.startswith("# Changelog"):
        text = f"{_NOT_SEARCHED}\n\n{text}"
    copy.write_text(without_github_escapes(text), encoding="utf-8")


def without_github_escapes(text: str) -> str:
    """Rewrite the backslashes that GitHub understands, and that Python-Markdown would print."""
    lines = []
    is_fenced = False
    for line in text.split("\n"):
        is_fenced ^= line.lstrip().startswith("```")
        if is_fenced or line.startswith("    "):
            lines.append(line)
            continue
        # Every second part is a code span.
        parts = re.split(r"(`[^`]*`)", line)
        parts[::2] = [prose.replace("\\<", "&lt;") for prose in parts[::2]]
        if line.startswith("|"):
            parts[1::2] = [_code_in_cell(code) for code in parts[1::2]]
        lines.append(re.sub(r"\\$", "<br>", "".join(parts)))
    return "\n".join(lines)


def _code_in_cell(code: str) -> str:
    """Write a code span as HTML, if a bar would end its cell, or if a long name needs places to break."""
    text = code.strip("`").replace("\\|", "|")
    is_long = len(text) > _LONGEST_UNBROKEN_CODE
    if "|" not in text and not is_long:
        return code

    def reference(sign: re.Match[str]) -> str:
        may_break = is_long and sign[0] in "._/,="
        return f"&#{ord(sign[0])};{'<wbr>' if may_break else ''}"

    return "<code>" + re.sub(r"[^A-Za-z0-9 ]", reference, text) + "</code>"


def _gather_folder(folder: Path, destination: Path) -> None:
    """GitHub lists a folder's files. The site shows the folder's README, or else a page with the files."""
    if (folder / "README.md").exists():
        gather(folder / "README.md", destination)
        return
    name = folder.relative_to(ROOT)
    blocks = [_NOT_SEARCHED, f"# {name}"]
    for file in sorted(path for path in folder.iterdir() if path.is_file()):
        gather(file, destination)
        blocks.append(f"## `{file.name}`")
        if file.suffix in _DATA_SUFFIXES:
            blocks.append(f"[Download]({file.name})")
        else:
            blocks.append(f"````{_LANGUAGES.get(file.suffix, '')}\n{file.read_text(encoding='utf-8')}````")
    (destination / name / "README.md").write_text("\n\n".join(blocks), encoding="utf-8")
