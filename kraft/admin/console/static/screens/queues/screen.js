/** The queues screen: the list of all queues, or one queue. */

/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { plural, visibleName } from "../../core/format.js";
import { queueHref } from "../../core/links.js";
import { hasParam, link, param } from "../../core/route.js";
import { queueList } from "../../core/sources.js";
import { sparkline } from "../../parts/chart.js";
import { filtered } from "../../parts/filters.js";
import { listPanel } from "../../parts/listing.js";
import { empty, heading, prose } from "../../parts/page.js";
import { gapNotice, loaded, sampleAge } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { queueDetail } from "./detail.js";
import { deadLettersText, depthText, noteBadges, oldestText, sumText } from "./figures.js";

export function queuesScreen() {
  if (hasParam("queue")) return queueDetail(param("queue"));
  const source = queueList();
  return [heading("Queues", { actions: sampleAge(source) }), loaded(source, queueTable)];
}

/** @param {Api.QueuesPage} page */
function queueTable({ queues, gaps }) {
  const rows = filtered(queues, (queue) => [queue.name, queue.note, ...queue.topics].join(" "));
  const advice = "A queue is a share group. It appears when a worker joins, or by `kraft queues create`.";
  const none = queues.length
    ? empty("No queue matches", h("a", { href: link("queues") }, "Clear the filter"))
    : empty(gaps.length ? "No queues to show" : "No queues yet", prose(advice));
  const content = table(rows, {
    label: "Queues",
    columns: columns(rows),
    key: (row) => row.name,
    sort: "queue",
    empty: none,
  });
  return [gapNotice(gaps), listPanel("Filter by queue or topic", plural(rows.length, "queue"), content)];
}

/** @type {(rows: Api.QueueLine[]) => Column<Api.QueueLine>[]} */
function columns(rows) {
  return [
    {
      title: "Queue",
      class: "name",
      value: (row) => row.name,
      cell: (row) =>
        h("span.inline", {}, h("a", { href: queueHref(row.name) }, visibleName(row.name)), noteBadges(row)),
    },
    numbers("Workers", (row) => row.workers, { minor: true }),
    numbers("Depth", (row) => row.depth, { text: depthText, barAmong: rows }),
    numbers("Oldest", (row) => row.oldest_ms, { text: oldestText }),
    numbers("In flight", (row) => row.in_flight, { text: (row) => sumText(row, row.in_flight), minor: true }),
    numbers("Redeliveries", (row) => row.redeliveries, {
      text: (row) => sumText(row, row.redeliveries),
      minor: true,
    }),
    numbers("Dead letters", (row) => row.dead_letters?.count, { text: deadLettersText }),
    { title: "Trend", class: "trend", minor: true, cell: (row) => sparkline(row.trend) },
  ];
}
