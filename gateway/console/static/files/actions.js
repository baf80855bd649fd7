// Downloads, creates, renames and deletes entries.

import { queryString, request, send } from "../api/http.js";
import { bucketOf, contentUrl, encodePath, join, nameOf, parentOf, stemOf } from "../api/paths.js";
import { ask } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { field, input } from "../ui/forms.js";
import { finish, runBatch } from "./batch.js";
import { bucketsOf } from "./buckets.js";
import { announceChange, can, statIfPresent, subject } from "./entries.js";
import { deletionNotice, fatesByBucket, placeOf } from "./fate.js";
import { prepareUndelete } from "./undelete.js";
import { warningFor } from "./warnings.js";

/** @import { Entry } from "../api/documents.js" */

const ZIP_NAMES_MAX = 1000;
/** Below the request line limit of the gateway, and of the proxy in packaging/nginx.conf. */
const URL_BYTES_MAX = 30_000;
const DOWNLOADS_MAX = 10;

/** @param {string} href */
const save = (href) => h("a", { href, download: true }).click();

/** @param {{path: string, kind: string}} entry @param {number} [version] */
function downloadUrl({ kind, path }, version) {
  const query = queryString({ download: true, version });
  return kind === "file" ? contentUrl(path) + query : `/api/v1/zip${encodePath(path)}`;
}

/** @param {{path: string, kind: string}} entry @param {number} [version] */
export const download = (entry, version) => save(downloadUrl(entry, version));

/** Downloads one archive for each folder that the entries are in. @param {Entry[]} entries */
export function downloadAll(entries) {
  const tooMany = new Error("This selection is too large for one download. Select fewer items, or download a folder.");
  if (entries.length > ZIP_NAMES_MAX) throw tooMany;
  const urls = [...new Set(entries.map(({ path }) => parentOf(path)))].map((folder) => {
    const group = entries.filter(({ path }) => parentOf(path) === folder);
    if (group[0] && !group[1]) return downloadUrl(group[0]);
    return `/api/v1/zip${encodePath(folder)}?${new URLSearchParams(group.map(({ path }) => ["name", nameOf(path)]))}`;
  });
  if (urls.length > DOWNLOADS_MAX || urls.some((url) => url.length > URL_BYTES_MAX)) throw tooMany;
  urls.forEach(save);
}

/** The path for a name that the user typed. @param {string} folder @param {string} typed */
async function vacantPath(folder, typed) {
  const name = typed.trim();
  if (name.includes("/")) throw new Error("A name cannot contain a slash.");
  if (/^\.{0,2}$/.test(name)) throw new Error(`“${name}” cannot be used as a name.`);
  if (await statIfPresent(join(folder, name))) throw new Error(`${nameOf(folder)} already contains “${name}”.`);
  return join(folder, name);
}

/** Returns the new path, or false if the user cancels. @param {string} parent */
export async function createFolder(parent) {
  const name = input({ required: true });
  let path = "";
  async function submit() {
    path = await vacantPath(parent, name.value);
    await send("POST", "directories", { path });
    announceChange([path]);
  }
  return (await ask({ title: "New folder", action: "Create", fields: [field("Name", name)], submit })) && path;
}

/** @param {Entry} entry */
export async function rename(entry) {
  const { path, kind } = entry;
  const name = input({ value: nameOf(path), required: true });
  name.setSelectionRange(0, stemOf(name.value, kind).length);
  async function submit() {
    if (name.value === nameOf(path)) return;
    const to = await vacantPath(parentOf(path), name.value);
    await send("POST", "move", { from: path, to });
    const undo = () => send("POST", "move", { from: to, to: path });
    finish(`Renamed ${nameOf(path)} to ${nameOf(to)}.`, [{ path, created: to, undo }]);
  }
  const fields = [field("New name", name), await warningFor("move", [entry])];
  await ask({ title: `Rename ${nameOf(path)}`, action: "Rename", fields, submit });
}

/** @param {Entry[]} entries */
export async function remove(entries) {
  const paths = entries.map(({ path }) => path);
  const [buckets, fates, warning] = await Promise.all([
    bucketsOf(paths),
    fatesByBucket(paths),
    warningFor("delete", entries),
  ]);
  const fields = [deletionNotice(fates), warning];
  if (!(await ask({ title: `Delete ${subject(entries)}?`, action: "Delete", style: "danger", fields }))) return;
  await runBatch(entries, ["Deleting", "Deleted"], async (entry) => {
    const bucket = buckets.find(({ name }) => name === bucketOf(entry.path));
    const isKept = placeOf(fates.get(bucketOf(entry.path) ?? "") ?? "unknown") !== undefined;
    const undo = isKept && can(entry, "list", "write") && (await prepareUndelete(entry, bucket));
    await request(`${contentUrl(entry.path)}?recursive=${entry.kind !== "file"}`, { method: "DELETE" });
    return { undo };
  });
}
