"""The page's links to its files, and how long a browser may keep each file."""

import re
from pathlib import Path

from aiohttp.test_utils import make_mocked_request

from kraft.admin.console.page_files import STATIC, PageFiles
from tests.admin.console.calling import console_of


async def test_the_page_names_every_module_and_only_its_own_version_is_kept() -> None:
    async with console_of() as api:
        async with api.http.get("/") as page:
            links = re.findall(r'"modulepreload" href="(.+?)"', await page.text())
        assert len(links) == len(list(STATIC.rglob("*.js")))
        async with api.http.get(f"/{links[0]}") as module:
            assert "immutable" in module.headers["Cache-Control"]
        for path in ("/", "/static/main.js", "/static/00000000/main.js"):
            async with api.http.get(path) as response:
                assert (response.status, response.headers["Cache-Control"]) == (200, "no-cache")


def test_a_changed_file_changes_the_links(tmp_path: Path) -> None:
    def page_with(module: str) -> bytes:
        (tmp_path / "main.js").write_text(module)
        return PageFiles(tmp_path).respond(make_mocked_request("GET", "/")).body

    (tmp_path / "index.html").write_text("<head></head>")
    assert page_with("1") == page_with("1") != page_with("2")
