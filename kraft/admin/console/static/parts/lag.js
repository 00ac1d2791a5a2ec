/** Shows a group's lag alike on all screens: in records, as time, and with its trouble. */

/** @import { Content } from "../core/dom.js" */
/** @import { Column } from "./table.js" */
import { count, duration, UNKNOWN } from "../core/format.js";
import { badge } from "./page.js";
import { numbers } from "./table.js";

/** @typedef {{ lag: number | null, lag_is_partial?: boolean, lag_ms: number | null, lag_ms_is_partial?: boolean }} Lag */
/** @typedef {{ note: string, stuck: number | boolean, deleted: number, beyond_end: number }} Trouble */

/**
 * The lag in records. If a partition's lag is unknown, the sum is a minimum.
 * @param {Lag} row
 */
export function lagText({ lag, lag_is_partial }) {
  return (lag !== null && lag_is_partial ? "≥ " : "") + count(lag);
}

/**
 * The age of the oldest unread record.
 * @param {Lag} row
 */
export function behindText({ lag_ms, lag_ms_is_partial }) {
  return (lag_ms !== null && lag_ms_is_partial ? "≥ " : "") + (lag_ms === 0 ? "0 s" : duration(lag_ms));
}

/** @type {<Row extends Lag>(barAmong?: Row[]) => Column<Row>[]} */
export function lagColumns(barAmong) {
  return [
    numbers("Lag", (row) => row.lag, { text: lagText, barAmong }),
    numbers("Behind", (row) => row.lag_ms, { text: behindText }),
  ];
}

/**
 * What the rates mean for the lag.
 * @param {Api.GroupRates | null} rates
 */
export function outlookText(rates) {
  if (!rates) return UNKNOWN;
  if (rates.is_falling_behind) return "Falling behind";
  if (rates.catch_up_ms === null) return "Not catching up";
  return rates.catch_up_ms ? `Catches up in ${duration(rates.catch_up_ms)}` : "Keeps up";
}

/** @param {Trouble} row */
export function isTroubled({ stuck, deleted, beyond_end }) {
  return Boolean(stuck || deleted || beyond_end);
}

/** @type {(row: Trouble) => Content} */
export function troubleBadges(row) {
  const parts = row.note.split(", ").filter(Boolean);
  return parts.map((part) => badge(part, row.stuck ? "bad" : isTroubled(row) ? "warn" : "plain"));
}
