"""Builds the site into build/docs/site. Fails for a broken link, or for a file from another host."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.docs.site.navigation import INDEX, navigation_of
from tests.docs.site.sources import gather
from tests.docs.snippets import ROOT

HERE = Path(__file__).parent
BUILD = ROOT / "build/docs"
CONSOLE = ROOT / "kraft/admin/console/static"
_FOREIGN_FILE = re.compile(r"<(?:script|link|img|iframe)\b[^>]*\b(?:src|href)=\"?(?:https?:)?//[^>]*>")


def prepare() -> Path:
    """Write the sources and the configuration, and return the configuration's path."""
    shutil.rmtree(BUILD, ignore_errors=True)
    gather(ROOT / INDEX, BUILD / "sources")
    shutil.copy(HERE / "manual.css", BUILD / "sources")
    shutil.copy(CONSOLE / "icon.svg", BUILD / "sources")
    settings = (HERE / "settings.yml").read_text(encoding="utf-8")
    navigation = navigation_of((ROOT / INDEX).read_text(encoding="utf-8"))
    configuration = BUILD / "mkdocs.yml"
    configuration.write_text(f"{settings}nav: {json.dumps(navigation)}\n", encoding="utf-8")
    return configuration


def replace_search(site: Path) -> None:
    """Zensical has no settings for its ranking, so search.js takes the place of its worker."""
    (worker,) = site.glob("assets/javascripts/workers/search.*.js")
    worker.unlink()
    shutil.copyfile(HERE / "search.js", worker)


def main() -> None:
    built = subprocess.run(
        [sys.executable, "-m", "zensical", "build", "--strict", "-f", prepare()], check=False
    )
    if built.returncode != 0:
        sys.exit(built.returncode)
    site = BUILD / "site"
    replace_search(site)
    for page in site.rglob("*.html"):
        for element in _FOREIGN_FILE.findall(page.read_text(encoding="utf-8")):
            sys.exit(f"{page} loads a file from another host: {element}")
    print(f"To read the manual: python3 -m http.server -b 127.0.0.1 -d {site.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
