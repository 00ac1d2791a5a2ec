/** All keys of one broker or topic, with their sources and documentation. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { plural } from "../../core/format.js";
import { configsOf } from "../../core/sources.js";
import { isWritable } from "../../parts/change.js";
import { button } from "../../parts/controls.js";
import { filterBox, filtered } from "../../parts/filters.js";
import { configValue } from "../../parts/kafka.js";
import { badge, empty, muted, prose } from "../../parts/page.js";
import { loaded } from "../../parts/states.js";
import { table } from "../../parts/table.js";
import { openConfigChange } from "../topics/changes.js";
import { openSettingChange } from "./change.js";

/** @type {Column<Api.DescribedConfig>[]} */
const COLUMNS = [
  { title: "Setting", class: "name", value: (row) => row.key, cell: documentedKey },
  { title: "Value", class: "name", cell: (row) => configValue(row.key, row.value, row.sensitive) },
  {
    title: "Default",
    class: "name",
    minor: true,
    cell: (row) => !row.is_default && row.default !== null && configValue(row.key, row.default),
  },
  {
    title: "Source",
    minor: true,
    value: (row) => row.source,
    cell: (row) => (row.source === "default" ? muted(row.source) : badge(row.source)),
  },
];

/** @type {(scope: "broker" | "topic", name: string) => Content} */
export function allKeys(scope, name) {
  /** @type {Column<Api.DescribedConfig>} */
  const editing = {
    title: "Change",
    cell: (row) => button("Edit", () => edit(name, row), { class: "small", "aria-label": `Edit ${row.key}` }),
  };
  const edit = scope === "topic" ? openConfigChange : openSettingChange;
  const columns = isWritable() ? [...COLUMNS, editing] : COLUMNS;
  return loaded(configsOf(scope, name), ({ configs }) => {
    const rows = filtered(configs, (row) => `${row.key} ${row.value}`).sort(
      (a, b) => Number(a.is_default) - Number(b.is_default),
    );
    return h(
      "div.panel.configs",
      {},
      h(
        "div.toolbar",
        {},
        filterBox("Filter settings and values"),
        h("span.tally", { role: "status" }, plural(rows.length, "setting")),
      ),
      table(rows, { label: "Settings", columns, key: (row) => row.key, empty: empty("No setting matches") }),
    );
  });
}

/** @param {Api.DescribedConfig} config */
function documentedKey({ key, documentation }) {
  if (!documentation) return h("code", {}, key);
  // Apache Kafka's documentation has HTML tags.
  const text = documentation.replace(/<\/?code>/g, "`").replace(/<\/?(a|b|br|i|li|p|ul)\b[^>]*>/g, " ");
  return h("details", {}, h("summary", {}, h("code", {}, key)), h("p.muted", {}, prose(text)));
}
