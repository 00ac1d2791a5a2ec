/** Shows the preview of changed settings alike for topics, brokers and the cluster. */

import { h } from "../core/dom.js";
import { configValue } from "./kafka.js";
import { muted } from "./page.js";
import { table } from "./table.js";

/** @typedef {{ key: string, before: string | null, after: string | null, sensitive?: boolean, inherits?: string | null }} Row */

/** @param {Row[]} rows */
export function changesTable(rows) {
  return table(rows, {
    label: "Changes",
    prefix: "preview_",
    key: (row) => row.key,
    columns: [
      { title: "Setting", class: "name", cell: (row) => h("code", {}, row.key) },
      { title: "Before", cell: (row) => configValue(row.key, row.before, row.sensitive) },
      { title: "After", cell: after },
    ],
  });
}

/** @param {Row} row */
function after({ key, after, sensitive, inherits }) {
  if (after !== null || !inherits) return configValue(key, after, sensitive);
  return [configValue(key, inherits), muted(" (inherited)")];
}
