/** The whole page: top bar, current screen, dialog and toast. */

import { rememberServer } from "../core/api.js";
import { h } from "../core/dom.js";
import { visibleName } from "../core/format.js";
import { loginDemand, sessionSeen } from "../core/login_state.js";
import { link, pageIdentity, screenName, subject } from "../core/route.js";
import { session } from "../core/sources.js";
import { dialogView } from "../parts/dialog.js";
import { empty, heading } from "../parts/page.js";
import { toastView } from "../parts/toast.js";
import { loginPage } from "./login.js";
import { SCREENS } from "./screens.js";
import { focusHeading, topBar } from "./top_bar.js";

let firstPage = true;

export function frame() {
  const demand = loginDemand();
  if (demand) {
    document.title = "Log in · kraft";
    return [loginPage(demand.note), toastView()];
  }
  const current = session().data;
  if (current) {
    sessionSeen();
    rememberServer(current);
  }
  const screen = SCREENS.find(({ name }) => name === screenName());
  const about = subject();
  const cluster = session().data?.address ?? session().data?.name;
  const title = [about !== null && visibleName(about), screen?.title, cluster, "kraft"]
    .filter(Boolean)
    .join(" · ");
  if (document.title !== title) document.title = title;
  return [
    topBar(),
    h("main", { key: pageIdentity(), mounted: announcePage }, screen ? screen.view() : unknownScreen()),
    dialogView(),
    toastView(),
  ];
}

/** Makes a screen reader read the heading of a new page. */
function announcePage() {
  if (!firstPage) focusHeading();
  firstPage = false;
}

function unknownScreen() {
  return [
    heading("Not found"),
    empty("This link leads to no screen", h("a", { href: link("cluster") }, "Show the cluster")),
  ];
}
