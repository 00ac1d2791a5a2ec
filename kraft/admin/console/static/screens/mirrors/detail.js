/** One mirror: its problems, its lag, its topics, its groups and its settings. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, plural, size, visibleName } from "../../core/format.js";
import { queueHref } from "../../core/links.js";
import { link } from "../../core/route.js";
import { mirrorPage } from "../../core/sources.js";
import { confirmation, isWritable, openChange, readOnlyNotice } from "../../parts/change.js";
import { button } from "../../parts/controls.js";
import { filtered } from "../../parts/filters.js";
import { groupLink, topicLink } from "../../parts/kafka.js";
import { listPanel } from "../../parts/listing.js";
import { badge, empty, facts, figures, firstOf, heading, notice, panel, prose } from "../../parts/page.js";
import { gapNotice, loaded, sentence } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { ageText } from "../queues/figures.js";

const TONES = /** @type {const} */ ({
  preparing: "warn",
  mirroring: "good",
  paused: "warn",
  stopping: "warn",
  stopped: "plain",
  synced: "good",
  behind: "warn",
  moved: "plain",
});
const SHOWN_NAMES = 10;

/** @type {Column<Api.GroupProgress>[]} */
const GROUP_COLUMNS = [
  {
    title: "Group",
    class: "name",
    value: (row) => row.group_id,
    cell: ({ group_id: id, is_queue }) =>
      is_queue ? h("a", { href: queueHref(id) }, visibleName(id)) : groupLink(id),
  },
  { title: "Offsets", value: (row) => row.state, cell: (row) => badge(row.state, TONES[row.state]) },
  { title: "At the source", value: (row) => (row.is_active_at_source ? "active" : "no members") },
];

/** @typedef {Api.MirrorStatus | Api.MirroredTopic} Copied */

/** @type {(copied: Copied, problems: Api.Problem[]) => Content} */
export function stateBadges(copied, problems) {
  const kinds = firstOfEachKind(problems).map(({ kind }) => badge(kind, "bad"));
  return h("span.inline", {}, stateBadge(copied), kinds);
}

/**
 * A copy is green only while its lag is known.
 * @param {Copied} copied
 */
function stateBadge({ state, lag, lag_is_minimum }) {
  const isUnsure = state === "mirroring" && (lag === null || lag_is_minimum);
  return badge(state, isUnsure ? "plain" : TONES[state]);
}

/** @param {Copied} copied */
export function lagText({ lag, lag_is_minimum }) {
  return (lag !== null && lag_is_minimum ? "≥ " : "") + count(lag);
}

/** @param {string} name */
export function mirrorDetail(name) {
  const source = mirrorPage(name);
  const state = source.data?.state;
  const verb = state === "paused" ? "Resume" : "Pause";
  return [
    heading(name, {
      parent: h("a", { href: link("mirrors") }, "Mirrors"),
      beside: source.data && stateBadge(source.data),
      actions: state && state !== "stopped" && button(verb, () => openPause(name, verb)),
    }),
    loaded(source, (mirror) => [
      gapNotice(mirror.gaps),
      firstOfEachKind(mirror.problems).map((first) => problemNotice(first, mirror.problems)),
      figures(
        ["Last known lag", lagText(mirror)],
        ["Behind", ageText(mirror.lag_ms)],
        ["Copied", size(mirror.copied_bytes)],
      ),
      h(
        "div.columns",
        {},
        h("div.stack", {}, topicsPanel(mirror), h("p.muted", {}, prose(nextStep(mirror)))),
        h("div.stack", {}, groupsPanel(mirror), settingsPanel(mirror)),
      ),
    ]),
  ];
}

/** @param {Api.Problem[]} problems */
function firstOfEachKind(problems) {
  const kinds = [...new Set(problems.map((each) => each.kind))];
  return kinds.flatMap((kind) => problems.find((each) => each.kind === kind) ?? []);
}

