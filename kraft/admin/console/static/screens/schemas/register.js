/** The dialog that checks a schema, and then registers the schema. */

import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { visibleName } from "../../core/format.js";
import { subjectHref } from "../../core/links.js";
import { openChange } from "../../parts/change.js";
import { field, input, select, textarea } from "../../parts/controls.js";
import { notice, prose } from "../../parts/page.js";
import { FORMATS, WITH_SCHEMA } from "../messages/formats.js";
import { differenceView } from "./difference.js";

/** @param {Partial<Api.SubjectDetail>} start the version that the form begins with, or only a name */
export function openRegistration({ name = "", format = "avro", schema = "", references = [] } = {}) {
  const formats = Object.entries(FORMATS).filter(([each]) => WITH_SCHEMA.includes(each));
  const lines = references.map((each) => `${each.name}=${each.subject}@${each.version}`).join("\n");
  openChange({
    title: schema ? "New version" : "New schema",
    verb: "Register",
    fields: () => [
      h(
        "div.fields",
        {},
        field("Subject", input("subject", { required: true, value: name, placeholder: "orders-value" })),
        field("Format", select("format", formats, { value: format })),
      ),
      field(
        "Schema",
        textarea("schema", { required: true, rows: 10, value: schema, autofocus: Boolean(name) }),
      ),
      field(
        "References",
        textarea("references", { rows: 2, value: lines }),
        "One name=subject@version a line. Without a version, the latest.",
      ),
    ],
    async preview(values, signal) {
      const subject = values.subject === name ? name : values.subject.trim();
      const body = {
        format: values.format,
        schema: values.schema,
        references: values.references.split("\n").filter((line) => line.trim()),
      };
      /** @type {{ id: string, plan: Api.CheckedSchema }} */
      const { id, plan } = await post(apiUrl("subjects", { subject }, "register"), body, signal);
      return { id, view: () => verdict(plan), blocked: !plan.registration.is_new, outcome };
    },
  });
}

/** @param {Api.CheckedSchema} plan */
function verdict({ registration, since, lines }) {
  if (!registration.is_new)
    return notice("plain", `The subject has this schema already, as version ${registration.version}.`);
  const warnings = (registration.notes ?? []).map((note) => h("p", {}, prose(note)));
  return [
    warnings.length
      ? notice("warn", h("strong", {}, "The schema is compatible, but alters values."), warnings)
      : notice(
          "good",
          since ? `The schema may follow version ${since}.` : "The schema begins a new subject.",
        ),
    since !== null && differenceView(lines),
  ];
}

/** @param {Api.Registration} registration */
function outcome({ subject, version, id }) {
  return {
    message: `Registered version ${version} of ${visibleName(subject)} with id ${id}.`,
    href: subjectHref(subject),
  };
}
