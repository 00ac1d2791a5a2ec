/** The table of all topics. */

/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { count, plural, rate, size } from "../../core/format.js";
import { topicHref } from "../../core/links.js";
import { link, param } from "../../core/route.js";
import { topicList } from "../../core/sources.js";
import { sparkline } from "../../parts/chart.js";
import { filterBox, filtered, toggle } from "../../parts/filters.js";
import { topicSize } from "../../parts/kafka.js";
import { badge, empty, prose } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";

const BY_OFFSETS =
  "Records are counted by offsets. Transaction markers and compacted records take offsets too.";

export function topicTable() {
  return loaded(topicList(), (page) => {
    const listed = page.topics.filter((topic) => param("internal") || !topic.internal);
    const rows = filtered(listed, (topic) => topic.name).filter(
      (topic) => !param("unhealthy") || topic.offline || topic.under_replicated,
    );
    const partitions = rows.reduce((sum, topic) => sum + topic.partitions, 0);
    const toolbar = h(
      "div.toolbar",
      {},
      filterBox("Filter topics"),
      toggle("unhealthy", "Unhealthy only"),
      toggle("internal", "Internal topics"),
      h(
        "span.tally",
        { role: "status" },
        `${plural(rows.length, "topic")}, ${plural(partitions, "partition")}`,
      ),
    );
    const none = listed.length
      ? empty("No topic matches", h("a", { href: link("topics") }, "Clear the filters"))
      : page.gaps.length
        ? empty("No topics to show")
        : empty("No topics yet", prose("`kraft topics create NAME` creates a topic."));
    const content = table(rows, {
      label: "Topics",
      columns: columns(rows, page),
      key: (row) => row.name,
      sort: "name",
      empty: none,
    });
    const footnote = rows.some((row) => row.records) && h("p.footnote", {}, BY_OFFSETS);
    return [gapNotice(page.gaps), h("div.panel", {}, toolbar, content), footnote];
  });
}

/** @param {Api.TopicSummary} topic */
export function topicBadges({ internal, offline, under_replicated }) {
  return [
    internal && badge("internal"),
    offline > 0 && badge(`${count(offline)} offline`, "bad"),
    under_replicated > 0 && badge(`${count(under_replicated)} under-replicated`, "warn"),
  ];
}

/** @type {(rows: Api.TopicSummary[], page: Api.TopicsPage) => Column<Api.TopicSummary>[]} */
function columns(rows, { trends, mirrored }) {
  /** @type {Column<Api.TopicSummary>} */
  const inBucket = numbers("In the bucket", (row) => row.bucket_size, { format: size, minor: true });
  return [
    {
      title: "Name",
      class: "name",
      value: (row) => row.name,
      cell: (row) =>
        h(
          "span.inline",
          {},
          h("a", { href: topicHref(row.name) }, row.name),
          topicBadges(row),
          Object.hasOwn(mirrored, row.name) && badge(`mirror ${mirrored[row.name]}`),
        ),
    },
    numbers("Partitions", (row) => row.partitions, { minor: true }),
    numbers("Replicas", (row) => row.replication_factor, { minor: true }),
    { title: "Cleanup", minor: true, value: (row) => row.cleanup_policy },
    numbers("Records", (row) => row.records, { minor: true }),
    numbers("Size", (row) => row.size, {
      text: (row) => topicSize(row.size, row.size_is_local),
      barAmong: rows,
    }),
    ...(rows.some((row) => row.bucket_size !== null) ? [inBucket] : []),
    numbers("Rate", (row) => row.rate, { format: rate }),
    {
      title: "Trend",
      class: "trend",
      minor: true,
      cell: (row) => Object.hasOwn(trends, row.name) && sparkline(trends[row.name]),
    },
    { title: "Messages", minor: true, cell: (row) => searchLink(row.name) },
  ];
}

/** @param {string} topic */
function searchLink(topic) {
  return h("a", { href: topicHref(topic, "messages"), "aria-label": `Search ${topic}` }, "Search");
}
