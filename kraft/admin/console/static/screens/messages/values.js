/** Shows a decoded key or value as text: highlighted, with hidden characters and failures marked. */

/** @import { Content } from "../../core/dom.js" */
import { h } from "../../core/dom.js";
import { HIDDEN } from "../../core/hidden_characters.js";
import { jsonTokens, unescaped } from "../../core/json_text.js";
import { badge, muted } from "../../parts/page.js";

/** Formats that the server decodes to JSON. */
const STRUCTURED = new Set(["json", "msgpack", "avro", "protobuf", "json-schema", "consumer-offsets"]);
const MEMBER_NAME = /([{,] ?"[^"]*":)/;
/** Longer text gets no colours, because each token is an element. */
const MAX_HIGHLIGHTED = 20_000;

/**
 * A value in one line of a table, in which the text `sought` is marked.
 * @type {(value: Api.DecodedValue, sought?: string) => Content}
 */
export function valueLine({ format, text, problem, truncated }, sought = "") {
  const mark = problem ? badge("broken", "warn") : format === "binary" && badge("binary");
  const show = STRUCTURED.has(format) ? withDimmedNames : marked;
  // The line keeps its spaces. Only the indentation of JSON is left out.
  const line = STRUCTURED.has(format) ? unescaped(text).replace(/\n\s*/g, " ") : text.replaceAll("\n", "↵");
  const parts = (sought ? line.split(sought) : [line]).map((part, index) => [
    index > 0 && h("mark", {}, sought),
    show(part),
  ]);
  const number = !truncated && asLong(format, text); // first, since a narrow column cuts the line's end
  return h(
    "div.value-line",
    {},
    mark,
    number && [number, " "],
    text ? parts : absence(format),
    truncated && "…",
  );
}

/**
 * Plain text in one line of a table.
 * @param {string} text
 */
export function textLine(text) {
  return h("div.value-line", { title: text }, marked(text.replaceAll("\n", "↵")));
}

/** @type {(value: { format: string, text: string }) => Content} */
export function valueText({ format, text }) {
  if (!text) return absence(format);
  const plain = text.length > MAX_HIGHLIGHTED;
  if (!STRUCTURED.has(format)) return plain ? text : [marked(text), asLong(format, text)];
  const tokens = jsonTokens(unescaped(text));
  if (plain) return tokens.map((token) => token.text).join("");
  return tokens.map((token) => h("span", { class: `json-${token.kind}` }, marked(token.text)));
}

/**
 * A header's value. No title names its format, so hex digits need a mark.
 * @type {(value: Api.DecodedValue) => Content}
 */
export function headerText(value) {
  return [value.format === "binary" && [badge("binary"), " "], valueText(value)];
}

/**
 * Dims the names in JSON, which repeat in each row, so that the values stand out.
 * @param {string} json
 */
function withDimmedNames(json) {
  return json.split(MEMBER_NAME).map((part, index) => (index % 2 ? muted(marked(part)) : marked(part)));
}

/**
 * The number that 8 binary bytes would be, as the SDK's `int` and Java's Long are stored.
 * A double or an id has 8 bytes too, so the number stands only beside the bytes.
 * @type {(format: string, hex: string) => Content}
 */
function asLong(format, hex) {
  const isLong = format === "binary" && hex.length === 16;
  return isLong && muted(` as int: ${BigInt.asIntN(64, BigInt(`0x${hex}`))}`);
}

/** @param {string} format */
function absence(format) {
  return muted(h("i", {}, format === "null" ? "null" : "empty"));
}

/** @param {string} text */
function marked(text) {
  return text.split(HIDDEN).map((part, index) => (index % 2 ? h("span.escape", {}, part) : part));
}
