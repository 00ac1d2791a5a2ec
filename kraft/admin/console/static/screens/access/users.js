/** The SCRAM users, and the dialogs that change them. */

/** @import { Values } from "../../parts/change.js" */
import { apiUrl, Problem, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, plural, visibleName } from "../../core/format.js";
import { link } from "../../core/route.js";
import { session, userList } from "../../core/sources.js";
import { confirmation, openChange } from "../../parts/change.js";
import { field, input, select } from "../../parts/controls.js";
import { filtered } from "../../parts/filters.js";
import { actionColumn, addButton, listPanel } from "../../parts/listing.js";
import { logOut } from "../../parts/logout.js";
import { badge, empty, notice } from "../../parts/page.js";
import { loaded } from "../../parts/states.js";
import { table } from "../../parts/table.js";

/** @typedef {{ name: string, credentials: Api.UserCredential[] }} User */

const OUTSIDE = "Users of PLAIN, OAuth and certificates are kept outside the cluster.";
const NEW_PASSWORD = { type: "password", required: true, autocomplete: "new-password" };

/** @returns {import("../../parts/filters.js").Tab} */
export function usersTab() {
  const source = userList();
  return { actions: addButton(source, "Add user", openCreation), content: loaded(source, userTable) };
}

/** @param {Api.UserCredentials} page */
function userTable({ credentials }) {
  /** @type {Map<string, User>} */
  const users = new Map(credentials.map(({ user }) => [user, { name: user, credentials: [] }]));
  for (const each of credentials) users.get(each.user)?.credentials.push(each);
  const rows = filtered([...users.values()], (user) => user.name);
  const content = table(rows, {
    label: "Users",
    key: (user) => user.name,
    sort: "user",
    empty: users.size
      ? empty("No user matches", h("a", { href: link("access") }, "Clear the filter"))
      : empty("No SCRAM users", OUTSIDE),
    columns: [
      {
        title: "User",
        class: "name",
        value: (user) => user.name,
        cell: ({ name }) => h("span.inline", {}, visibleName(name), isSelf(name) && badge("you")),
      },
      { title: "Mechanisms", minor: true, cell: (user) => mechanisms(user.credentials) },
      {
        title: "Permissions",
        cell: ({ name }) =>
          h("a", { href: link("access", { tab: "acls", principal: `User:${name}` }) }, "ACLs"),
      },
      ...actionColumn((/** @type {User} */ user) => user.name, {
        "Change password": (user) => openPasswordChange(user.name),
        Delete: (user) => openDeletion(user.name),
      }),
    ],
  });
  return [
    listPanel("Filter users", plural(rows.length, "user"), content),
    users.size > 0 && h("small", {}, OUTSIDE),
  ];
}

/** @param {Api.UserCredential[]} credentials */
function mechanisms(credentials) {
  return credentials.map((each) => `${each.mechanism} (${count(each.iterations)} iterations)`).join(", ");
}

/** @param {string} name */
function isSelf(name) {
  return session().data?.principal === `User:${name}`;
}

function passwordFields() {
  return h(
    "div.fields.roomy",
    {},
    field("Password", input("password", NEW_PASSWORD)),
    field("Password again", input("again", NEW_PASSWORD)),
  );
}

/** @param {Values} values */
function passwordOf({ password, again, confirm }) {
  if (password !== again) throw new Problem("The two passwords differ", "Type both again.");
  return { password, confirm };
}

function openCreation() {
  /** @type {[string, string][]} */
  const choices = [
    ["SCRAM-SHA-512", "SCRAM-SHA-512"],
    ["SCRAM-SHA-256", "SCRAM-SHA-256"],
    ["SCRAM-SHA-256 SCRAM-SHA-512", "Both"],
  ];
  openChange({
    title: "Add user",
    verb: "Add",
    fields: () => [
      h(
        "div.fields.roomy",
        {},
        field("Name", input("user", { required: true })),
        field("Mechanism", select("mechanisms", choices)),
      ),
      passwordFields(),
      confirmation(),
    ],
    async send(values) {
      const user = values.user.trim();
      const mechanisms = values.mechanisms.split(" ");
      /** @type {Api.PasswordPlan} */
      const added = await post(apiUrl("users"), { user, mechanisms, ...passwordOf(values) });
      const inherited = added.inherited_acls
        ? ` ${plural(added.inherited_acls, "ACL")} already named this user.`
        : "";
      return { message: `Added ${user}.${inherited}` };
    },
  });
}

/** @param {string} user */
function openPasswordChange(user) {
  const isOwn = isSelf(user) && session().data?.can_log_out;
  const consequence = isOwn
    ? "This is your own user. You will log in again."
    : "New connections need the new password.";
  openChange({
    title: `Change the password of ${user}`,
    verb: "Change password",
    fields: () => [passwordFields(), notice("plain", consequence), confirmation()],
    async send(values) {
      await post(apiUrl("users", { user }, "password"), passwordOf(values));
      if (isOwn) await logOut("Log in with your new password.");
      return { message: `Changed the password of ${user}.` };
    },
  });
}

/** @param {string} user */
function openDeletion(user) {
  openChange({
    title: `Delete ${user}`,
    verb: "Delete user",
    destructive: true,
    async preview() {
      /** @type {{ id: string, plan: Api.UserCredentials }} */
      const { id, plan } = await post(apiUrl("users", { user }, "delete"), {});
      const names = plan.credentials.map((each) => each.mechanism).join(" and ");
      const view = () => [
        h("p", {}, `${user} can no longer log in with ${names}. The user's ACLs and quotas stay.`),
        isSelf(user) && notice("warn", "This is your own user. You will not be able to log in again."),
      ];
      return { id, view, outcome: () => ({ message: `Deleted ${user}.` }) };
    },
  });
}
