/** The schemas screen: the subjects of the registry, or one subject with its versions. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { plural, UNKNOWN, visibleName } from "../../core/format.js";
import { subjectHref } from "../../core/links.js";
import { amend, link, param } from "../../core/route.js";
import { subjectList, subjectPage, versionDifference } from "../../core/sources.js";
import { iconButton, select } from "../../parts/controls.js";
import { filtered } from "../../parts/filters.js";
import { addButton, listPanel } from "../../parts/listing.js";
import { empty, facts, figures, heading, muted, panel, prose } from "../../parts/page.js";
import { loaded } from "../../parts/states.js";
import { table } from "../../parts/table.js";
import { valueText } from "../messages/values.js";
import { differenceView } from "./difference.js";
import { openRegistration } from "./register.js";

/** @type {Column<Api.SubjectSummary>[]} */
const COLUMNS = [
  { title: "Subject", class: "name", value: (row) => row.name, cell: (row) => subjectLink(row.name) },
  { title: "Format", value: (row) => row.format },
  { title: "Version", numeric: true, value: (row) => row.version },
  { title: "Schema id", numeric: true, minor: true, value: (row) => row.id },
];

export function schemasScreen() {
  if (param("subject")) return subjectView(param("subject"));
  const source = subjectList();
  const actions = [
    iconButton("replay", "List again", () => source.refresh()),
    addButton(source, "New schema", openRegistration),
  ];
  return [heading("Schemas", { actions }), loaded(source, subjectTable)];
}

/** @param {string} topic */
export function newSchemaButton(topic) {
  return addButton(subjectList(topic), "New schema", () => openRegistration({ name: `${topic}-value` }));
}

/**
 * The latest schemas of a topic's keys and values.
 * @param {string} topic
 */
export function topicSchemas(topic) {
  return loaded(subjectList(topic), ({ subjects }) => {
    if (!subjects.length)
      return h(
        "div.panel",
        {},
        empty("No schemas", `The registry has no subject ${topic}-value or ${topic}-key.`),
      );
    return subjects.map(({ name, format, version }) =>
      panel(
        name,
        h(
          "div.actions",
          {},
          muted(`${format}, version ${version}`),
          h("a", { href: subjectHref(name) }, "All versions"),
        ),
        loaded(subjectPage(name, `${version}`), schemaText),
      ),
    );
  });
}

/** @param {Api.SubjectList} list */
function subjectTable({ subjects }) {
  const rows = filtered(subjects, (row) => `${row.name} ${row.format}`);
  const content = table(rows, {
    label: "Subjects",
    columns: COLUMNS,
    key: (row) => row.name,
    sort: "subject",
    empty: subjects.length
      ? empty("No subject matches", h("a", { href: link("schemas") }, "Clear the filter"))
      : empty(
          "No subjects",
          prose("A producer's serializer registers its schema, as does `kraft schemas register`."),
        ),
  });
  return listPanel("Filter subjects", plural(rows.length, "subject"), content);
}

/** @param {string} name */
function subjectView(name) {
  const source = subjectPage(name, param("version"));
  const actions = addButton(source, "New version", () => openRegistration(source.data ?? {}));
  return [
    heading(visibleName(name), { parent: h("a", { href: link("schemas") }, "Schemas"), actions }),
    loaded(source, (subject) => [
      figures(
        ["Format", subject.format],
        ["Version", subject.version],
        ["Schema id", subject.id],
        ["Compatibility", subject.compatibility ?? UNKNOWN],
        ["Mode", subject.mode ?? UNKNOWN, Boolean(subject.mode) && subject.mode !== "READWRITE" && "warn"],
      ),
      h(
        "div.schema-panels",
        {},
        panel("Schema", versionChoice(subject), schemaText(subject)),
        h("div.stack", {}, changesPanel(subject), referencesPanel(subject), referrersPanel(subject)),
      ),
    ]),
  ];
}

/** @param {Api.SubjectDetail} subject */
function versionChoice({ version, versions }) {
  return select(
    "version",
    versions.toReversed().map((each) => [`${each}`, `Version ${each}`]),
    {
      class: "small",
      "aria-label": "Version",
      value: `${version}`,
      onchange: (event) => amend({ version: event.target.value, since: "" }),
    },
  );
}

/** @param {Api.SubjectDetail} subject */
function schemaText({ format, schema }) {
  const text = valueText({ format: format === "protobuf" ? "text" : "json", text: schema });
  return h("div.padded", {}, h("pre.value-block", {}, text));
}

/** @param {Api.SubjectDetail} subject */
function referencesPanel({ references }) {
  if (!references.length) return null;
  const list = facts(references.map(({ name, subject, version }) => [name, subjectLink(subject, version)]));
  return panel("References", null, h("div.padded", {}, list));
}

/** @param {Api.SubjectDetail} subject */
function referrersPanel({ referenced_by }) {
  const links = referenced_by.map(({ subject, version }) => h("div", {}, subjectLink(subject, version)));
  return links.length > 0 && panel("Referenced by", null, h("div.padded", {}, links));
}

/** @param {Api.SubjectDetail} subject */
function changesPanel({ name, version, versions }) {
  const earlier = versions
    .filter((each) => each < version)
    .toReversed()
    .map(String);
  if (!earlier.length) return null;
  const since = earlier.includes(param("since")) ? param("since") : earlier[0];
  const choice = select(
    "since",
    earlier.map((each) => [each, `Since version ${each}`]),
    {
      class: "small",
      "aria-label": "Compare with",
      value: since,
      onchange: (event) => amend({ since: event.target.value }),
    },
  );
  const source = versionDifference(name, `${version}`, since);
  return panel(
    "Changes",
    choice,
    loaded(source, ({ lines }) => h("div.padded", {}, differenceView(lines))),
  );
}

/** @type {(subject: string, version?: number) => Content} */
function subjectLink(subject, version) {
  return h(
    "a",
    { href: subjectHref(subject, version) },
    visibleName(subject),
    version && `, version ${version}`,
  );
}
