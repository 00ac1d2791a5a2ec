/** Keyboard shortcuts. Single keys can be switched off, because speech input triggers them by accident. */

import { h } from "../core/dom.js";
import { loginDemand } from "../core/login_state.js";
import { prefer, preference } from "../core/preferences.js";
import { go, link } from "../core/route.js";
import { checkbox } from "../parts/controls.js";
import { openDialog } from "../parts/dialog.js";
import { facts } from "../parts/page.js";
import { openFinder } from "./finder.js";
import { SCREENS } from "./screens.js";

const HELP = {
  "1 … 9, 0": "Open a screen",
  "Ctrl K": "Go to a topic or group",
  "/": "Filter or search",
  j: "Next row",
  k: "Previous row",
  Enter: "Open the row",
  Esc: "Close the dialog or the record, or leave the field",
  "?": "Show the shortcuts",
};

/** @type {Record<string, () => void>} */
const SINGLE_KEYS = {
  ...Object.fromEntries(SCREENS.map(({ name }, index) => ["1234567890"[index], () => go(link(name))])),
  b: () => go(link("backups")),
  "/": () => all("main [type=search]")[0]?.focus(),
  "?": openShortcuts,
  j: () => stepRow(1),
  k: () => stepRow(-1),
};

/** @param {KeyboardEvent} event */
export function onShortcut(event) {
  const action = actionOf(event);
  if (!action) return;
  event.preventDefault();
  action();
}

export function openShortcuts() {
  openDialog("Keyboard shortcuts", () =>
    h(
      "div.stack",
      {},
      facts(Object.entries(HELP).map(([keys, effect]) => [h("kbd", {}, keys), effect])),
      checkbox("Use single-key shortcuts", {
        checked: preference("shortcuts") !== "off",
        onchange: (event) => prefer("shortcuts", event.target.checked ? "on" : "off"),
      }),
    ),
  );
}

/** @param {KeyboardEvent} event */
function actionOf(event) {
  if (loginDemand() || event.altKey || event.isComposing || document.querySelector("dialog[open]"))
    return null;
  if (event.ctrlKey || event.metaKey) return event.key === "k" && openFinder;
  const [field] = all(":is(input:not([type=checkbox]), textarea, select):focus");
  if (event.key === "Escape")
    return () => (field ? field.blur() : all("[aria-keyshortcuts=Escape]")[0]?.click());
  return !field && preference("shortcuts") !== "off" && SINGLE_KEYS[event.key];
}

/**
 * Moves the focus to the link of another row. An open record follows the focus.
 * @param {number} distance
 */
function stepRow(distance) {
  const rows = all("main tbody tr:has(a)");
  const open = rows.findIndex((row) => row.hasAttribute("aria-current"));
  const from = open >= 0 ? open : rows.findIndex((row) => row.contains(document.activeElement));
  const next = rows[Math.max(from + distance, 0)]?.querySelector("a");
  next?.focus();
  if (open >= 0) next?.click();
}

/** @param {string} selector */
function all(selector) {
  return [...document.querySelectorAll(selector)].filter((element) => element instanceof HTMLElement);
}
