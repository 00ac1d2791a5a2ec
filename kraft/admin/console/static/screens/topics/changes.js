/** The dialogs that create, alter and delete a topic. */

/** @import { Preview } from "../../parts/change.js" */
import { apiUrl, Problem, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, plural } from "../../core/format.js";
import { topicHref } from "../../core/links.js";
import { link } from "../../core/route.js";
import { assignments, optionalNumber } from "../../core/typed_text.js";
import { openChange } from "../../parts/change.js";
import { changesTable } from "../../parts/config_changes.js";
import { checkbox, field, input, textarea } from "../../parts/controls.js";
import { bucketFigures, recordCount, topicSize } from "../../parts/kafka.js";
import { figures, notice, prose } from "../../parts/page.js";
import { sentence } from "../../parts/states.js";

const COUNT = { type: "number", min: 1, placeholder: "The cluster's default" };

export function openCreation() {
  openChange({
    title: "Create topic",
    verb: "Create",
    fields: () => [
      field("Name", input("name", { required: true })),
      h(
        "div.fields",
        {},
        field("Partitions", input("partitions", COUNT)),
        field("Replication factor", input("replicas", COUNT)),
      ),
      field(
        "Configs",
        textarea("configs", { placeholder: "min.insync.replicas=2" }),
        "One name=value on each line.",
      ),
    ],
    async send(values) {
      /** @type {Api.TopicCreation} */
      const { name, partitions } = await post(apiUrl("topics"), {
        name: values.name.trim(),
        partitions: optionalNumber(values.partitions),
        replication_factor: optionalNumber(values.replicas),
        configs: Object.fromEntries(assignments(values.configs)),
      });
      return {
        message: partitions ? `Created ${name} with ${plural(partitions, "partition")}.` : `Created ${name}.`,
        href: topicHref(name),
      };
    },
  });
}

/** @param {Api.TopicPage} page */
export function openAlteration({ summary: { name, partitions }, configs }) {
  const lines = Object.entries(configs).map(([key, value]) => `${key}=${value}\n`);
  openChange({
    title: `Alter ${name}`,
    verb: "Apply",
    fields: () => [
      field(
        "Partitions",
        input("partitions", { type: "number", min: partitions, value: partitions, required: true }),
      ),
      field(
        "Configs",
        textarea("configs", { rows: 5, value: lines.join("") }),
        "One name=value on each line. A removed setting gets the brokers' value.",
      ),
    ],
    preview(values) {
      const wanted = new Map(assignments(values.configs));
      const set = [...wanted].filter(([key, value]) => configs[key] !== value);
      const unset = Object.keys(configs).filter((key) => !wanted.has(key));
      const more = Number(values.partitions) > partitions ? Number(values.partitions) : undefined;
      if (!set.length && !unset.length && !more)
        throw new Problem("Nothing has changed", "Edit a field first.");
      return previewAlteration(name, { partitions: more, set: Object.fromEntries(set), unset });
    },
  });
}

/** @type {(topic: string, config: Api.DescribedConfig) => void} */
export function openConfigChange(topic, { key, value, source }) {
  openChange({
    title: `Alter ${topic}`,
    verb: "Apply",
    fields: (values) => [
      field(key, input("value", { value, disabled: Boolean(values.unset) })),
      source === "topic" && checkbox("Use the brokers' value", { name: "unset" }),
    ],
    preview: (values) =>
      previewAlteration(topic, values.unset ? { unset: [key] } : { set: { [key]: values.value } }),
  });
}

/** @param {Api.TopicSummary} summary */
export function openDeletion({ name: topic, size_is_local }) {
  openChange({
    title: `Delete ${topic}`,
    verb: "Delete topic",
    destructive: true,
    async preview() {
      /** @type {{ id: string, plan: Api.WholeDeletionPlan }} */
      const { id, plan } = await post(apiUrl("topics", topic, "delete"), {});
      const sideTopics = plan.side_topics.map((side) => side.name).join(", ");
      const view = () => [
        figures(
          ["Partitions", count(plan.partitions)],
          ["Records", recordCount(plan.records)],
          ["Size", topicSize(plan.size, size_is_local)],
          ...bucketFigures(plan.bucket_size),
        ),
        notice(
          "warn",
          plan.bucket_size
            ? "The backup keeps the records until their restore points expire. The groups lose their offsets."
            : "The topic's records and the groups' offsets in the topic cannot be restored.",
        ),
        sideTopics && notice("warn", `Its urgent and scheduled tasks are deleted too: ${sideTopics}.`),
        plan.table_warning && notice("warn", prose(sentence(plan.table_warning))),
      ];
      /** @param {Api.WholeDeletionPlan} done */
      const outcome = ({ backup_warning }) => ({
        message: backup_warning ? `Deleted ${topic}, but ${backup_warning}.` : `Deleted ${topic}.`,
        href: link("topics"),
      });
      return { id, view, outcome };
    },
  });
}

/** @type {(topic: string, change: object) => Promise<Preview>} */
async function previewAlteration(topic, change) {
  /** @type {{ id: string, plan: Api.TopicChangePlan }} */
  const { id, plan } = await post(apiUrl("topics", topic, "alter"), change);
  const growth = {
    key: "partitions",
    before: `${plan.partitions_before}`,
    after: `${plan.partitions_after}`,
  };
  const rows = [growth, ...plan.configs].filter((row) => row !== growth || row.before !== row.after);
  const view = () => [changesTable(rows), plan.warnings.map((warning) => notice("warn", prose(warning)))];
  return { id, view, outcome: () => ({ message: `Altered ${topic}.` }) };
}
