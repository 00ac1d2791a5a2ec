/** The partitions that move between brokers, and the dialog that cancels moves. */

/** @import { Column } from "../../parts/table.js" */
import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { plural, size } from "../../core/format.js";
import { moveList } from "../../core/sources.js";
import { isWritable, openChange } from "../../parts/change.js";
import { bar } from "../../parts/chart.js";
import { button, field, select } from "../../parts/controls.js";
import { filtered } from "../../parts/filters.js";
import { topicLink } from "../../parts/kafka.js";
import { listPanel } from "../../parts/listing.js";
import { empty, notice, prose } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";
import { table } from "../../parts/table.js";

/** @type {Column<Api.PartitionMove>[]} */
const PLACE_COLUMNS = [
  { title: "Partition", numeric: true, value: (row) => row.partition },
  { title: "From", cell: (row) => row.before.join(", ") },
  { title: "To", cell: (row) => row.after.join(", ") },
];

/** @returns {import("../../parts/filters.js").Tab} */
export function movesTab() {
  const source = moveList();
  const topics = [...new Set(source.data?.moves.map((move) => move.topic))];
  const actions = isWritable() && topics.length > 0 && button("Cancel moves", () => openCancellation(topics));
  return { actions, content: loaded(source, moveTable) };
}

/** @param {Api.MoveList} list */
function moveTable({ moves, gaps }) {
  const rows = filtered(moves, (move) => `${move.topic}-${move.partition}`);
  const content = table(rows, {
    label: "Moves",
    key: moveKey,
    sort: "topic",
    empty: moves.length
      ? empty("No move matches")
      : empty("No partition is moving", prose("`kraft reassign` and the autopilot start moves.")),
    columns: [
      { title: "Topic", class: "name", value: (row) => row.topic, cell: (row) => topicLink(row.topic) },
      ...PLACE_COLUMNS,
      { title: "Copied", numeric: true, class: "with-bar", value: (row) => row.copied, cell: progress },
    ],
  });
  return [gapNotice(gaps), listPanel("Filter moves", plural(rows.length, "move"), content)];
}

/** @param {Api.PartitionMove} move */
function progress({ before, after, size: bytes, copied, is_size_known }) {
  if (!is_size_known) return "unknown";
  const total = bytes * after.filter((broker) => !before.includes(broker)).length;
  return [`${size(copied)} of ${size(total)}`, bar(copied, total)];
}

/** @param {Api.PartitionMove} move */
function moveKey({ topic, partition }) {
  return `${topic} ${partition}`;
}

/** @param {string[]} topics */
function openCancellation(topics) {
  /** @type {[string, string][]} */
  const choices = ["", ...topics].map((name) => [name, name || "All topics"]);
  openChange({
    title: "Cancel moves",
    verb: "Cancel moves",
    destructive: true,
    fields: () => field("Topic", select("topic", choices)),
    async preview({ topic }) {
      /** @type {{ id: string, plan: Api.MoveList }} */
      const { id, plan } = await post(apiUrl("moves", "cancel"), { topic: topic || undefined });
      const view = () => [
        table(plan.moves, {
          label: "Cancelled moves",
          prefix: "preview_",
          key: moveKey,
          columns: [{ title: "Topic", class: "name", value: (row) => row.topic }, ...PLACE_COLUMNS],
          empty: h("p", {}, "The moves have finished."),
        }),
        plan.moves.length > 0 &&
          notice(
            "warn",
            "The partitions return to their former brokers, and lose their throttles. " +
              "The autopilot may start its own moves again, unless it is paused.",
          ),
      ];
      /** @param {Api.MoveList} done */
      const outcome = (done) => ({ message: `Cancelled ${plural(done.moves.length, "move")}.` });
      return { id, view, blocked: !plan.moves.length, outcome };
    },
  });
}
