/** Reads the texts that users type into forms. */

import { Problem } from "./api.js";
import { timestamp, usesUtc } from "./format.js";

const LOCAL_TIME = /^(today|yesterday|\d{4}-\d\d-\d\d)?[ t]*(?:(\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?))?$/;

/**
 * Converts a time without a zone, such as `14:30`, from the page's zone to UTC. Other texts stay as they are.
 *
 * The server may be in another zone than the page.
 * @param {string} text
 */
export function withZone(text) {
  const [found, day = "today", hour = "0", rest = ":00"] = LOCAL_TIME.exec(text.trim().toLowerCase()) ?? [];
  if (!found) return text;
  const today = new Date(timestamp(Date.now()).slice(0, 10));
  if (day === "yesterday") today.setUTCDate(today.getUTCDate() - 1);
  const date = day.endsWith("day") ? today.toISOString().slice(0, 10) : day;
  const time = new Date(`${date}T${hour.padStart(2, "0")}${rest}${usesUtc() ? "Z" : ""}`);
  // JavaScript reads 30 February as a day in March. The server refuses that date.
  return timestamp(time.getTime()).startsWith(date) ? time.toISOString().replace(".000", "") : text;
}

/**
 * Converts a typed time for a parameter that also takes offsets. The server reads a bare number as an offset.
 * @param {string} text
 */
export function asTime(text) {
  if (/^(\d{10}|\d{13})$/.test(text)) return `@${text}`;
  if (/^[+-]?\d+$/.test(text))
    throw new Problem(`"${text}" is not a time`, "Write it like `2h ago`, `14:30` or `2025-01-31 14:30`.");
  return withZone(text);
}

/**
 * Reads partitions such as `0, 2`. The server refuses a word that is no number.
 * @param {string} text
 */
export function partitionList(text) {
  const words = text.split(/[\s,]+/).filter(Boolean);
  return words.map((word) => (/^\d+$/.test(word) ? Number(word) : word));
}

/**
 * Reads one `name=value` from each line that is not blank.
 * @type {(text: string) => [name: string, value: string][]}
 */
export function assignments(text) {
  const lines = text.split(/\r?\n/).filter((line) => line.trim());
  return lines.map((line) => {
    const [name, ...value] = line.split("=");
    if (!value.length)
      throw new Problem(`The line "${line}" has no value`, "Write each line as `name=value`.");
    return [name.trim(), value.join("=").trim()];
  });
}

/** @type {(text: string) => number | undefined} */
export function optionalNumber(text) {
  return text ? Number(text) : undefined;
}
