/** The first tab of a topic: its totals, partitions, rate, groups and own configs. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { count, rate, size } from "../../core/format.js";
import { mirrorHref, topicHref } from "../../core/links.js";
import { topicPage } from "../../core/sources.js";
import { isWritable } from "../../parts/change.js";
import { button } from "../../parts/controls.js";
import {
  bucketFigures,
  configValue,
  groupLink,
  groupState,
  partitionMarks,
  ratePanel,
  replicaLegend,
  topicSize,
} from "../../parts/kafka.js";
import { lagColumns, troubleBadges } from "../../parts/lag.js";
import { badge, facts, figures, muted, notice, panel } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { openAlteration, openDeletion } from "./changes.js";
import { icebergPanel } from "./iceberg.js";
import { topicBadges } from "./list.js";
import { openTruncation } from "./truncation.js";

/** @type {Column<Api.ReadingGroup>[]} */
const GROUP_COLUMNS = [
  { title: "Group", class: "name", value: (row) => row.group_id, cell: (row) => groupLink(row.group_id) },
  { title: "State", cell: (row) => h("span.inline", {}, groupState(row.state), troubleBadges(row)) },
  ...lagColumns(),
];

/** @type {(topic: string) => import("../../parts/filters.js").Tab} */
export function overviewTab(topic) {
  const source = topicPage(topic);
  const { data } = source;
  const actions = data &&
    isWritable() && [
      button("Alter", () => openAlteration(data)),
      !data.summary.internal && [
        button("Truncate", () => openTruncation(data.summary)),
        button("Delete", () => openDeletion(data.summary)),
      ],
    ];
  const content = loaded(source, (page) => [
    gapNotice(page.gaps),
    page.mirror &&
      notice(
        "plain",
        "Read-only: ",
        h("a", { href: mirrorHref(page.mirror) }, `mirror ${page.mirror}`),
        " copies the records and configs from another cluster.",
      ),
    totals(page.summary),
    h(
      "div.columns",
      {},
      partitionsPanel(topic, page),
      h(
        "div.stack",
        {},
        ratePanel(page.rates, page.times),
        icebergPanel(topic, page),
        groupsPanel(page),
        configsPanel(topic, page),
      ),
    ),
  ]);
  return { badges: data && topicBadges(data.summary), actions, content };
}

/** @param {Api.TopicSummary} summary */
function totals(summary) {
  return figures(
    ["Partitions", count(summary.partitions)],
    ["Replicas", count(summary.replication_factor)],
    ["Records", [count(summary.records), Boolean(summary.records) && h("small", {}, " by offsets")]],
    ["Size", topicSize(summary.size, summary.size_is_local)],
    ["On all disks", size(summary.disk_size)],
    ...bucketFigures(summary.bucket_size),
    ["Last minute", rate(summary.rate)],
  );
}

/** @type {(topic: string, page: Api.TopicPage) => Content} */
function partitionsPanel(topic, { partitions: rows, down }) {
  /** @type {Column<Api.PartitionDetail>[]} */
  const columns = [
    {
      title: "Partition",
      value: (row) => row.partition,
      cell: ({ partition, leader }) => [
        h(
          "a.short",
          { href: topicHref(topic, "messages", { partition }), title: "Show the partition's messages" },
          partition,
        ),
        leader === null && badge("offline", "bad"),
      ],
    },
    {
      title: "Replicas",
      value: (row) => row.leader,
      cell: (row) => partitionMarks(row, down),
    },
    numbers("Start", (row) => row.start_offset, { minor: true }),
    numbers("End", (row) => row.end_offset),
    numbers("Rate", (row) => row.rate, { format: rate, minor: true }),
    numbers("Size", (row) => row.size, { format: size, barAmong: rows }),
  ];
  return panel(
    "Partitions",
    replicaLegend(),
    table(rows, { label: "Partitions", columns, key: (row) => row.partition, sort: "partition" }),
  );
}

/** @param {Api.TopicPage} page */
function groupsPanel({ groups, hides_groups }) {
  const empty = h(
    "p.padded.muted",
    {},
    `No group ${hides_groups ? "that you may see " : ""}reads this topic.`,
  );
  return panel(
    "Groups",
    null,
    table(groups, {
      label: "Groups",
      columns: GROUP_COLUMNS,
      key: (row) => row.group_id,
      prefix: "groups_",
      sort: "-lag",
      pageSize: 10,
      empty,
    }),
  );
}

/** @type {(topic: string, page: Api.TopicPage) => Content} */
function configsPanel(topic, { configs, gaps }) {
  if (gaps.some((gap) => gap.startsWith("the configs "))) return null;
  const own = Object.entries(configs);
  return panel(
    "Own configs",
    h("a", { href: topicHref(topic, "configs") }, "All settings"),
    h(
      "div.padded",
      {},
      own.length
        ? facts(own.map(([key, value]) => [h("code", {}, key), configValue(key, value)]))
        : muted("The topic inherits every setting from the brokers."),
    ),
  );
}
