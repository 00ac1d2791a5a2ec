/** A column with one header of each record. By default, dead letters have their errors there. */

/** @import { Column } from "../../parts/table.js" */
import { visibleName } from "../../core/format.js";
import { amend, param } from "../../core/route.js";
import { select } from "../../parts/controls.js";
import { textLine, valueLine } from "./values.js";

const MAX_CHOICES = 100;
/** The parameter `column` is NONE, ERRORS, or a header's name after NAMED. A header may have any name. */
const [NONE, ERRORS, NAMED] = ["none", "error", "header:"];

/** @param {Api.FoundRecord[]} records */
export function headerChoice(records) {
  const chosen = chosenHeader();
  const names = [...new Set([...(chosen === null ? [] : [chosen]), ...headerNames(records)])];
  if (!names.length) return null;
  /** @type {[string, string][]} */
  const options = names
    .slice(0, MAX_CHOICES)
    .sort()
    .map((name) => [NAMED + name, `Column: ${visibleName(name)}`]);
  if (hasErrors(records)) options.unshift([ERRORS, "Column: Error"]);
  return select("column", [[NONE, "No header column"], ...options], {
    class: "small",
    "aria-label": "Header column",
    value: chosen !== null ? NAMED + chosen : showsErrors(records) ? ERRORS : NONE,
    onchange: (event) => amend({ column: event.target.value }),
  });
}

/** @type {(records: Api.FoundRecord[]) => Column<Api.FoundRecord>[]} */
export function headerColumns(records) {
  if (showsErrors(records))
    return [{ title: "Error", class: "record-header", cell: ({ error }) => error && textLine(error) }];
  const name = chosenHeader();
  if (name === null) return [];
  /** @param {Api.FoundRecord} record */
  const cell = ({ headers }) => {
    const header = headers.findLast((each) => each.name === name);
    return header && valueLine(header.value);
  };
  return [{ title: visibleName(name), class: "record-header", cell }];
}

function chosenHeader() {
  const choice = param("column");
  return choice.startsWith(NAMED) ? choice.slice(NAMED.length) : null;
}

/** @param {Api.FoundRecord[]} records */
function hasErrors(records) {
  return records.some((record) => record.error);
}

/** @param {Api.FoundRecord[]} records */
function showsErrors(records) {
  return ["", ERRORS].includes(param("column")) && hasErrors(records);
}

/** @param {Api.FoundRecord[]} records */
function headerNames(records) {
  return records.flatMap((record) => record.headers.map((header) => header.name));
}
