// Lists, restores and permanently deletes the items in the trash.

import { hasCode, hasStatus, queryString, send } from "../api/http.js";
import { button } from "../ui/buttons.js";
import { ask } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { badge, emptyState, toast } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { bytes, duration } from "../ui/format.js";
import { field, input } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { findHome } from "./buckets.js";
import { HIDDEN_FILES } from "./hidden.js";
import { pathLabel } from "./kinds.js";

/** @import { TrashItem } from "../api/documents.js" */

/** @param {import("../router.js").Context} context */
export function trashPage({ user, query, signal }) {
  const path = query.get("path");
  const { element, thenReload } = table({
    route: "trash",
    query: { path },
    filter: HIDDEN_FILES,
    signal,
    empty: emptyState(
      "trash",
      path ? `The trash of ${path} is empty` : "The trash is empty",
      "Deleted and replaced files appear here, unless their bucket’s trash is off.",
    ),
    cells: (/** @type {TrashItem} */ item) => ({
      Path: pathLabel(item.path, item.kind),
      Size: item.lost ? badge("Lost", "bad") : item.size !== undefined && bytes(item.size),
      Owner: item.owner,
      Deleted: `${duration(item.trashed_ago_millis)} ago`,
      Expires: `in ${duration(item.due_in_millis)}`,
    }),
    actions: (item) => [
      [`Restore ${item.path}`, "restore", () => restore(item)],
      [`Delete ${item.path} permanently`, "trash", () => purgeItem(item)],
    ],
  });
  const empty = button(
    "Empty trash",
    thenReload(async () => purge(path || (await findHome(user)))),
    { symbol: "trash" },
  );
  return [
    heading(
      "Trash",
      "Writes that need quota purge the oldest items, unless a bucket’s trash is strict. With versioning, single files are under a folder’s Deleted files.",
      empty,
    ),
    filters(query, { path: ["At or below", input({ placeholder: "/" })] }),
    element,
  ];
}

/** @param {TrashItem} item */
async function restore({ id, path }) {
  try {
    await send("POST", "trash/restore", { id });
    toast(`Restored ${path}.`);
  } catch (error) {
    if (!hasStatus(error, 409) || hasCode(error, "E_RESTORE_INCOMPLETE")) throw error;
    const to = input({ value: path.replace(/(\.[^./]*)?$/, " (restored)$1"), required: true });
    const submit = () => send("POST", "trash/restore", { id, to: to.value });
    await ask({ title: "The original path is in use", action: "Restore", fields: [field("Restore as", to)], submit });
  }
}

/** @param {TrashItem} item */
function purgeItem({ id, path, trashed_ago_millis }) {
  const text = `This deletes only the item that left ${path} ${duration(trashed_ago_millis)} ago. It cannot be undone.`;
  return ask({
    title: "Delete permanently?",
    action: "Delete permanently",
    style: "danger",
    fields: [h("p", {}, text)],
    submit: () => send("DELETE", `trash${queryString({ path, item: id })}`),
  });
}

/** @param {string} suggestedPath */
function purge(suggestedPath) {
  const path = input({ value: suggestedPath, required: true, placeholder: "/bucket/folder" });
  return ask({
    title: "Delete permanently?",
    action: "Delete permanently",
    style: "danger",
    fields: [
      h("p", {}, "This deletes all items and old versions in the trash at or below the path. It cannot be undone."),
      field("Path", path),
    ],
    submit: () => send("DELETE", `trash${queryString({ path: path.value })}`),
  });
}
