"""The login form, the access screen, and the pages of a user with few rights."""

from collections.abc import AsyncIterator

import pytest
from playwright.async_api import Page, expect

from kraft.admin.console.login import attempts
from kraft.admin.console.login.brokers import BrokerLogin
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.topics.changes import create_topic
from tests.admin.console.browser.chromium import PHONE, console_page, visit
from tests.admin.console.browser.gestures import button, confirm, fill, link, open_dialog, preview, rows
from tests.admin.console.browser.test_accessibility import violations
from tests.admin.console.calling import console_of
from tests.admin.secured import PASSWORD, SecuredCluster
from tests.waiting import PATIENCE

pytestmark = pytest.mark.tools


@pytest.fixture
async def page(secured: SecuredCluster) -> AsyncIterator[Page]:
    login = BrokerLogin(secured.listener, PATIENCE)
    async with console_page(login.nobody, ConsoleOptions(writable=True, login=login)) as opened:
        yield opened


async def log_in(page: Page, user: str, password: str) -> None:
    await fill(page, {"User": user, "Password": password})
    await page.keyboard.press("Enter")


async def test_a_logout_ends_the_other_tabs_at_once(page: Page, secured) -> None:
    await page.goto("#/topics")
    await log_in(page, "admin", secured.password("admin"))
    await expect(button(page, "Logged in as User:admin")).to_be_visible()
    async with page.expect_popup() as opening:
        await page.evaluate("void open(location.href)")
    other_tab = await opening.value
    await expect(button(other_tab, "Logged in as User:admin")).to_be_visible()
    await confirm(await open_dialog(page, "Logged in as User:admin"), "Log out")
    await expect(other_tab.get_by_text("You have logged out in another tab.")).to_be_visible()


async def test_an_administrator_manages_a_user(page: Page, secured, name: str) -> None:
    await page.goto("#/access")
    await button(page, "Use a token").click()
    await fill(page, {"Token": secured.token("admin")})
    await button(page, "Log in").click()
    dialog = await open_dialog(page, "Add user", {"Name": name, "Password": "a", "Password again": "b"})
    await button(dialog, "Add").click()
    await expect(dialog.get_by_role("alert")).to_contain_text("differ")
    await fill(dialog, {"Password again": "a"})
    await confirm(dialog, "Add")
    dialog = await open_dialog(page, f"Change password: {name}", {"Password": "c", "Password again": "c"})
    await confirm(dialog, "Change password")
    faults = await violations(page)

    await link(rows(page, "Users").filter(has_text=name), "ACLs").click()
    dialog = await open_dialog(page, "Add ACLs")
    await dialog.get_by_label("Preset").select_option("consumer")
    await fill(dialog, {"Topic": "sales.*", "Group": "audit"})
    await preview(dialog)
    faults += await violations(page)
    await confirm(dialog, "Add")
    await expect(rows(page, "ACLs")).to_have_count(3)
    rule = f"allow User:{name} read topic sales.*"
    await link(page, "Explain").click()
    await fill(page, {"Principal": name, "Name": "sales.eu"})
    await button(page, "Explain").click()
    await expect(link(page, rule)).to_be_visible()
    faults += await violations(page)
    async with secured.target() as admin, console_of(admin, writable=True) as api:
        alike = {"principal": [f"{name}2"], "operation": ["read"], "topic": ["sales.*"]}
        await api.apply(await api.post("acls/create", **alike))
    await link(page, rule).click()
    await expect(page.get_by_text("1 ACL", exact=True)).to_be_visible()
    await confirm(await open_dialog(page, f"Delete: {rule}"), "Delete ACL")
    await page.go_back()
    await expect(page.get_by_text(f"Denied: read on topic sales.eu for User:{name}")).to_be_visible()

    await link(page, "Quotas").click()
    await confirm(await open_dialog(page, "Set quota", {"User": name, "Limit": "10MiB"}), "Set")
    await expect(rows(page, "Quotas").filter(has_text=name)).to_contain_text("10 MiB/s")
    await confirm(await open_dialog(page, f"Remove: producer_byte_rate of user {name}"), "Remove quota")
    await link(page, "Users").click()
    await confirm(await open_dialog(page, f"Delete: {name}"), "Delete user")
    await expect(rows(page, "Users").filter(has_text=name)).to_have_count(0)
    assert not faults, "\n".join(faults)


async def test_a_user_with_few_rights_follows_another_on_a_phone(
    page: Page, secured, name, monkeypatch
) -> None:
    monkeypatch.setattr(attempts, "FAILURE_DELAY", 0.0)
    await secured.add_user(name, f"{name}-own")
    async with secured.target() as admin:
        for topic in ("own", "secret"):
            await create_topic(admin, f"{name}-{topic}")
    await page.emulate_media(color_scheme="dark")
    await page.set_viewport_size(PHONE)
    await page.goto(f"#/topics?filter={name}")
    await log_in(page, "admin", "wrong")
    await expect(page.get_by_role("alert")).to_contain_text("wrong user or password")
    faults = await violations(page)
    await log_in(page, "admin", secured.password("admin"))
    await expect(rows(page, "Topics")).to_have_count(2)
    assert await page.evaluate("document.cookie") == ""
    await confirm(await open_dialog(page, "Logged in as User:admin"), "Log out")

    await log_in(page, name, PASSWORD)
    await expect(rows(page, "Topics").first).to_be_visible()
    assert await rows(page, "Topics").count() == 1
    for view, text in {
        "cluster": "healthy in the visible part",
        "groups": "Groups on which you lack DESCRIBE are left out.",
        "configuration": "lack DESCRIBE_CONFIGS on the cluster",
        "access": "lack DESCRIBE on the cluster",
    }.items():
        await visit(page, f"#/{view}")
        await expect(page.get_by_role("main")).to_contain_text(text)
        await expect(page.get_by_role("alert")).to_have_count(0)
    faults += await violations(page)
    await page.context.clear_cookies()
    await link(page, "Topics").click()
    await expect(page.get_by_text("Your session has ended.")).to_be_visible()
    assert not faults, "\n".join(faults)
