/** The panel of a topic's Iceberg table. */

/** @import { Content } from "../../core/dom.js" */
import { h } from "../../core/dom.js";
import { count, plural, size } from "../../core/format.js";
import { icebergTables } from "../../core/sources.js";
import { badge, facts, notice, panel, prose } from "../../parts/page.js";
import { loaded, sentence } from "../../parts/states.js";

/** @type {(topic: string, page: Api.TopicPage) => Content} */
export function icebergPanel(topic, { configs }) {
  if (!("iceberg.enable" in configs)) return null;
  return loaded(icebergTables(), ({ tables }) =>
    tables.filter((each) => each.topic === topic).map(tablePanel),
  );
}

/** @param {Api.IcebergTable} table */
function tablePanel(table) {
  const lost = table.gaps.map((gap) => `${gap.start}-${gap.end - 1} of partition ${gap.partition}`);
  return panel(
    "Iceberg table",
    table.is_enabled ? table.problem && badge("failing", "bad") : badge("off"),
    h(
      "div.padded.stack",
      {},
      table.problem && notice("bad", prose(sentence(table.problem))),
      lost.length > 0 && notice("warn", `The table lacks the offsets ${lost.join(", ")}.`),
      table.warnings.map((line) =>
        notice(table.remarks.includes(line) ? "plain" : "warn", prose(sentence(line))),
      ),
      facts([
        ["Kind", table.has_upserts ? "the last row of each key" : "a row for each record"],
        ["Rows", count(table.rows)],
        ["Lag", table.lag === null ? "unknown" : plural(table.lag, "offset")],
        ["Bad records", count(table.bad_records)],
        ["Size", size(table.size)],
      ]),
    ),
  );
}
