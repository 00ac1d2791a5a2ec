/** One queue: its depth over time, its topics, its scheduled tasks, its partitions, its workers and its settings. */

/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { compact, count, plural, UNKNOWN, visibleName } from "../../core/format.js";
import { groupHref, topicHref } from "../../core/links.js";
import { link } from "../../core/route.js";
import { queueDepth, queuePage } from "../../core/sources.js";
import { chart, rangeChoice } from "../../parts/chart.js";
import { button } from "../../parts/controls.js";
import { configValue, topicLink } from "../../parts/kafka.js";
import { badge, empty, figures, heading, muted, notice, panel, prose } from "../../parts/page.js";
import { gapNotice, loaded, sentence } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { lagPoints, MEMBER_COLUMNS, outlook } from "../groups/detail.js";
import { ageText, deadLettersText, depthText, noteBadges, oldestText, sumText } from "./figures.js";
import { openDeadLetterReplay } from "./replay.js";
import { scheduledPanel } from "./scheduled.js";

/** @type {Record<string, string>} */
const SETTINGS = {
  "share.record.lock.duration.ms": "Lock",
  "share.delivery.count.limit": "Most deliveries",
  "share.redelivery.backoff.ms": "First back-off",
  "share.redelivery.backoff.max.ms": "Longest back-off",
  "share.partition.max.record.locks": "Locks in a partition",
  "share.isolation.level": "Isolation level",
  "errors.deadletterqueue.topic.name": "Dead letter topic",
  "errors.deadletterqueue.copy.record.enable": "Dead letters copy the task",
};

/** @type {Column<Api.TopicDepth>[]} */
const TOPIC_COLUMNS = [
  { title: "Topic", class: "name", value: (row) => row.topic, cell: (row) => topicLink(row.topic) },
  numbers("Waiting", (row) => row.waiting),
  numbers("Running", (row) => row.running),
  numbers("Scheduled", (row) => row.scheduled),
  numbers("Due", (row) => row.due, { minor: true }),
  numbers("Oldest", (row) => row.oldest_ms, { text: oldestText, minor: true }),
];

/** @type {Column<Api.QueuePartition>[]} */
const PARTITION_COLUMNS = [
  {
    title: "Topic",
    class: "name",
    value: (row) => row.topic,
    cell: (row) => h("span.inline", {}, topicLink(row.topic), row.stuck && badge("stuck", "bad")),
  },
  { title: "Partition", numeric: true, value: (row) => row.partition },
  { title: "Start", numeric: true, value: (row) => row.start_offset, cell: oldestLink },
  numbers("Depth", (row) => row.depth, {
    text: (row) => (row.may_count_markers ? "≤ " : "") + count(row.depth),
  }),
  numbers("Oldest", (row) => row.oldest_ms, { format: ageText }),
  numbers("In flight", (row) => row.in_flight, { minor: true }),
  numbers("Backing off", (row) => row.backing_off, { minor: true }),
  numbers("Redeliveries", (row) => row.redeliveries, { minor: true }),
  numbers("Workers", (row) => row.workers, { minor: true }),
];

/** @param {string} name */
export function queueDetail(name) {
  const source = queuePage(name);
  const known = source.data?.queue;
  return [
    heading(visibleName(name), {
      parent: h("a", { href: link("queues") }, "Queues"),
      beside: known && noteBadges(known),
      actions: known && [
        h("a.button", { href: groupHref(name) }, "Reset or delete"),
        known.dead_letters &&
          button("Replay dead letters", () => openDeadLetterReplay(name), { class: "primary" }),
      ],
    }),
    loaded(source, ({ queue, history, times }) => [
      gapNotice(queue.gaps),
      troubleNotices(queue),
      figures(
        ["Depth", depthText(queue)],
        ["Oldest task", oldestText(queue), queue.stuck > 0 && "bad"],
        ["In flight", sumText(queue, queue.in_flight)],
        ["Redeliveries", sumText(queue, queue.redeliveries)],
        ["Failed", sumText(queue, queue.failed)],
        ["Dead letters", deadLettersLink(queue)],
        ["Workers", count(queue.workers)],
      ),
      panel(
        "Depth over time",
        h("div.actions", {}, muted(outlook(history)), rangeChoice(times)),
        chart(
          "Depth",
          lagPoints(history, { lag: queue.depth, lag_is_partial: queue.is_partial }, times),
          compact,
          times,
        ),
      ),
      topicsPanel(name),
      scheduledPanel(name),
      partitionsPanel(queue.partitions),
      h("div.columns", {}, workersPanel(queue.members), settingsPanel(queue.settings)),
    ]),
  ];
}

