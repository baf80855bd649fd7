// Groups and their members.

import { send } from "../api/http.js";
import { createButton } from "../ui/buttons.js";
import { ask, confirmAction } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { parseList } from "../ui/format.js";
import { field, input } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { difference } from "./changes.js";

/** @import { Group } from "../api/documents.js" */

/** @param {import("../router.js").Context} context */
export function groupsPage({ isAdmin, signal }) {
  const advice = isAdmin
    ? "Create a group, then give it a grant or a bucket."
    : "An administrator can add you to a group.";
  const { element, thenReload } = table({
    route: "groups",
    signal,
    empty: emptyState("group", "No groups", advice),
    cells: (/** @type {Group} */ { name, members }) => ({
      Name: h("strong", {}, name),
      Members: members.length ? h("div", "row wrap tight", ...members.map((member) => badge(member))) : "None",
    }),
    actions: isAdmin ? actions : undefined,
  });
  const add = isAdmin && createButton("New group", thenReload(create));
  return [heading("Groups", "Give rights to several users at once.", add), element];
}

/** @param {Group} group @returns {import("../ui/buttons.js").MenuItem[]} */
function actions(group) {
  const remove = () => send("DELETE", `groups/${group.name}`);
  return [
    [`Edit ${group.name}`, "edit", () => editMembers(group)],
    [
      `Delete ${group.name}`,
      "trash",
      () => confirmAction("Delete", group.name, "This also deletes its grants. It must own no bucket.", remove),
    ],
  ];
}

async function create() {
  const name = input({ required: true });
  const submit = () => send("POST", "groups", { name: name.value.trim() });
  const created = await ask({ title: "New group", action: "Create", fields: [field("Name", name)], submit });
  if (created) await editMembers({ name: name.value.trim(), members: [] });
}

/** @param {Group} group */
function editMembers({ name, members }) {
  const names = input({ value: members.join(", ") });
  return ask({
    title: `Edit ${name}`,
    action: "Save",
    fields: [field("Members", names, "User names, separated by commas.")],
    submit: () => send("PATCH", `groups/${name}`, difference(members, parseList(names.value))),
  });
}
