/** The list of found records, with the progress of the search or the state of the tail. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { apiUrl, asProblem, getText } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, plural, timestamp, zoneName } from "../../core/format.js";
import { topicHref } from "../../core/links.js";
import { keep, redraw } from "../../core/render.js";
import { reloadCount } from "../../core/resource.js";
import { go, linkWith, param, queryString } from "../../core/route.js";
import { bar } from "../../parts/chart.js";
import { button } from "../../parts/controls.js";
import { icon } from "../../parts/icons.js";
import { badge, empty, muted, notice, prose } from "../../parts/page.js";
import { loading, problemNotice, sentence } from "../../parts/states.js";
import { table } from "../../parts/table.js";
import { toast } from "../../parts/toast.js";
import { headerChoice, headerColumns } from "./header_column.js";
import { hasConditions, isNewestFirst, recordId, selection } from "./query.js";
import { openReplay } from "./replay.js";
import { LISTED_CHARACTERS, PAGE_RECORDS, Search } from "./search.js";
import { isReading, Tail } from "./tail.js";
import { valueLine } from "./values.js";

const SHOWN_NOTES = 5;

/** @param {string} topic */
export function searchResults(topic) {
  const page = {
    newest_first: isNewestFirst(),
    cursor: param("cursor"),
    limit: PAGE_RECORDS,
    max_text: LISTED_CHARACTERS,
  };
  const url = apiUrl("topics", topic, "search") + queryString({ ...selection(), ...page });
  const search = keep(`${url} ${reloadCount()}`, (signal) => {
    const started = new Search(url, redraw);
    signal.addEventListener("abort", () => started.stop());
    return started;
  });
  const { records, progress, problem, running } = search;
  const stop = [
    progress && bar(progress.done, progress.total),
    button("Stop", () => search.stop(), { class: "small" }),
  ];
  return [
    h(
      "div.toolbar",
      {},
      h("span.muted", { role: "status", "aria-busy": String(running) }, summary(search)),
      headerChoice(records),
      running ? stop : records.length > 0 && matchActions(topic, records),
    ),
    problem && problemNotice(problem),
    searchNotes(progress?.notes ?? []),
    recordTable(records, running ? loading("Searching…") : progress?.type === "end" && nothingFound(topic)),
    pager(search),
  ];
}

/** @param {string} topic */
export function tailResults(topic) {
  const tail = keep(`tail ${topic}${queryString(selection())}`, (signal) => new Tail(topic, signal));
  const { problem, progress } = tail.search;
  const offline = progress?.offline ?? [];
  const state = tailState(tail.paused, Boolean(problem), offline);
  const pause = button(
    tail.paused ? [icon("play"), "Resume"] : [icon("pause"), "Pause"],
    () => tail.togglePause(),
    { class: "small" },
  );
  const note = isReading() ? "The rows stand still while you read." : `The newest ${PAGE_RECORDS} records.`;
  return [
    h(
      "div.toolbar",
      {},
      h("span", { role: "status" }, state),
      muted(note),
      headerChoice(tail.records),
      h("div.actions", {}, pause),
    ),
    problem && problemNotice(problem),
    !problem &&
      offline.length > 0 &&
      notice("warn", `No leader serves the partitions ${offline.join(", ")}.`),
    searchNotes(progress?.notes ?? []),
    recordTable(tail.records, !problem && empty("Waiting for records", waitingHint())),
  ];
}

/** @type {(paused: boolean, failed: boolean, offline: number[]) => Content} */
function tailState(paused, failed, offline) {
  if (paused) return badge("paused");
  if (failed) return badge("interrupted", "warn");
  return offline.length ? badge("partly live", "warn") : badge("live", "good");
}

function waitingHint() {
  return hasConditions()
    ? "No record of the last minute matches. Switch Live off to search the older records."
    : "New records appear here as they are written.";
}

/**
 * The server's hints about conditions that apply to no record, and about unread records.
 * @param {string[]} notes
 */