/** @type {(first: Api.Problem, all: Api.Problem[]) => Content} */
function problemNotice(first, all) {
  const place = (/** @type {Api.Problem} */ { topic, partition }) =>
    partition === null ? topic : `${topic}-${partition}`;
  const others = all.filter((each) => each.kind === first.kind && each !== first);
  return notice(
    "bad",
    h("strong", {}, first.topic && `${place(first)}: `, prose(sentence(first.detail))),
    h("p", {}, prose(first.remedy)),
    others.length > 0 &&
      h(
        "p",
        {},
        "Also: ",
        firstOf(others, SHOWN_NAMES, (each) => place(each) ?? each.detail),
      ),
  );
}

/** @param {Api.MirrorStatus} mirror */
function nextStep({ name, state }) {
  return state === "stopped"
    ? `The mirror is promoted. \`kraft mirrors delete ${name}\` forgets its login, and keeps the topics.`
    : `\`kraft mirrors promote ${name}\` opens the topics for writes. A promoted topic is "stopped".`;
}

/** @param {Api.MirrorStatus} mirror */
function topicsPanel({ topics, problems }) {
  const rows = filtered(topics, (topic) => `${topic.name} ${topic.state}`);
  const problemsOf = (/** @type {string} */ topic) => problems.filter((each) => each.topic === topic);
  /** @type {Column<Api.MirroredTopic>[]} */
  const columns = [
    { title: "Topic", class: "name", value: (row) => row.name, cell: (row) => topicLink(row.name) },
    {
      title: "State",
      value: (row) => row.state,
      cell: (row) => stateBadges(row, problemsOf(row.name)),
    },
    numbers("Partitions", (row) => row.partition_count, { minor: true }),
    numbers("Lag", (row) => row.lag, { text: lagText, barAmong: rows }),
    numbers("Behind", (row) => row.lag_ms, { format: ageText }),
  ];
  const none = empty(topics.length ? "No topic matches" : "No topics yet");
  const content = table(rows, {
    label: "Topics",
    columns,
    key: (row) => row.name,
    sort: "topic",
    empty: none,
  });
  return listPanel("Filter by topic or state", plural(rows.length, "topic"), content);
}

/** @param {Api.MirrorStatus} mirror */
function groupsPanel({ groups, state }) {
  const content = table(groups, {
    label: "Groups",
    columns: GROUP_COLUMNS,
    key: (row) => row.group_id,
    prefix: "groups_",
    sort: "group",
    pageSize: 10,
    empty: empty(state === "mirroring" ? "No groups to show" : `A ${state} mirror copies no offsets`),
  });
  return panel("Groups", null, content);
}

/** @param {Api.MirrorStatus} mirror */
function settingsPanel({ source, uses_tls, mechanism, username, settings }) {
  const names = (/** @type {(string | false)[]} */ all) =>
    all.some(Boolean) ? firstOf(all.filter(Boolean), SHOWN_NAMES, String) : "none";
  const content = facts([
    ["Source", source],
    ["Security", names([uses_tls && "TLS", mechanism, username])],
    ["Topics", names(settings.topics)],
    ["Excluded", names(settings.excluded)],
    ["Groups", names(settings.groups)],
    ["Access rules", names([settings.acls && "ACLs", settings.quotas && "quotas"])],
    ["Schemas", settings.schemas ? "all" : "none"],
    ["Throttle", settings.throttle ? `${size(settings.throttle)}/s for each broker` : "none"],
  ]);
  return panel("Settings", null, h("div.padded", {}, content));
}

/** @type {(mirror: string, verb: "Pause" | "Resume") => void} */
function openPause(mirror, verb) {
  const is_paused = verb === "Pause";
  const effect = is_paused
    ? "Nothing is copied, and the topics stay read-only. Resume before the source deletes uncopied records."
    : "The mirror goes on where it has paused.";
  openChange({
    title: `${verb} mirror ${mirror}`,
    verb,
    fields: () => [h("p", {}, effect), isWritable() ? confirmation() : readOnlyNotice()],
    async send({ confirm }) {
      await post(apiUrl("mirrors", { mirror }, "pause"), { is_paused, confirm });
      return { message: `${verb}d mirror ${mirror}` };
    },
  });
}