/** @param {Api.QueueDetails} queue */
function troubleNotices({ stuck, dead_letters, partitions }) {
  const deleted = partitions.reduce((sum, each) => sum + (each.deleted ?? 0), 0);
  const deletedText =
    `Retention or a truncation has deleted up to ${plural(deleted, "unfinished task")}. ` +
    "A topic with `retention.keep.unfinished.tasks=true` keeps such tasks, up to `retention.bytes`.";
  const stuckText =
    `The oldest task stays unfinished in ${plural(stuck, "partition")}, although a worker runs. ` +
    "Open the start offset to see that task.";
  return [
    stuck > 0 && notice("bad", stuckText),
    deleted > 0 && notice("bad", prose(deletedText)),
    dead_letters?.problem &&
      notice(
        "bad",
        h("strong", {}, "Dead letters cannot be written."),
        h("p", {}, prose(sentence(dead_letters.problem))),
      ),
  ];
}

/** @param {Api.QueueDetails} queue */
function deadLettersLink(queue) {
  const dlq = queue.dead_letters;
  if (!dlq?.count) return deadLettersText(queue);
  const header = dlq.is_shared && `__dlq.errors.group=${queue.name}`;
  return h("a", { href: topicHref(dlq.name, "messages", { header }) }, deadLettersText(queue));
}

/** @param {Api.QueuePartition} row */
function oldestLink({ topic, partition, start_offset: start }) {
  if (start === null) return UNKNOWN;
  return h("a.short", { href: topicHref(topic, "messages", { partition, start }) }, count(start));
}

/** @param {string} queue */
function topicsPanel(queue) {
  return panel(
    "Topics",
    h("small", {}, "Each topic with all its priorities"),
    loaded(queueDepth(queue), ({ topics }) =>
      table(topics, {
        label: "Topics",
        columns: TOPIC_COLUMNS,
        key: (row) => row.topic,
        prefix: "topics_",
        sort: "topic",
        pageSize: 10,
        empty: empty("No topics", "No worker has subscribed to an existing topic."),
      }),
    ),
  );
}

/** @param {Api.QueuePartition[]} partitions */
function partitionsPanel(partitions) {
  return panel(
    "Partitions",
    h("small", {}, "A start offset leads to the oldest task"),
    table(partitions, {
      label: "Partitions",
      columns: PARTITION_COLUMNS,
      key: (row) => `${row.topic} ${row.partition}`,
      sort: "topic",
      empty: empty("No partitions", "No worker has subscribed to an existing topic."),
    }),
  );
}

/** @param {Api.GroupMember[]} members */
function workersPanel(members) {
  return panel(
    "Workers",
    null,
    table(members, {
      label: "Workers",
      columns: MEMBER_COLUMNS,
      key: (row) => row.member_id,
      prefix: "workers_",
      sort: "client",
      pageSize: 25,
      empty: empty("No workers", "The tasks wait until a worker runs."),
    }),
  );
}

/** @param {Record<string, string>} settings */
function settingsPanel(settings) {
  const keys = Object.keys(SETTINGS).filter((key) => key in settings);
  return panel(
    "Settings",
    null,
    table(keys, {
      label: "Settings",
      prefix: "settings_",
      key: (key) => key,
      columns: [
        { title: "Setting", cell: (key) => h("span", { title: key }, SETTINGS[key]) },
        { title: "Value", class: "name", cell: (key) => configValue(key, settings[key]) },
      ],
      empty: empty("No settings to show", "The settings need DESCRIBE_CONFIGS on the group."),
    }),
  );
}
