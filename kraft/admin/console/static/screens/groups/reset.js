/** The dialog that previews and resets a group's offsets. */

/** @import { Content, Props } from "../../core/dom.js" */
/** @import { Values } from "../../parts/change.js" */
/** @import { Column } from "../../parts/table.js" */
import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, moment, plural, visibleName, zoneName } from "../../core/format.js";
import { asTime, partitionList } from "../../core/typed_text.js";
import { openChange } from "../../parts/change.js";
import { field, input, select } from "../../parts/controls.js";
import { badge, figures, notice, prose } from "../../parts/page.js";
import { numbers, table } from "../../parts/table.js";

const AMOUNT = { inputmode: "numeric", pattern: "[0-9]+" };

/** @type {Record<string, { label: string, asks?: [label: string, props: Props], to: (typed: string) => string }>} */
const GOALS = {
  beginning: { label: "To the beginning", to: () => "beginning" },
  end: { label: "To the end", to: () => "end" },
  time: {
    label: "To a time",
    asks: ["Time", { placeholder: "2h ago, 14:30, 2025-01-31 14:30" }],
    to: asTime,
  },
  offset: { label: "To an offset", asks: ["Offset", AMOUNT], to: (typed) => typed },
  back: { label: "Back by", asks: ["Records in each partition", AMOUNT], to: (typed) => `-${typed}` },
  forward: { label: "Forward by", asks: ["Records in each partition", AMOUNT], to: (typed) => `+${typed}` },
};

/** @type {Column<Api.OffsetChange>[]} */
const COLUMNS = [
  { title: "Partition", class: "name", value: (row) => `${row.topic}-${row.partition}` },
  numbers("Before", (row) => row.current),
  {
    title: "After",
    numeric: true,
    cell: (row) => [row.clamped && badge("edge of the log", "warn"), " ", h("strong", {}, count(row.new))],
  },
  numbers("Lag after", (row) => row.lag),
];

/** @param {Api.GroupDetails} group */
export function openReset({ group_id, topics }) {
  const name = visibleName(group_id);
  openChange({
    title: `Reset offsets of ${name}`,
    verb: "Reset offsets",
    destructive: true,
    fields: (values) => fields(topics, values),
    async preview({ goal, typed = "", topic, partitions }) {
      const chosen = topic ? [partitions ? `${topic}:${partitionList(partitions).join(",")}` : topic] : [];
      /** @type {{ id: string, plan: Api.ResetPlan }} */
      const { id, plan } = await post(apiUrl("groups", { group: group_id }, "reset"), {
        to: GOALS[goal].to(typed.trim()),
        topics: chosen,
      });
      const message = `Reset ${plural(plan.changes.length, "offset")} of ${name}.`;
      return { id, blocked: plan.active, view: () => planView(plan), outcome: () => ({ message }) };
    },
  });
}

/** @type {(topics: string[], values: Values) => Content} */
function fields(topics, { goal, topic }) {
  const asks = GOALS[goal]?.asks;
  return [
    h(
      "div.fields",
      {},
      field(
        "Move",
        select(
          "goal",
          Object.entries(GOALS).map(([name, { label }]) => [name, label]),
        ),
      ),
      asks &&
        field(
          asks[0],
          input("typed", { key: goal, required: true, ...asks[1] }),
          goal === "time" && `In ${zoneName()}.`,
        ),
    ),
    h(
      "div.fields",
      {},
      field(
        "Topic",
        select(
          "topic",
          ["", ...topics].map((name) => [name, name || "All of the group's topics"]),
        ),
      ),
      topic && field("Partitions", input("partitions", { placeholder: "All, or 0, 2" })),
    ),
  ];
}

/** @param {Api.ResetPlan} plan */
function planView({ replayed, skipped, changes, warnings, active, time_ms }) {
  return [
    time_ms !== null && h("p", {}, `To the first record at or after ${moment(time_ms)}.`),
    figures(
      ["Read again", count(replayed)],
      ["Skipped", count(skipped), skipped > 0 && "warn"],
      ["Lag after", count(changes.reduce((sum, change) => sum + change.lag, 0))],
      ["Partitions", count(changes.length)],
    ),
    table(changes, {
      label: "New offsets",
      prefix: "preview_",
      columns: COLUMNS,
      key: (row) => `${row.topic} ${row.partition}`,
    }),
    warnings.map((warning) => notice(active ? "bad" : "warn", prose(warning))),
  ];
}
