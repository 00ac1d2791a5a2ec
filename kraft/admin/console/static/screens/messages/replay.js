/** The dialog that previews records, and writes those records to a topic again. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, plural, size } from "../../core/format.js";
import { topicList } from "../../core/sources.js";
import { assignments } from "../../core/typed_text.js";
import { openChange } from "../../parts/change.js";
import { checkbox, field, input, select, textarea } from "../../parts/controls.js";
import { facts, figures, notice, prose } from "../../parts/page.js";
import { sentence } from "../../parts/states.js";
import { table } from "../../parts/table.js";
import { partitionerField } from "./partitioners.js";
import { recordId } from "./query.js";
import { valueLine } from "./values.js";

/** @type {Column<Api.FoundRecord>[]} */
const COLUMNS = [
  { title: "Key", class: "record-key", cell: (row) => valueLine(row.key) },
  { title: "Value", class: "record-value", cell: (row) => valueLine(row.value) },
];

/**
 * The `shown` records tell whether the selection has dead letters, and where those came from.
 * @type {(topic: string, selection: object, shown: Api.FoundRecord[]) => void}
 */
export function openReplay(topic, selection, shown) {
  const origins = [...new Set(shown.flatMap((record) => record.origin ?? []))].sort();
  const hasLetters = shown.some((record) => record.origin || record.error);
  openChange({
    title: `Replay from ${topic}`,
    verb: "Replay",
    fields: (values) => fields(origins, hasLetters, values),
    async preview(values, signal) {
      const options = {
        destination: values.destination?.trim(),
        again: Boolean(values.again),
        all_groups: Boolean(values.all_groups),
        keep_partitions: Boolean(values.keep_partitions),
        keep_timestamps: Boolean(values.keep_timestamps),
        partitioner: values.partitioner || undefined,
        drop_headers: values.drop_headers
          .split(/\r?\n/)
          .map((line) => line.trim())
          .filter(Boolean),
        add_headers: assignments(values.add_headers),
      };
      /** @type {{ id: string, plan: Api.ReplayPlan }} */
      const { id, plan } = await post(
        apiUrl("topics", topic, "replay"),
        { ...selection, ...options },
        signal,
      );
      /** @param {Api.ProduceReport} report */
      const outcome = (report) => ({
        message: [
          `Replayed ${plural(report.count, "record")} to ${report.topic}.`,
          ...(report.notes ?? []).map(sentence),
        ].join(" "),
      });
      return { id, blocked: plan.count === 0, view: () => planView(plan), outcome };
    },
  });
}

/** @type {(origins: string[], hasLetters: boolean, values: Record<string, string>) => Content} */
function fields(origins, hasLetters, values) {
  const topics = (topicList().data?.topics ?? []).filter((topic) => !topic.internal);
  const isReturning = origins.length > 0 && values.route !== "other";
  return [
    origins.length > 0 &&
      field(
        "Destination",
        select("route", [
          ["origin", `The origin: ${origins.join(", ")}`],
          ["other", "Another topic"],
        ]),
        isReturning && "Each dead letter returns to its partition, without the headers of its failure.",
      ),
    !isReturning &&
      field(
        "Destination topic",
        input("destination", { required: true, list: "destinations" }),
        "Keys and values are copied byte for byte.",
      ),
    h(
      "datalist",
      { id: "destinations" },
      topics.map(({ name }) => h("option", { key: name, value: name })),
    ),
    h(
      "div.fields",
      {},
      !isReturning && checkbox("Keep partitions", { name: "keep_partitions" }),
      checkbox("Keep timestamps", { name: "keep_timestamps" }),
      hasLetters && checkbox("Repeat earlier replays", { name: "again" }),
      isReturning && checkbox("For all groups", { name: "all_groups" }),
    ),
    h(
      "div.fields.roomy",
      {},
      field("Drop headers", textarea("drop_headers", { rows: 2, placeholder: "trace*" }), "One name a line."),
      field("Add headers", textarea("add_headers", { rows: 2 }), "One name=value a line."),
    ),
    !isReturning && partitionerField(),
  ];
}

/** @param {Api.ReplayPlan} plan */
function planView(plan) {
  const destinations = Object.entries(plan.letters?.destinations ?? {});
  /** @type {[string, string][]} */
  const replayed = plan.letters ? [["Replayed before", count(plan.letters.replayed)]] : [];
  if (plan.letters?.superseded) replayed.push(["Superseded", count(plan.letters.superseded)]);
  return [
    figures(["Records", count(plan.count)], ["Size", size(plan.size)], ...replayed),
    destinations.length > 0 && facts(destinations.map(([topic, n]) => [`To ${topic}`, plural(n, "record")])),
    plan.letters?.audience && h("p", {}, plan.letters.audience),
    plan.count > 0 &&
      table(plan.sample, { label: "Sample", prefix: "preview_", columns: COLUMNS, key: recordId }),
    plan.count > plan.sample.length &&
      h("small", {}, `And ${plural(plan.count - plan.sample.length, "more record")}.`),
    plan.notes.map((note) => notice("warn", prose(note))),
  ];
}
