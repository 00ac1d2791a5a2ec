/** Shows data that is loading, unavailable, out of date or incomplete. */

/** @import { Problem } from "../core/api.js" */
/** @import { Content } from "../core/dom.js" */
/** @import { Resource } from "../core/resource.js" */
import { h } from "../core/dom.js";
import { moment } from "../core/format.js";
import { subject } from "../core/route.js";
import { button, iconButton } from "./controls.js";
import { notice, prose } from "./page.js";

const SHOWN_GAPS = 3;

/** @type {<Data>(source: Resource<Data>, view: (data: Data) => Content) => Content} */
export function loaded(source, view) {
  const { data, problem } = source;
  // A missing permission or feature is a fact about the user or the cluster, and no failure.
  if (problem && data === null && [403, 501].includes(problem.status)) return limitNotice(problem);
  const stale = data !== null && h("p", {}, "The data below may be out of date.");
  return [
    problem &&
      problemNotice(
        problem,
        stale,
        button("Try again", () => source.refresh()),
      ),
    data === null ? !problem && loading() : view(data),
  ];
}

/** @param {Problem} problem */
function limitNotice({ message, nextStep, status }) {
  const title = status === 403 ? "You may not see this." : "This cluster does not offer this.";
  return notice(
    "plain",
    h("strong", {}, title),
    h("p", {}, prose(sentence(message))),
    h("p", {}, prose(nextStep)),
  );
}

/**
 * Makes a sentence of the server's reason, without the error code of a denial. A name keeps its case.
 * @param {string} reason
 */
export function sentence(reason) {
  const clause = reason.replace(/ \(\w+_AUTHORIZATION_FAILED\)$/, "");
  const [first] = clause.split(/[ :,]/);
  const isName = /[._\d-]/.test(first) || first === subject();
  const text = isName ? clause : clause.charAt(0).toUpperCase() + clause.slice(1);
  return /[.?]$/.test(text) ? text : `${text}.`;
}

export function loading(text = "Loading…") {
  return h("p.loading", { role: "status" }, text);
}

/** @type {(problem: Problem, ...more: Content[]) => Content} */
export function problemNotice({ message, nextStep, links }, ...more) {
  const anchors = links.map(({ text, href }) => h("a", { href }, text));
  return notice(
    "bad",
    h("strong", {}, prose(message)),
    nextStep && h("p", {}, prose(nextStep)),
    anchors.length > 0 && h("p.inline", {}, anchors),
    more,
  );
}

/**
 * Names the details that the cluster did not provide.
 * @param {string[]} gaps
 */
export function gapNotice(gaps) {
  if (!gaps.length) return null;
  const isByAcls = gaps.every((gap) => gap.includes("you lack "));
  if (isByAcls) {
    const lines = gaps.map((gap) => h("p", {}, sentence(gap)));
    return notice("plain", h("strong", {}, "Your permissions hide some details."), lines);
  }
  return notice(
    "warn",
    h("strong", {}, "Some details are missing."),
    gaps.slice(0, SHOWN_GAPS).map((gap) => h("p", {}, prose(gap))),
    gaps.length > SHOWN_GAPS && h("p", {}, `And ${gaps.length - SHOWN_GAPS} more.`),
  );
}

/**
 * The time of a sample, and the button that takes a new sample.
 * @type {<Data extends { measured_ms: number | null }>(source: Resource<Data>) => Content}
 */
export function sampleAge(source) {
  const measured = source.data?.measured_ms;
  return [
    measured && h("small", {}, source.refreshing ? "Measuring…" : `Measured ${moment(measured)}`),
    iconButton("replay", "Measure again", () => source.refresh("?fresh=true")),
  ];
}
