/** Calls the console's JSON API. The types in `Api` are generated from its OpenAPI description. */

import { demandLogin } from "./login_state.js";

/** A failed call or a refused input, with the step that the user can take. */
export class Problem extends Error {
  /** @type {{ text: string, href: string }[]} */
  links = [];

  /** @param {string} reason */
  constructor(reason, nextStep = "", status = 0) {
    super(reason);
    this.nextStep = nextStep;
    this.status = status;
  }
}

/**
 * Returns a caught `Problem`. Any other error is a bug, and is thrown again.
 * @param {unknown} error
 */
export function asProblem(error) {
  if (error instanceof Problem) return error;
  throw error;
}

/**
 * Returns the relative URL of a route.
 *
 * A name that clients choose is given with its parameter, as in `{ group }`. Such a name goes into the query,
 * because a browser removes the parts "." and ".." from a path.
 * @param {(string | number | Record<string, string>)[]} parts
 */
export function apiUrl(...parts) {
  const path = parts.map((part) => (typeof part === "object" ? "-" : encodeURIComponent(part)));
  const names = parts.flatMap((part) => (typeof part === "object" ? Object.entries(part) : []));
  return `api/${path.join("/")}${names.length ? `?${new URLSearchParams(names)}` : ""}`;
}

/** @type {(url: string, signal?: AbortSignal) => Promise<string>} */
export async function getText(url, signal) {
  return (await request(url, { signal })).text().catch(disconnected);
}

/** @type {<Data>(url: string, body: object, signal?: AbortSignal) => Promise<Data>} */
export async function post(url, body, signal) {
  const headers = { "Content-Type": "application/json" };
  const response = await request(url, { method: "POST", headers, body: JSON.stringify(body), signal });
  return response.json().catch(disconnected);
}

/**
 * Yields the JSON lines of a response, as many at once as have arrived.
 * @template Line
 * @param {string} url
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<Line[]>}
 */
export async function* getLines(url, signal) {
  const reader = (await request(url, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  let unfinished = "";
  while (reader) {
    const { value, done } = await reader.read().catch(disconnected);
    if (done) return;
    const lines = (unfinished + value).split("\n");
    unfinished = lines.pop() ?? "";
    yield lines.filter(Boolean).map((line) => JSON.parse(line));
  }
}

/** @type {(url: string, options: RequestInit) => Promise<Response>} */
async function request(url, options) {
  const response = await fetch(url, options).catch(disconnected);
  if (response.ok) return response;
  if (response.status === 401) demandLogin();
  const { error } = await response.json().catch(() => ({}));
  const reason = error?.reason ?? `The console's server answered with HTTP status ${response.status}`;
  // A proxy's failure counts as no response, because the console may still work on the request.
  throw new Problem(reason, error?.next_step, error || response.status < 500 ? response.status : 0);
}

/** @type {Api.ConsoleSession | null} */
let lastSession = null;

/**
 * Remembers which node serves this page, for the time when that node no longer answers.
 * @param {Api.ConsoleSession} session
 */
export function rememberServer(session) {
  lastSession = session;
}

/** @returns {never} */
function disconnected() {
  const node = lastSession?.node_id ?? null;
  if (!lastSession || node === null) {
    throw new Problem(
      "The console's server does not answer",
      "Check that the node or `kraft console` is running",
    );
  }
  const consoles = lastSession.other_consoles;
  const problem = new Problem(
    `Node ${node}, which serves this console, does not answer`,
    consoles.length ? "Start it again, or open the console of another node:" : "Check that it is running.",
  );
  problem.links = consoles.map(({ node_id, address }) => ({
    text: `Node ${node_id}`,
    href: `${location.protocol}//${address}/${location.hash}`,
  }));
  throw problem;
}
