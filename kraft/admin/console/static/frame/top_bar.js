/** The top bar: navigation, the cluster's name, the read-only mark, the user, the time zone and the theme. */

import { h } from "../core/dom.js";
import { usesUtc, zoneAt } from "../core/format.js";
import { prefer, preference } from "../core/preferences.js";
import { link, screenName } from "../core/route.js";
import { session } from "../core/sources.js";
import { readOnlyNotice } from "../parts/change.js";
import { button, iconButton } from "../parts/controls.js";
import { closeDialog, openDialog } from "../parts/dialog.js";
import { icon } from "../parts/icons.js";
import { logOut } from "../parts/logout.js";
import { badge } from "../parts/page.js";
import { openFinder } from "./finder.js";
import { offeredScreens } from "./screens.js";
import { openShortcuts } from "./shortcuts.js";

applyTheme();

export function topBar() {
  const about = session().data;
  const links = offeredScreens().map(({ name, title }) =>
    h("a", { href: link(name), "aria-current": name === screenName() && "page" }, icon(name), title),
  );
  const explain = () => openDialog("Read-only", readOnlyNotice);
  return h(
    "header.top-bar",
    {
      key: about?.colour,
      mounted: (bar) => about?.colour && bar.style.setProperty("--context", about.colour),
    },
    button("Skip to content", focusHeading, { class: "spoken" }),
    h("span.brand", {}, h("img", { src: "static/icon.svg", alt: "", width: 22, height: 22 }), "kraft"),
    h("nav.screens", { "aria-label": "Screens" }, links),
    h(
      "span.cluster-name",
      { title: about?.address && `Cluster ${about.name} at ${about.address}` },
      about?.address ?? about?.name,
    ),
    about?.writable === false
      ? button([icon("lock"), "Read-only"], explain, { class: "small" })
      : about?.protected && badge("Protected", "warn"),
    about?.login && userButton(about),
    zoneButton(),
    iconButton("search", "Go to a topic or group", openFinder),
    iconButton("theme", "Switch between light and dark", switchTheme),
    iconButton("keyboard", "Keyboard shortcuts", openShortcuts, { class: "needs-keyboard" }),
  );
}

/** @param {Api.ConsoleSession} about */
function userButton({ principal, can_log_out }) {
  const leave = button("Log out", () => logOut("You have logged out."), { class: "primary" });
  const details = () =>
    h(
      "div.stack",
      {},
      h("p", {}, "The brokers decide what this user may see and change."),
      !can_log_out && h("p", {}, "The browser sends the credentials itself. Close the browser to log out."),
      h("div.actions", {}, button("Cancel", closeDialog), can_log_out && leave),
    );
  const title = `Logged in as ${principal}`;
  const label = [icon("user"), h("span", {}, principal.replace(/^User:/, ""))];
  return button(label, () => openDialog(title, details), { class: "small user", "aria-label": title });
}

function zoneButton() {
  const zone = zoneAt(Date.now());
  const label = `Times are in ${zone}. Switch to ${usesUtc() ? "the browser's zone" : "UTC"}`;
  const props = { class: "small bare", "aria-label": label, title: label };
  return button(zone, () => prefer("zone", usesUtc() ? "browser" : "utc"), props);
}

export function focusHeading() {
  document.querySelector("h1")?.focus({ preventScroll: true });
}

/** Switches the theme. A return to the system's theme makes the page follow the system again. */
function switchTheme() {
  const opposite = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  prefer("theme", preference("theme") === opposite ? "system" : opposite);
  applyTheme();
}

function applyTheme() {
  document.documentElement.dataset.theme = preference("theme") ?? "system";
}
