"""A registry's subjects in the API and in the page, and records that are written with their schema."""

from collections.abc import AsyncIterator

import pytest

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import REGISTRY_URL, Target
from tests.admin.console.calling import console_of
from tests.admin.console.test_permissions import Security
from tests.admin.records.registry import avro_record, serving_registry
from tests.admin.support import only_kraft
from tests.waiting import PATIENCE

ODD = "a/b c?d"


@pytest.fixture
async def with_registry(bootstrap: str, topic: str) -> AsyncIterator[Target]:
    async with serving_registry() as registry:
        registry.add(f"{topic}-value", {"schema": avro_record(id="long")})
        registry.add(f"{topic}-value", {"schema": avro_record(id="long", shop=("string", "north"))})
        for subject in (f"{topic}-secret-value", ODD):
            registry.add(subject, {"schema": avro_record(other="int")})
        settings = {"bootstrap.servers": bootstrap, REGISTRY_URL: registry.url}
        async with Target(settings, timeout=PATIENCE) as target:
            yield target


async def test_a_user_sees_the_subjects_of_the_visible_topics(with_registry: Target, topic: str) -> None:
    async def names(**query: str) -> set[str]:
        return {each["name"] for each in (await api.get("subjects", **query))["subjects"]}

    security = Security()
    async with console_of(with_registry, authorizer=security) as api:
        assert await names() == {f"{topic}-value", f"{topic}-secret-value", ODD}
        assert await names(topic=topic) == {f"{topic}-value"}
        security.denied = {"DESCRIBE on TOPIC *"}
        assert await names() == {f"{topic}-value"}
        assert (await api.get(f"subjects/{topic}-value", version=1))["versions"] == [1, 2]
        await api.get(f"subjects/{topic}-secret-value", 403)
        assert "Did you mean" not in str(await api.get(f"subjects/{topic}-key", 404))


@pytest.mark.tools
@only_kraft
async def test_the_page_shows_schemas_and_writes_avro(with_registry: Target, topic: str) -> None:
    from playwright.async_api import expect

    from tests.admin.console.browser.chromium import PHONE, console_page, visit
    from tests.admin.console.browser.gestures import confirm, figure, link, open_dialog, rows, tab
    from tests.admin.console.browser.test_accessibility import violations

    async with console_page(with_registry, ConsoleOptions(writable=True), viewport=PHONE) as page:
        await visit(page, "#/topics")
        await link(page, "Schemas").click()
        await link(page, ODD).click()
        await expect(page.locator("pre")).to_contain_text('"other"')

        await visit(page, f"#/topics?topic={topic}")
        await tab(page, "Schemas").click()
        await expect(page.locator("pre")).to_contain_text('"shop"')
        await link(page, "All versions").click()
        await page.get_by_label("Version").select_option("1")
        await expect(figure(page, "Version")).to_have_text("1")
        await expect(page.locator("pre")).not_to_contain_text('"shop"')
        assert not await violations(page)

        await visit(page, f"#/messages?topic={topic}")
        dialog = await open_dialog(page, "Produce", {"Value": '{"id": 7}'})
        await dialog.get_by_label("Value format").select_option("Avro")
        await confirm(dialog, "Produce")
        await expect(rows(page, "Records")).to_contain_text('{"id":7,"shop":"north"}')
