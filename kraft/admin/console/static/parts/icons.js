/** Line icons on a grid of 24 by 24. Screen readers skip icons. */

import { h } from "../core/dom.js";

const RING = "M12 3a9 9 0 1 0 0 18a9 9 0 0 0 0-18";
const PATHS = {
  cluster: "M9 3h6v6H9zM3 15h6v6H3zM15 15h6v6h-6zM12 9v3M6 15v-3h12v3",
  topics: "M4 6h16M4 12h16M4 18h9",
  messages: "M3 5h18v14H3zM3 7l9 6 9-6",
  groups: "M9 4a4 4 0 1 0 0 8a4 4 0 0 0 0-8M2 20c1-6 13-6 14 0M17 5c3 1 3 5 0 6M19 16c2 1 3 2 3 4",
  queues: "M3 6v12M8 6v12M13 6v12M17 12h5M19 9l3 3-3 3",
  backups: "M4 6c0-4 16-4 16 0s-16 4-16 0l2 13c1 3 11 3 12 0l2-13",
  mirrors: "M12 3v18M8 7v10H2zM16 7v10h6z",
  configuration: "M4 7h9M17 7h3M4 17h3M11 17h9M13 4h4v6h-4zM7 14h4v6H7z",
  access: "M8 11a4.5 4.5 0 1 0 0 9a4.5 4.5 0 0 0 0-9M11 12l9-9M16 7l3 3",
  autopilot: `${RING}M15.5 8.5l-2 5-5 2 2-5z`,
  schemas: "M9 4C4 4 9 12 4 12c5 0 0 8 5 8M15 4c5 0 0 8 5 8c-5 0 0 8-5 8",
  user: "M12 4a4 4 0 1 0 0 8a4 4 0 0 0 0-8M5 21c1-7 13-7 14 0",
  search: "M11 4a7 7 0 1 0 0 14a7 7 0 0 0 0-14M16 16l5 5",
  theme: `${RING}M12 3v18M12 8h8M12 12h9M12 16h8`,
  keyboard: "M2 6h20v12H2zM6 10h1M11 10h2M17 10h1M8 14h8",
  lock: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  close: "M6 6l12 12M18 6L6 18",
  add: "M12 5v14M5 12h14",
  play: "M7 4l13 8-13 8z",
  pause: "M8 5v14M16 5v14",
  replay: "M4 4v6h6M4 10a8 8 0 1 1 1 6",
  download: "M12 4v11M7 11l5 5 5-5M5 20h14",
  ascending: "M12 19V5M6 11l6-6 6 6",
  descending: "M12 5v14M6 13l6 6 6-6",
  good: `${RING}M8 12l3 3 5-6`,
  plain: `${RING}M12 11v5M12 8v.1`,
  warn: "M12 3l10 18H2zM12 10v4M12 17v.1",
  bad: `${RING}M9 9l6 6M15 9l-6 6`,
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return h("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: PATHS[name] }));
}
