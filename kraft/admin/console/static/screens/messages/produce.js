/** The dialog that produces one record. */

import { apiUrl, Problem, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { session, subjectList } from "../../core/sources.js";
import { assignments, optionalNumber } from "../../core/typed_text.js";
import { confirmation, openChange } from "../../parts/change.js";
import { checkbox, field, input, select, textarea } from "../../parts/controls.js";
import { FORMATS, WITH_SCHEMA } from "./formats.js";
import { partitionerField } from "./partitioners.js";

/** @param {string} topic */
export function openProducer(topic) {
  openChange({
    title: `Produce to ${topic}`,
    verb: "Produce",
    fields: (values) => [
      h(
        "div.fields",
        {},
        field("Key", input("key", { placeholder: "None" })),
        field("Partition", input("partition", { type: "number", min: 0, placeholder: "By key" })),
        partitionerField(),
      ),
      field("Value", textarea("value", { rows: 7, disabled: Boolean(values.tombstone) })),
      h(
        "div.fields",
        {},
        formatField("Key format", "key", values, topic),
        formatField("Value format", "value", values, topic),
      ),
      checkbox("Tombstone: send null", { name: "tombstone" }),
      field("Headers", textarea("headers", { rows: 2 }), "One name=value a line."),
      values.tombstone && confirmation(),
    ],
    async send(values) {
      const headers = assignments(values.headers);
      if (new Map(headers).size < headers.length)
        throw new Problem("A header is given twice", "`kraft produce` can repeat a header.");
      /** @type {Api.ProduceReport} */
      const report = await post(apiUrl("topics", topic, "records"), {
        key: values.key || null,
        value: values.tombstone ? null : values.value,
        key_format: values.key_format,
        value_format: values.value_format,
        headers: Object.fromEntries(headers),
        partition: optionalNumber(values.partition),
        partitioner: values.partitioner || undefined,
        confirm: values.confirm,
      });
      const [{ partition, first_offset }] = report.partitions;
      const warnings = (report.notes ?? []).map((note) => ` Warning: ${note}`).join("");
      return { message: `Produced to partition ${partition} at offset ${first_offset}.${warnings}` };
    },
  });
}

/**
 * The format of the topic's subject comes first, and is thus the default.
 * @type {(label: string, part: string, values: Record<string, string>, topic: string) => import("../../core/dom.js").View}
 */
function formatField(label, part, values, topic) {
  const name = `${part}_format`;
  const subject = `${topic}-${part}`;
  const hasRegistry = session().data?.has_registry;
  const subjects = hasRegistry ? (subjectList(topic).data?.subjects ?? []) : [];
  const usual = subjects.find((registered) => registered.name === subject)?.format ?? "text";
  const offered = Object.entries(FORMATS)
    .filter(([format]) => hasRegistry || !WITH_SCHEMA.includes(format))
    .sort(([first], [second]) => Number(second === usual) - Number(first === usual));
  const hasSchema = WITH_SCHEMA.includes(values[name] ?? usual);
  const hint = hasSchema && `Write JSON for the latest schema of ${subject}.`;
  return field(label, select(name, offered, { key: usual }), hint);
}
