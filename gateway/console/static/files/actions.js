// Downloads, creates, renames, moves and deletes entries. A move never replaces a file.

import { queryString, request, send } from "../api/http.js";
import { contentUrl, encodePath, join, nameOf, parentOf } from "../api/paths.js";
import { ask } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { toast } from "../ui/feedback.js";
import { count } from "../ui/format.js";
import { field, input } from "../ui/forms.js";
import { moveWarning } from "./move-warning.js";
import { recoveryPlace } from "./versioning.js";

/** @import { Entry } from "../api/documents.js" */

const nameInput = (value = "") => input({ value, required: true, pattern: "[^\\/]+", title: "A name without slashes" });

/** @param {Entry[]} entries */
const subject = (entries) => (entries[0] && !entries[1] ? nameOf(entries[0].path) : count(entries.length, "item"));

/** @param {{path: string, kind: string}} entry @param {number} [version] */
export function download({ kind, path }, version) {
  const query = queryString({ download: true, version });
  const href = kind === "file" ? contentUrl(path) + query : `/api/v1/zip${encodePath(path)}`;
  h("a", { href, download: true }).click();
}

/** @param {string} parent */
export function createFolder(parent) {
  const name = nameInput();
  const submit = () => send("POST", "directories", { path: join(parent, name.value) });
  return ask({ title: "New folder", action: "Create", fields: [field("Name", name)], submit });
}

/** @param {Entry} entry */
export async function rename(entry) {
  const { path } = entry;
  const name = nameInput(nameOf(path));
  name.setSelectionRange(0, name.value.replace(/(.)\.[^.]*$/, "$1").length);
  const submit = () => moveTo(path, join(parentOf(path), name.value));
  const fields = [field("New name", name), await moveWarning([entry])];
  return ask({ title: `Rename ${nameOf(path)}`, action: "Rename", fields, submit });
}

/** @param {Entry[]} entries */
export async function move(entries) {
  const folder = input({ value: parentOf(entries[0]?.path ?? "/"), required: true });
  const { bar, submit } = batch(entries, ({ path }) => moveTo(path, join(folder.value, nameOf(path))));
  const fields = [field("Destination folder", folder, "A path in the same bucket."), await moveWarning(entries), bar];
  if (await ask({ title: `Move ${subject(entries)}`, action: "Move", fields, submit }))
    toast(`Moved ${subject(entries)} to ${folder.value}.`);
}

/** @param {Entry[]} entries */
export async function remove(entries) {
  const { bar, submit } = batch(entries, ({ path, kind }) =>
    request(`${contentUrl(path)}?recursive=${kind !== "file"}`, { method: "DELETE" }),
  );
  const place = await recoveryPlace(entries.map(({ path }) => path));
  const text = place ? `You can restore deleted files from ${place} until they expire.` : "This cannot be undone.";
  const fields = [h("p", {}, text), bar];
  if (await ask({ title: `Delete ${subject(entries)}?`, action: "Delete", style: "danger", fields, submit }))
    toast(`Deleted ${subject(entries)}.`);
}

/** @param {string} from @param {string} to */
async function moveTo(from, to) {
  if (from !== to) await send("POST", "move", { from, to });
}

/**
 * Changes entries one by one while `bar` is in an open dialog. After a failure, `submit` continues with the failed one.
 * @param {Entry[]} entries @param {(entry: Entry) => Promise<unknown>} change
 */
function batch(entries, change) {
  const bar = h("progress", { class: "accent", value: 0, max: entries.length, hidden: true, "aria-label": "Progress" });
  async function submit() {
    bar.hidden = entries.length === 1;
    for (const entry of entries.slice(bar.value)) {
      if (!bar.isConnected) return;
      await change(entry);
      bar.value += 1;
    }
  }
  return { bar, submit };
}
