/** The groups screen: the list of all groups, or one group. */

/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { plural } from "../../core/format.js";
import { hasParam, link, param } from "../../core/route.js";
import { groupList } from "../../core/sources.js";
import { sparkline } from "../../parts/chart.js";
import { filterBox, filtered, toggle } from "../../parts/filters.js";
import { groupLink, groupState, topicLink } from "../../parts/kafka.js";
import { isTroubled, lagColumns, outlookText, troubleBadges } from "../../parts/lag.js";
import { empty, firstOf, heading } from "../../parts/page.js";
import { gapNotice, loaded, sampleAge } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { groupDetail } from "./detail.js";

export function groupsScreen() {
  if (hasParam("group")) return groupDetail(param("group"));
  const source = groupList();
  return [heading("Groups", { actions: sampleAge(source) }), loaded(source, groupTable)];
}

/** @param {Api.GroupsPage} page */
function groupTable({ groups, gaps }) {
  const named = filtered(groups, (group) =>
    [group.group_id, group.state, group.note, ...group.topics].join(" "),
  );
  const rows = named
    .filter((group) => !param("lagging") || group.lag)
    .filter((group) => !param("troubled") || isTroubled(group));
  const toolbar = h(
    "div.toolbar",
    {},
    filterBox("Filter by group, topic or state"),
    toggle("lagging", "With lag only"),
    toggle("troubled", "Stuck or outside the log"),
    h("span.tally", { role: "status" }, plural(rows.length, "group")),
  );
  const none = groups.length
    ? empty("No group matches", h("a", { href: link("groups") }, "Clear the filters"))
    : gaps.length
      ? empty("No groups to show")
      : empty("No groups yet", "A group appears when a consumer joins or commits an offset.");
  const content = table(rows, {
    label: "Groups",
    columns: columns(rows),
    key: (row) => row.group_id,
    sort: "group",
    empty: none,
  });
  return [gapNotice(gaps), h("div.panel", {}, toolbar, content)];
}

/** @type {(rows: Api.GroupLine[]) => Column<Api.GroupLine>[]} */
function columns(rows) {
  return [
    { title: "Group", class: "name", value: (row) => row.group_id, cell: (row) => groupLink(row.group_id) },
    {
      title: "State",
      value: (row) => row.state,
      cell: (row) => h("span.inline", {}, groupState(row.state), troubleBadges(row)),
    },
    { title: "Type", minor: true, value: (row) => row.type },
    {
      title: "Topics",
      class: "name links-in-text",
      minor: true,
      cell: (row) => firstOf(row.topics, 3, topicLink),
    },
    numbers("Members", (row) => row.members, { minor: true }),
    ...lagColumns(rows),
    { title: "Outlook", minor: true, value: (row) => outlookText(row.rates) },
    { title: "Trend", class: "trend", minor: true, cell: (row) => sparkline(row.trend) },
  ];
}
