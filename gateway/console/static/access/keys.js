// Access keys for programs.

import { get, send } from "../api/http.js";
import { findHome } from "../files/buckets.js";
import { createButton } from "../ui/buttons.js";
import { ask, confirmAction, openDialog } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { date, DAY_MILLIS, duration } from "../ui/format.js";
import { copyField, field, input } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { rightBadges, rightsField } from "./rights.js";
import { loadNeededCa, s3Settings } from "./s3-settings.js";

/** @import { AccessKey, Session } from "../api/documents.js" */

/** @param {import("../router.js").Context} context */
export function keysPage({ user: caller, query, signal }) {
  const user = query.get("user");
  const { element, thenReload } = table({
    route: "keys",
    query: { user },
    signal,
    empty: emptyState("key", "No access keys", "Create a key to use DBFS from S3 tools, WebDAV or a script."),
    cells: (/** @type {AccessKey} */ key) => ({
      Key: h("div", {}, key.name && h("div", {}, h("strong", {}, key.name)), h("code", {}, key.access_key_id)),
      Path: h("span", "path", key.path),
      Rights: rightBadges(key.rights),
      Created: date(key.created_millis),
      "Last used": key.last_used_millis ? date(key.last_used_millis) : h("span", "muted", "Not recorded"),
      Expires: expiry(key.expires_in_millis),
    }),
    actions: ({ access_key_id: id }) => [[`Revoke ${id}`, "trash", () => revoke(id)]],
  });
  const add = createButton(
    "New key",
    thenReload(async () => create(user, await findHome(user ?? caller))),
  );
  return [heading(user ? `Access keys of ${user}` : "Access keys", "Limited credentials for programs.", add), element];
}

/** @param {number | null} millis */
function expiry(millis) {
  if (millis === null) return "Never";
  return millis ? `in ${duration(millis)}` : badge("Expired", "warn");
}

/** @param {string | null} user Null for the caller. @param {string} home */
async function create(user, home) {
  /** @type {Session} */
  const session = await get("session");
  const ca = await loadNeededCa(session).catch((/** @type {Error} */ error) => error);
  const name = input({ placeholder: "Optional" });
  const path = input({ value: home, required: true, placeholder: "/bucket/folder" });
  const days = input({ type: "number", min: 1, value: 90, placeholder: "Unlimited" });
  const rights = rightsField(["list", "read", "write"]);
  let key = { access_key_id: "", secret_access_key: "" };
  async function submit() {
    const expires_in_millis = Number(days.value) * DAY_MILLIS || null;
    key = await send("POST", "keys", {
      user,
      name: name.value.trim(),
      path: path.value,
      rights: rights.chosen(),
      expires_in_millis,
    });
  }
  const fields = [
    field("Name", name),
    field("Path", path, "The key works only at and below it."),
    rights.element,
    field("Lifetime in days", days),
  ];
  if (!(await ask({ title: "New access key", action: "Create", fields, submit }))) return;
  const note = h("p", "notice warn", "Copy the secret now. It is shown only once.");
  const dialog = openDialog(
    "Your key is ready",
    note,
    copyField("Key ID", key.access_key_id),
    copyField("Secret", key.secret_access_key),
    ...s3Settings(session, key, ca),
    copyField("WebDAV address", session.webdav_url),
    h("small", {}, "For WebDAV and the REST API, the key ID is the user name, and the secret is the password."),
  );
  dialog.classList.add("medium");
}

/** @param {string} id */
function revoke(id) {
  return confirmAction("Revoke", id, "Programs that use this key lose access.", () => send("DELETE", `keys/${id}`));
}
