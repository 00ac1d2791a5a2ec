/** Translates the link of the tab Messages into the API's arguments. */

import { param } from "../../core/route.js";
import { partitionList } from "../../core/typed_text.js";

/** Returns the formats in which keys and values are decoded. */
export function formats() {
  return { key_format: given("key_format"), value_format: given("value_format") };
}

/** Returns the range and the conditions, which search, download and replay share. */
export function selection() {
  return {
    ...formats(),
    key: given("key"),
    key_sha256: given("key_sha256"),
    value: given("value"),
    field: conditions("field"),
    header: conditions("header"),
    partition: partitionList(param("partition")),
    start: given("start"),
    until: given("until"),
    uncommitted: Boolean(param("uncommitted")),
    stable_only: Boolean(param("stable_only")),
    skip_undecodable: Boolean(param("skip_undecodable")),
  };
}

export function hasConditions() {
  return ["key", "key_sha256", "value", "field", "header"].some(param);
}

/** By default, a search runs forwards from a given start, and otherwise backwards from the end. */
export function isNewestFirst() {
  return param("order") ? param("order") === "newest" : !param("start");
}

/**
 * Returns a record's value of the parameter `record`.
 * @param {Api.FoundRecord} record
 */
export function recordId({ partition, offset }) {
  return `${partition}-${offset}`;
}

/** @param {string} name */
function given(name) {
  return param(name) || undefined;
}

/** @param {string} name */
function conditions(name) {
  return [param(name).trim()].filter(Boolean);
}
