/** The backups screen: the newest restore points, the problems, and each topic's bytes. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { apiUrl, Problem, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { duration, moment, plural, size } from "../../core/format.js";
import { backupsPage, restorePoints, topicList } from "../../core/sources.js";
import { isWritable, openChange, readOnlyNotice } from "../../parts/change.js";
import { button } from "../../parts/controls.js";
import { topicLink } from "../../parts/kafka.js";
import { badge, empty, figures, heading, muted, notice, panel, prose } from "../../parts/page.js";
import { loaded, sentence } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { ageText } from "../queues/figures.js";

const TURN_ON = "`kraft configs set --cluster object.storage.url=URL` turns backups on.";
const COMMANDS =
  "`kraft backups restore TOPIC` brings a topic back, and `kraft backups verify` checks the bucket.";
const ENDED = "This cluster had a backup, and has none now. New records reach no bucket.";
const NO_KEY = "The backup leaves out passwords and other secrets. Set `object.storage.secrets.key`.";
/** Each request for a restore point waits some seconds. */
const ATTEMPTS = 10;

/** @type {Column<Api.RestorePoint>[]} */
const POINT_COLUMNS = [
  {
    title: "Point",
    value: (row) => row.number,
    cell: (row) => h("span.inline", {}, `${row.number}`, !row.is_whole && badge("partial")),
  },
  numbers("Time", (row) => row.time_ms, { format: moment }),
];

export function backupsScreen() {
  const source = backupsPage();
  const summary = source.data?.summary;
  return [
    heading("Backups", {
      beside: summary && muted(summary.url),
      actions: summary && button("Create restore point", openCreation),
    }),
    loaded(source, content),
  ];
}

/** @type {(summary: Api.BackupSummary) => Parameters<typeof figures>[0]} */
export function backupAge({ age_ms, is_overdue, problems }) {
  return [
    "Backup age",
    age_ms === null ? "no backup" : ageText(age_ms),
    (is_overdue || problems > 0) && "warn",
  ];
}

/** @param {Api.BackupsPage} page */
function content({ summary, status, problems }) {
  const trouble =
    problems.length > 0 &&
    notice(
      "bad",
      problems.map((each) => h("p", {}, prose(sentence(each)))),
    );
  if (!summary)
    return [
      trouble,
      status.ended && notice("warn", prose(ENDED)),
      h("div.panel", {}, empty("This cluster has no bucket", prose(TURN_ON))),
    ];
  return [
    trouble,
    status.moving_to &&
      notice("warn", prose(`Moving to ${status.moving_to}. Keep this bucket until the move has finished.`)),
    status.lacks_secrets && notice("warn", prose(NO_KEY)),
    figures(
      backupAge(summary),
      ["In the bucket", size(summary.size)],
      ["Interval", duration(status.interval_ms)],
      ["Kept for", duration(status.retention_ms)],
    ),
    h(
      "div.columns",
      {},
      h("div.stack", {}, topicsPanel(status.topics), h("p.muted", {}, prose(COMMANDS))),
      h("div.stack", {}, loaded(restorePoints(), pointsPanel)),
    ),
  ];
}

/** @param {Api.TopicInBucket[]} topics */
function topicsPanel(topics) {
  const onDisks = new Map(topicList().data?.topics.map((each) => [each.name, each.disk_size]));
  /** @type {Column<Api.TopicInBucket>[]} */
  const columns = [
    { title: "Topic", class: "name", value: (row) => row.name, cell: markedName },
    numbers("On all disks", (row) => onDisks.get(row.name) ?? null, { format: size, minor: true }),
    numbers("In the bucket", (row) => row.size, { format: size, barAmong: topics }),
  ];
  const label = "Topics";
  return panel(
    label,
    null,
    table(topics, { label, columns, key: (row) => row.name, sort: "topic", empty: empty("No topics") }),
  );
}

/** @type {(topic: Api.TopicInBucket) => Content} */
function markedName({ name, behind, is_restoring, is_left_out, needs_origin }) {
  return h(
    "span.inline",
    {},
    topicLink(name),
    is_left_out && badge("left out", "warn"),
    is_restoring && badge("restoring", "warn"),
    behind > 0 && badge(`${plural(behind, "partition")} behind`, "warn"),
    needs_origin && badge(`needs ${needs_origin}`),
  );
}

/** @param {Api.PointList} listed */
function pointsPanel({ total, oldest, points, last_whole, newer, deleted_topics }) {
  const label = "Restore points";
  return [
    last_whole && newer && notice("warn", prose(leftOutText(last_whole, newer))),
    panel(
      label,
      oldest && muted(`${plural(total, "point")} since ${moment(oldest.time_ms)}`),
      table(points, {
        label,
        columns: POINT_COLUMNS,
        key: (row) => `${row.number}`,
        empty: empty("None yet"),
      }),
    ),
    deleted_topics.length > 0 && deletedPanel(deleted_topics),
  ];
}

/** @type {(lastWhole: Api.RestorePoint, newer: Api.NewerData) => string} */
function leftOutText(lastWhole, { newest, records, is_lower_bound }) {
  const amount = `${is_lower_bound ? "at least " : ""}${plural(records, "record")}`;
  return (
    `A restore of the cluster takes the last whole point, ${lastWhole.number}, and leaves out ${amount} ` +
    `up to ${moment(newest.time_ms)}. \`--at ${newest.number}\` takes the newest point, which is partial.`
  );
}

/** @param {Api.DeletedTopic[]} topics */
function deletedPanel(topics) {
  const label = "Deleted topics";
  /** @type {Column<Api.DeletedTopic>[]} */
  const columns = [
    { title: "Topic", class: "name", value: (row) => row.name },
    { title: "Last point", value: (row) => row.last_point.number },
    numbers("Time", (row) => row.last_point.time_ms, { format: moment, minor: true }),
  ];
  /** @type {(row: Api.DeletedTopic) => string} */
  const key = (row) => `${row.name}/${row.last_point.number}`;
  return panel(label, null, table(topics, { label, columns, key, empty: empty("None") }));
}

function openCreation() {
  openChange({
    title: "Create a restore point",
    verb: "Create",
    fields: () => [
      h("p", {}, "The brokers upload all that they have acknowledged so far. Producers go on."),
      !isWritable() && readOnlyNotice(),
    ],
    async send() {
      let ticket = "";
      for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
        /** @type {Api.CreatedBackup} */
        const created = await post(apiUrl("backups", "points"), { ticket });
        if (created.restore_point)
          return { message: `Restore point ${created.restore_point.number} is in the bucket.` };
        const problem = created.problems.find((each) => !each.is_backlog);
        if (problem) throw new Problem("No restore point was created", problem.message);
        ticket = created.ticket;
      }
      throw new Problem("No restore point yet", "The upload goes on. Try again later.");
    },
  });
}
