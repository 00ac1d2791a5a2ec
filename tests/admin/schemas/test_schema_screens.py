"""The console registers and compares the schemas of the cluster's registry."""

import pytest

from kraft.admin.console.login.brokers import BrokerLogin
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import REGISTRY_URL, Target
from tests.admin.console.calling import console_of
from tests.admin.console.test_login import browser_of
from tests.admin.console.test_permissions import Security
from tests.admin.schemas.samples import ODD, PRICED, money
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("own-registry"), pytest.mark.kafka(brokers=1)]


async def test_a_registration_needs_the_callers_rights(kafka):
    security = Security()
    async with (
        Target(kafka.settings(), timeout=PATIENCE) as target,
        console_of(target, writable=True, authorizer=security) as api,
    ):
        assert (await api.get("session"))["has_registry"]
        await api.apply(await api.post("subjects/money/register", schema=money()))
        body = {"schema": PRICED, "references": ["Money=money"]}
        preview = await api.post("subjects/orders-value/register", **body)
        for denied in ("DESCRIBE on TOPIC money", "WRITE on TOPIC orders"):
            security.denied = {"DESCRIBE on TOPIC *", denied}
            await api.post("subjects/orders-value/register", 403, **body)
        await api.apply(preview, 403)
        security.denied = {"DESCRIBE on TOPIC *", "DESCRIBE on TOPIC orders"}
        assert (await api.apply(preview))["version"] == 1
        assert (await api.get("subjects/money"))["referenced_by"] == []
        await api.get("subjects/orders-value/difference", 403)


@pytest.mark.kafka(secure=True)
@pytest.mark.parametrize("has_url", [False, True])
async def test_nobody_registers_with_the_login_of_the_console(kafka, has_url):
    own = {key.replace("_", "."): value for key, value in kafka.settings().items()}
    login = BrokerLogin(own | ({REGISTRY_URL: kafka.registry_url} if has_url else {}), PATIENCE)
    async with console_of(login.nobody, writable=True, login=login) as console:
        for user, status in (("reader", 403), ("writer", 200)):
            async with browser_of(console.url, user, kafka.settings(user)["sasl_password"]) as api:
                preview = await api.post("subjects/money/register", 403 if has_url else 200, schema=money())
                if not has_url:
                    await api.apply(preview, status)


@pytest.mark.tools
async def test_the_page_checks_registers_and_compares(kafka):
    from playwright.async_api import expect

    from tests.admin.console.browser.chromium import console_page, visit
    from tests.admin.console.browser.gestures import button, confirm, figure, fill, link, open_dialog, preview
    from tests.admin.console.browser.test_accessibility import violations

    async with (
        Target(kafka.settings(), timeout=PATIENCE) as target,
        console_page(target, ConsoleOptions(writable=True)) as page,
    ):
        await visit(page, "#/topics")
        await link(page, "Schemas").click()
        await preview(dialog := await open_dialog(page, "New schema", {"Subject": ODD, "Schema": money(2)}))
        await confirm(dialog, "Register")
        await expect(page.get_by_role("heading", level=1)).to_have_text(ODD)

        await preview(dialog := await open_dialog(page, "New version"))
        await expect(button(dialog, "Register")).to_be_disabled()
        await fill(dialog, {"Schema": money(2).replace("amount", "total")})
        await button(dialog, "Preview").click()
        await expect(dialog.get_by_role("alert")).to_contain_text("Money.total")
        await fill(dialog, {"Schema": money(3)})
        await preview(dialog)
        await expect(dialog).to_contain_text("alters values")
        await confirm(dialog, "Register")

        await expect(figure(page, "Version")).to_have_text("2")
        await expect(page.locator("del")).to_contain_text('"scale": 2')
        await expect(page.locator("ins")).to_contain_text('"scale": 3')
        assert not await violations(page)
