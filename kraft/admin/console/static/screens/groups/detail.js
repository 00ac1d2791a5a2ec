/** One group: its lag over time, its offsets and its members. */

/** @import { Point } from "../../parts/chart.js" */
/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { compact, count, duration, plural, rate, UNKNOWN, visibleName } from "../../core/format.js";
import { queueHref, topicHref } from "../../core/links.js";
import { link } from "../../core/route.js";
import { groupPage } from "../../core/sources.js";
import { isWritable } from "../../parts/change.js";
import { chart, rangeChoice } from "../../parts/chart.js";
import { button } from "../../parts/controls.js";
import { brokerLink, groupState, topicLink } from "../../parts/kafka.js";
import { behindText, isTroubled, lagColumns, lagText, outlookText, troubleBadges } from "../../parts/lag.js";
import { empty, figures, firstOf, heading, muted, notice, panel } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { openGroupDeletion } from "./deletion.js";
import { openReset } from "./reset.js";

/** @typedef {{ lag: number | null, lag_is_partial: boolean }} Present */

const TREND_POINTS = 10;

/** @type {Column<Api.GroupMember>[]} */
export const MEMBER_COLUMNS = [
  {
    title: "Client",
    class: "name",
    value: (row) => row.client_id,
    cell: (row) => [
      h("div", {}, row.client_id, muted(` ${row.host}`)),
      h("small", {}, row.instance_id ?? row.member_id),
    ],
  },
  {
    title: "Assignment",
    class: "name half",
    cell: (row) =>
      firstOf(Object.entries(row.assignment), 5, ([topic, partitions]) => [
        `${topic}: `,
        firstOf(partitions, 12, String),
      ]),
  },
];

/** @param {string} id */
export function groupDetail(id) {
  const source = groupPage(id);
  const known = source.data?.group;
  return [
    heading(visibleName(id), {
      parent: h("a", { href: link("groups") }, "Groups"),
      beside: known && [groupState(known.state), troubleBadges(known)],
      actions: known && [
        isWritable() && button("Delete", () => openGroupDeletion(id)),
        button("Reset offsets", () => openReset(known), { class: "primary" }),
      ],
    }),
    loaded(source, ({ group, history, times }) => [
      gapNotice(group.gaps),
      troubleNotice(group),
      uncommittedNotice(group),
      figures(
        ["Lag", lagText(group)],
        ["Behind", behindText(group), group.stuck > 0 && "bad"],
        ["In", rate(group.rates?.records_in ?? null)],
        ["Out", rate(group.rates?.records_out ?? null)],
        ["Members", group.members.length],
        ["Partitions", count(group.offsets.length)],
        ["Type", group.type === "share" ? h("a", { href: queueHref(id) }, "share") : group.type],
        ["Assignor", group.assignor || UNKNOWN],
        ["Coordinator", brokerLink(group.coordinator)],
      ),
      panel(
        "Lag over time",
        h("div.actions", {}, muted(group.rates ? outlookText(group.rates) : ""), rangeChoice(times)),
        chart("Lag", lagPoints(history, group, times), compact, times),
      ),
      h("div.columns", {}, offsetsPanel(group), membersPanel(group.members)),
    ]),
  ];
}

/** @param {Api.GroupDetails} group */
function uncommittedNotice({ offsets }) {
  const { length } = offsets.filter((row) => row.committed === null && row.lag && !row.tasks);
  if (!length) return null;
  return notice(
    "plain",
    `The group has no offset in ${plural(length, "partition")}, so the lag includes all records there. ` +
      "A consumer that starts at the end skips them.",
  );
}

/** @param {Api.GroupDetails} group */
function troubleNotice(group) {
  const { stuck, deleted, beyond_end } = group;
  if (!isTroubled(group)) return null;
  const lines = [
    stuck &&
      `The committed offset stands still in ${plural(stuck, "partition")}, although a member runs and records ` +
        "wait. Open that offset to see the first unread record.",
    deleted &&
      `At most ${plural(deleted, "record")} left the log before the group read so far. The lag omits them.`,
    beyond_end &&
      `The committed offset is beyond the end of the log in ${plural(beyond_end, "partition")}. ` +
        "Reset the offsets, or a consumer may skip new records.",
  ];
  return notice(
    stuck ? "bad" : "warn",
    lines.map((line) => Boolean(line) && h("p", {}, line)),
  );
}

/**
 * The sampled lag, and then the present lag if it is complete. A large cluster's samples are minutes apart.
 * @type {(history: Api.LagPoint[], now: Present, times: Api.SampleTimes) => Point[]}
 */
export function lagPoints(history, { lag, lag_is_partial }, times) {
  const time_ms = Math.max(times.now_ms, history.at(-1)?.time_ms ?? 0);
  const points = lag === null || lag_is_partial ? history : [...history, { time_ms, lag }];
  return points.map((point) => [point.time_ms, point.lag]);
}

/**
 * Describes the direction of the lag. Lag that goes up and down, as between commits, has no direction.
 * @param {Api.LagPoint[]} history
 */
export function outlook(history) {
  const points = history.slice(-TREND_POINTS);
  const steps = points.slice(1).map((point, index) => Math.sign(point.lag - points[index].lag));
  if (steps.filter(Boolean).length < 3 || (steps.includes(1) && steps.includes(-1))) return "";
  const [first, last] = [points[0], points[points.length - 1]];
  const perMs = (last.lag - first.lag) / (last.time_ms - first.time_ms);
  if (perMs > 0) return `Falling behind by ${rate(perMs * 1000)}`;
  return last.lag ? `Catching up in about ${duration(last.lag / -perMs)}` : "Caught up";
}

/** @param {Api.GroupDetails} group */
function offsetsPanel({ offsets, members }) {
  const clients = new Map(members.map((member) => [member.member_id, member.client_id]));
  /** @type {Column<Api.PartitionLag>[]} */
  const columns = [
    {
      title: "Topic",
      class: "name",
      value: (row) => row.topic,
      cell: (row) => h("span.inline", {}, topicLink(row.topic), troubleBadges(row)),
    },
    { title: "Partition", numeric: true, value: (row) => row.partition },
    {
      title: "Client",
      class: "name",
      minor: true,
      value: (row) => row.member_ids.map((id) => clients.get(id)).join(", ") || null,
    },
    numbers("Start", (row) => row.start, { minor: true }),
    { title: "Committed", numeric: true, value: (row) => row.committed, cell: unreadLink },
    numbers("End", (row) => row.end, { minor: true }),
    ...lagColumns(offsets),
  ];
  const none = empty("No offsets", "The group has not committed an offset yet.");
  return panel(
    "Offsets",
    h("small", {}, "A committed offset leads to the unread records"),
    table(offsets, {
      label: "Offsets",
      columns,
      key: (row) => `${row.topic} ${row.partition}`,
      sort: "topic",
      empty: none,
    }),
  );
}

/** @param {Api.PartitionLag} row */
function unreadLink({ topic, partition, committed }) {
  if (committed === null) return UNKNOWN;
  return h(
    "a.short",
    { href: topicHref(topic, "messages", { partition, start: committed }) },
    count(committed),
  );
}

/** @param {Api.GroupMember[]} members */
function membersPanel(members) {
  const none = empty("No members", "No consumer of this group is running.");
  return panel(
    "Members",
    null,
    table(members, {
      label: "Members",
      columns: MEMBER_COLUMNS,
      key: (row) => row.member_id,
      prefix: "members_",
      sort: "client",
      pageSize: 25,
      empty: none,
    }),
  );
}
