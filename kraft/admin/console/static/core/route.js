/** Keeps the view in the URL's fragment, such as `#/topics?filter=orders&sort=-size`. */

import { redraw } from "./render.js";

/** @typedef {Record<string, Value | Value[]>} Params Empty values are omitted, and a list repeats its name. */
/** @typedef {string | number | boolean | null | undefined} Value */

/** The parameters that name what a view is about. */
const SUBJECTS = ["group", "queue", "topic", "broker", "subject"];

let current = parse(location.hash);

addEventListener("popstate", follow);
addEventListener("click", (event) => {
  const href = event.target instanceof Element && event.target.closest("a[href^='#']")?.getAttribute("href");
  if (!href || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  go(href);
});

/** Returns the topic, group, queue, broker or registry's subject that the view is about, or null. */
export function subject() {
  const name = SUBJECTS.find(hasParam);
  return name ? param(name) : null;
}

/** Returns a text that stays the same while only filters, order and tabs change. */
export function pageIdentity() {
  return JSON.stringify([current.screen, subject()]);
}

/** Returns the name of the current screen. */
export function screenName() {
  return current.screen;
}

/**
 * Returns a parameter of the current view, or "".
 * @param {string} name
 */
export function param(name) {
  return current.params[name] ?? "";
}

/**
 * Whether the current view has a parameter, which may be a group's empty id.
 * @param {string} name
 */
export function hasParam(name) {
  return isGiven(name, current.params[name]);
}

/** @type {(screen: string, params?: Params) => string} */
export function link(screen, params = {}) {
  return `#/${screen}${queryString(params)}`;
}

/**
 * Returns the link to the current view with some parameters changed.
 * @param {Params} changes
 */
export function linkWith(changes) {
  return link(current.screen, { ...current.params, ...changes });
}

/**
 * Opens a view as a new entry of the browser's history.
 * @param {string} href
 */
export function go(href) {
  if (href !== location.hash) history.pushState(null, "", href);
  const before = pageIdentity();
  follow();
  if (pageIdentity() !== before) scrollTo(0, 0);
}

/**
 * Changes the view without a new entry in the history, as for each letter of a filter.
 * @param {Params} changes
 */
export function amend(changes) {
  history.replaceState(null, "", linkWith(changes));
  follow();
}

/** @type {(params: Params) => string} */
export function queryString(params) {
  const given = Object.entries(params).flatMap(([name, values]) =>
    [values]
      .flat()
      .filter((value) => isGiven(name, value))
      .map((value) => [name, String(value)]),
  );
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

/** @type {(name: string, value: Value) => boolean} */
function isGiven(name, value) {
  return Boolean(value) || value === 0 || (name === "group" && value === "");
}

function follow() {
  current = parse(location.hash);
  redraw();
}

/**
 * Reads a link. The messages and the configs of a topic or broker also have short links.
 * @param {string} fragment
 * @returns {{ screen: string, params: Record<string, string> }}
 */
function parse(fragment) {
  const [path, ...query] = fragment.replace(/^#?\/?/, "").split("?");
  const params = Object.fromEntries(new URLSearchParams(query.join("?")));
  const tab = path === "messages" ? "messages" : path === "configuration" && "configs";
  if (tab && params.topic) return { screen: "topics", params: { ...params, tab } };
  if (tab === "messages") return { screen: "topics", params };
  if (tab === "configs" && params.broker) return { screen: "cluster", params: { ...params, tab } };
  return { screen: path || "cluster", params };
}
