/** The screens, in the order of the navigation. */

import { session } from "../core/sources.js";
import { accessScreen } from "../screens/access/screen.js";
import { autopilotScreen } from "../screens/autopilot/screen.js";
import { backupsScreen } from "../screens/backups/screen.js";
import { clusterScreen } from "../screens/cluster/screen.js";
import { configurationScreen } from "../screens/configuration/screen.js";
import { groupsScreen } from "../screens/groups/screen.js";
import { mirrorsScreen } from "../screens/mirrors/screen.js";
import { queuesScreen } from "../screens/queues/screen.js";
import { schemasScreen } from "../screens/schemas/screen.js";
import { topicsScreen } from "../screens/topics/screen.js";

export const SCREENS = /** @type {const} */ ([
  { name: "cluster", title: "Cluster", view: clusterScreen },
  { name: "topics", title: "Topics", view: topicsScreen },
  { name: "groups", title: "Groups", view: groupsScreen },
  { name: "configuration", title: "Configuration", view: configurationScreen },
  { name: "access", title: "Access", view: accessScreen },
  { name: "autopilot", title: "Autopilot", view: autopilotScreen },
  { name: "schemas", title: "Schemas", view: schemasScreen },
  { name: "queues", title: "Queues", view: queuesScreen },
  { name: "mirrors", title: "Mirrors", view: mirrorsScreen },
  { name: "backups", title: "Backups", view: backupsScreen },
]);

/** The screens of the navigation. Schemas needs a registry. */
export function offeredScreens() {
  return SCREENS.filter(({ name }) => name !== "schemas" || session().data?.has_registry);
}
