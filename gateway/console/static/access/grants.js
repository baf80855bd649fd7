// Grants, and the explanation of a user's rights.

import { get, send } from "../api/http.js";
import { findHome } from "../files/buckets.js";
import { pathLabel } from "../files/kinds.js";
import { showPublicUrl } from "../files/public.js";
import { button, createButton } from "../ui/buttons.js";
import { ask, confirmAction, openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { capitalize } from "../ui/format.js";
import { field, form, input, select } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { difference } from "./changes.js";
import { rightBadges, rightsField } from "./rights.js";

/** @import { Explanation, Grant } from "../api/documents.js" */

/** @param {Grant} grant */
export const holder = ({ user, group, everyone }) => (everyone ? "everyone" : user ? `user ${user}` : `group ${group}`);

/** @param {Grant} grant */
const title = (grant) => `the ${grant.share ? "share with" : "grant to"} ${holder(grant)} on ${grant.path}`;

/** @param {Grant} grant @param {string[]} wanted */
export const setRights = ({ path, user, group, everyone, share = false, paused, rights }, wanted) =>
  send("PATCH", "grants", { path, user, group, everyone, share, paused, ...difference(rights, wanted) });

/** @param {Grant} grant */
const stateBadge = ({ suspended }) => (suspended ? badge("Suspended") : badge("Public", "warn"));

/** @param {import("../router.js").Context} context */
export function grantsPage({ user, signal }) {
  const { element, thenReload } = table({
    route: "grants",
    signal,
    empty: emptyState(
      "shield",
      "No grants",
      "Without a grant, only administrators and its owner, a user or a group, can use a bucket.",
    ),
    cells: (/** @type {Grant} */ grant) => ({
      Path: pathLabel(grant.path, "directory"),
      "Granted to": h(
        "div",
        "row wrap tight",
        capitalize(holder(grant)),
        grant.everyone && !grant.paused && stateBadge(grant),
      ),
      Rights: rightBadges(grant.rights),
      "Belongs to": grant.paused ? badge("A deleted item", "warn") : grant.share ? "The item" : "The path",
    }),
    actions(grant) {
      /** @type {import("../ui/buttons.js").MenuItem[]} */
      const items = [[`Remove ${title(grant)}`, "trash", () => remove(grant)]];
      if (!grant.paused) items.unshift([`Edit ${title(grant)}`, "edit", () => edit(grant)]);
      if (grant.everyone && !grant.suspended && !grant.paused && grant.rights.includes("read"))
        items.unshift([`Public URL of ${grant.path}`, "globe", () => showPublicUrl({ ...grant, kind: "directory" })]);
      return items;
    },
  });
  const actions = h(
    "div",
    "row",
    button("Check access", () => explain(user)),
    createButton("New grant", thenReload(create)),
  );
  return [
    heading("Grants", "A grant applies to whatever has its path. A share stays with its file or folder.", actions),
    element,
  ];
}

function create() {
  const [path, name] = [input({ required: true, placeholder: "/bucket/folder" }), input({ required: true })];
  const kind = select([
    ["user", "A user"],
    ["group", "A group"],
    ["everyone", "Everyone"],
  ]);
  const rights = rightsField(["list", "read"]);
  const nameField = field("Name", name);
  const warning = h("p", { class: "notice warn", hidden: true }, "Anyone gets these rights, without a login.");
  kind.addEventListener("change", () => {
    const isPublic = kind.value === "everyone";
    nameField.hidden = name.disabled = isPublic;
    warning.hidden = !isPublic;
    rights.restrict(isPublic);
  });
  const grantee = () => ({ [kind.value]: name.disabled || name.value.trim() });
  return ask({
    title: "New grant",
    action: "Create",
    fields: [field("Path", path), field("Grant to", kind), nameField, warning, rights.element],
    submit: () => setRights({ path: path.value, ...grantee(), rights: [] }, rights.chosen()),
  });
}

/** @param {Grant} grant */
function edit(grant) {
  const rights = rightsField(grant.rights);
  rights.restrict(!!grant.everyone);
  const submit = () => `${rights.chosen()}` === `${grant.rights}` || setRights(grant, rights.chosen());
  return ask({ title: `Edit ${title(grant)}`, action: "Save", fields: [rights.element], submit });
}

/** @param {Grant} grant */
function remove(grant) {
  return confirmAction("Remove", title(grant), "Rights from other grants remain.", () => setRights(grant, []));
}

/** @param {string} caller */
async function explain(caller) {
  const path = input({ required: true, value: await findHome(caller) });
  const user = input({ required: true, value: caller });
  const result = h("div", { class: "stack tight", role: "status" });
  async function check() {
    fill(result);
    /** @type {Explanation} */
    const found = await get("grants/explain", { path: path.value, user: user.value.trim() });
    const reasons = [
      found.disabled && "The user is disabled.",
      found.admin && "The user is an administrator.",
      found.owner && "The user owns the bucket.",
      found.owning_group && `The user is in the group ${found.owning_group}, which owns the bucket.`,
      ...found.grants.map(
        (grant) =>
          `${capitalize(title(grant))} ${grant.suspended ? "is suspended" : `gives ${grant.rights.join(", ")}`}.`,
      ),
    ];
    const rights = found.rights.length ? rightBadges(found.rights) : "No rights at this path.";
    fill(result, rights, ...reasons.map((reason) => reason && h("p", "muted", reason)));
  }
  openDialog(
    "Check access",
    form([field("Path", path), field("User", user), result], h("button", "button primary", "Check"), check),
  );
}
