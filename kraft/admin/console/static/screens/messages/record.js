/** The open record, whole: key, value and headers. */

/** @import { Content } from "../../core/dom.js" */
import { apiUrl } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, size, timestamp, zoneAt, zoneName } from "../../core/format.js";
import { topicHref } from "../../core/links.js";
import { keep } from "../../core/render.js";
import { resource } from "../../core/resource.js";
import { go, linkWith, param, queryString } from "../../core/route.js";
import { button, iconButton } from "../../parts/controls.js";
import { badge, facts, notice } from "../../parts/page.js";
import { loaded } from "../../parts/states.js";
import { toast } from "../../parts/toast.js";
import { formats } from "./query.js";
import { openReplay } from "./replay.js";
import { headerText, valueText } from "./values.js";

const SHOWN_CHARACTERS = 100_000;

/** @type {(topic: string, id: string) => Content} */
export function recordPanel(topic, id) {
  const [partition, offset = ""] = id.split("-");
  const url = apiUrl("topics", topic, "records", partition, offset) + queryString(formats());
  return h(
    "section.panel.record",
    { "aria-label": "Record", tabindex: -1, mounted: reveal },
    h(
      "div.panel-head",
      {},
      h("h2", {}, `Partition ${partition}, offset ${offset}`),
      iconButton("close", "Close the record", close, { "aria-keyshortcuts": "Escape" }),
    ),
    // Only a record's mark can change, so a large value is formatted once.
    loaded(resource(url), (record) =>
      keep(`view of ${url} ${zoneName()} ${param("uncommitted")} ${record.replayed}`, () =>
        recordView(record),
      ),
    ),
  );
}

/**
 * Focuses the panel. A panel beside the list must not scroll the list.
 * @param {HTMLElement} section
 */
function reveal(section) {
  if (getComputedStyle(section).position !== "sticky") scrollTo(0, 0);
  section.focus({ preventScroll: true });
}

function close() {
  const row = document.querySelector("tr[aria-current] a");
  go(linkWith({ record: null }));
  queueMicrotask(() => row instanceof HTMLElement && row.focus()); // A phone shows the list only after the rendering.
}

/** @param {Api.OpenRecord} record */
function recordView(record) {
  const { topic, partition, offset, key, key_sha256, value, headers, error, timestamp: time } = record;
  const alone = {
    ...formats(),
    partition: [partition],
    start: `${offset}`,
    until: `${BigInt(offset) + 1n}`,
    uncommitted: true,
  };
  const download = apiUrl("topics", topic, "records") + queryString({ ...alone, format: "jsonl" });
  const sameKey = topicHref(topic, "messages", {
    key_sha256,
    ...formats(),
    uncommitted: param("uncommitted"),
  });
  return h(
    "div.stack.padded",
    {},
    h(
      "div.inline",
      {},
      button("Replay", () => openReplay(topic, alone, [record]), { class: "small" }),
      key_sha256 && h("a.button.small", { href: sameKey }, "Same key"),
      h("a.button.small", { href: download, download: true }, "Download"),
      record.replayed && badge("replayed", "good"),
      h("small.tally", {}, `${timestamp(time)} ${zoneAt(time)}`),
    ),
    error &&
      h(
        "div",
        {},
        h("h3", {}, "Error"),
        h("div.value-block.mono", {}, valueText({ format: "text", text: error })),
      ),
    part("Key", key),
    part("Value", value),
    headers.length > 0 &&
      h(
        "div",
        {},
        h("h3", {}, "Headers"),
        h("div.value-block.mono", {}, facts(headers.map(({ name, value }) => [name, headerText(value)]))),
      ),
  );
}

/** @type {(title: string, value: Api.DecodedValue) => Content} */
function part(title, value) {
  const { format, text, problem, schema_id } = value;
  const about = [format, schema_id !== null && `schema ${schema_id}`, size(value.size)]
    .filter(Boolean)
    .join(" · ");
  const hidden = [...text.slice(SHOWN_CHARACTERS)].length;
  // Browsers offer the clipboard only on localhost and over HTTPS.
  const copy = () =>
    navigator.clipboard.writeText(text).then(
      () => toast(`${title} copied.`),
      () => toast("The browser has refused to copy."),
    );
  return h(
    "div",
    {},
    h(
      "div.inline",
      {},
      h("h3", {}, title),
      h("small", {}, about),
      h(
        "div.actions",
        {},
        text &&
          isSecureContext &&
          button("Copy", copy, { class: "small bare", "aria-label": `Copy ${title}` }),
      ),
    ),
    problem && notice("warn", problem),
    hidden > 0 &&
      notice("plain", `The last ${count(hidden)} characters are not shown. Download has them all.`),
    h("pre.value-block", {}, valueText({ ...value, text: text.slice(0, SHOWN_CHARACTERS) })),
  );
}
