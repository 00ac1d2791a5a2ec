/** The dialog that deletes the oldest records of a topic. */

/** @import { Values } from "../../parts/change.js" */
/** @import { Column } from "../../parts/table.js" */
import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, moment, plural, zoneName } from "../../core/format.js";
import { asTime, partitionList } from "../../core/typed_text.js";
import { openChange } from "../../parts/change.js";
import { field, input, select } from "../../parts/controls.js";
import { recordCount } from "../../parts/kafka.js";
import { figures, notice } from "../../parts/page.js";
import { numbers, table } from "../../parts/table.js";

/** @type {[string, string][]} */
const EXTENTS = [
  ["time", "Before a time"],
  ["offset", "Before an offset"],
  ["end", "All"],
];

/** @type {Column<Api.PartitionTruncation>[]} */
const COLUMNS = [
  { title: "Partition", value: (row) => row.partition },
  numbers("Start", (row) => row.start_offset),
  numbers("New start", (row) => row.new_start_offset),
  numbers("End", (row) => row.end_offset),
];

/** @param {Api.TopicSummary} summary */
export function openTruncation({ name }) {
  openChange({
    title: `Truncate ${name}`,
    verb: "Delete records",
    destructive: true,
    fields,
    async preview({ extent, typed = "end", partitions }) {
      /** @type {{ id: string, plan: Api.TruncationPlan }} */
      const { id, plan } = await post(apiUrl("topics", name, "truncate"), {
        before: extent === "time" ? asTime(typed.trim()) : typed,
        partition: partitionList(partitions),
      });
      const truncations = plan.partitions.filter(
        (truncation) => truncation.new_start_offset !== truncation.start_offset,
      );
      const view = () => [
        plan.time_ms !== null && h("p", {}, `Up to the first record at or after ${moment(plan.time_ms)}.`),
        figures(["Records", recordCount(plan.records)], ["Partitions", count(truncations.length)]),
        table(truncations, {
          label: "Partitions to truncate",
          prefix: "preview_",
          columns: COLUMNS,
          key: (row) => row.partition,
        }),
        truncations.length
          ? notice("warn", "The records cannot be restored. Groups that have not read them will miss them.")
          : notice("plain", "No record lies before this position."),
      ];
      const message = `Truncated ${plural(truncations.length, "partition")} of ${name}.`;
      return { id, view, blocked: !truncations.length, outcome: () => ({ message }) };
    },
  });
}

/** @param {Values} values */
function fields({ extent = "time" }) {
  const time = { required: true, placeholder: "7d ago, 2025-01-31 14:30" };
  return h(
    "div.fields",
    {},
    field("Records", select("extent", EXTENTS)),
    extent === "time" && field("Time", input("typed", time), `In ${zoneName()}.`),
    extent === "offset" &&
      field("Offset", input("typed", { required: true, inputmode: "numeric", pattern: "[0-9]+" })),
    field("Partitions", input("partitions", { placeholder: "All, or 0, 2" })),
  );
}