function searchNotes(notes) {
  const lines = notes.slice(0, SHOWN_NOTES).map((note) => h("p", {}, prose(sentence(note))));
  const more = notes.length > SHOWN_NOTES && h("p", {}, `And ${notes.length - SHOWN_NOTES} more.`);
  return notes.length > 0 && notice("warn", lines, more);
}

/** @type {(records: Api.FoundRecord[]) => Column<Api.FoundRecord>[]} */
function columns(records) {
  return [
    {
      title: `Time (${zoneName()})`,
      class: "time",
      cell: (row) => [
        h("a", { href: linkWith({ record: recordId(row) }) }, timestamp(row.timestamp)),
        row.replayed && [" ", badge("replayed", "good")],
      ],
    },
    { title: "Partition", numeric: true, minor: true, cell: (row) => row.partition },
    { title: "Offset", numeric: true, minor: true, cell: (row) => row.offset },
    { title: "Key", class: "record-key", cell: (row) => valueLine(row.key) },
    ...headerColumns(records),
    { title: "Value", class: "record-value", cell: (row) => valueLine(row.value, param("value")) },
  ];
}

/** @type {(records: Api.FoundRecord[], none: Content) => Content} */
function recordTable(records, none) {
  return table(records, {
    label: "Records",
    columns: columns(records),
    key: recordId,
    empty: none,
    rowProps: (row) => ({
      "aria-current": recordId(row) === param("record") && "true",
      onclick(event) {
        if (!event.target.closest("a") && getSelection()?.isCollapsed)
          go(linkWith({ record: recordId(row) }));
      },
    }),
  });
}

/** @param {Search} search */
function summary({ records, progress, running }) {
  const found = `${plural(records.length, "record")}, ${isNewestFirst() ? "newest" : "oldest"} first`;
  if (!progress) return running ? "Starting…" : "No records";
  const stopped = !running && progress.type !== "end" ? ", then stopped" : "";
  return hasConditions()
    ? `${found} · searched ${count(progress.done)} of ${count(progress.total)}${stopped}`
    : found;
}

/** @type {(topic: string, records: Api.FoundRecord[]) => Content} */
function matchActions(topic, records) {
  const downloads = Object.entries({ csv: "CSV", jsonl: "JSON lines" }).map(([format, label]) => {
    const href = apiUrl("topics", topic, "records") + queryString({ ...selection(), format });
    return h(
      "a.button.small",
      {
        href,
        download: true,
        title: "Download all matches",
        onclick: (event) => download(event, topic, href),
      },
      icon("download"),
      label,
    );
  });
  return h(
    "div.actions",
    {},
    downloads,
    button([icon("replay"), "Replay matches"], () => openReplay(topic, selection(), records), {
      class: "small",
    }),
  );
}

/**
 * A browser cancels a failed download in silence, so the page first asks whether the partitions can be read.
 * @type {(event: Event, topic: string, href: string) => Promise<void>}
 */
async function download(event, topic, href) {
  event.preventDefault();
  try {
    const probe = { partition: selection().partition, start: "end", stable_only: true };
    await getText(apiUrl("topics", topic, "records") + queryString(probe));
  } catch (error) {
    toast(`Nothing was downloaded: ${asProblem(error).message}.`);
    return;
  }
  Object.assign(document.createElement("a"), { href, download: "" }).click();
}

/** @param {string} topic */
function nothingFound(topic) {
  if (param("cursor")) return empty("No further records");
  if (!queryString(selection())) return empty("The topic is empty", "Live shows records as they arrive.");
  const hint = param("key") && "A key must match as a whole, and * matches any text. ";
  return empty("No record matches", hint, h("a", { href: topicHref(topic, "messages") }, "Clear the search"));
}

/** @param {Search} search */
function pager({ progress, running }) {
  const cursor = !running && progress?.cursor;
  if (!cursor && !param("cursor")) return null;
  const onward = isNewestFirst() ? "Older records" : "Newer records";
  return h(
    "div.pager",
    {},
    param("cursor") && h("a.button", { href: linkWith({ cursor: null, record: null }) }, "First page"),
    cursor && h("a.button", { href: linkWith({ cursor, record: null }) }, onward),
  );
}
