// Brings back what the user has just deleted or replaced, from the trash or the history. It never overwrites a file.

import { get, hasStatus, send } from "../api/http.js";
import { Pages } from "../api/pages.js";
import { describe } from "../ui/format.js";

/** @import { Bucket, Entry, TrashItem } from "../api/documents.js" */

/** Without the trash, the files of a folder are restored one by one, so a larger folder gets no undo. */
const FILES_MAX = 10_000;
/** The supernodes' time advances in steps. */
const CLOCK_SLACK_MILLIS = 2000;

/** @template T @param {string} route @param {import("../api/http.js").Query} query @returns {Pages<T>} */
const pagesOf = (route, query) => new Pages(route, query, new AbortController().signal);

/**
 * Call it just before the entry is deleted or replaced, if its content will be kept. Returns false if there is no undo.
 * @param {Entry} entry @param {Bucket | undefined} bucket @param {number} [version] For a replacement, its version.
 */
export async function prepareUndelete({ path, kind, details }, bucket, version) {
  if (!bucket) return false;
  const { versioning } = bucket;
  const start = Date.now();
  /** @param {string} path */
  async function restoreFile(path) {
    if (versioning !== "on" && (await restoreFromTrash(path, start, version))) return;
    if (versioning === "off") throw new Error("It is no longer in the trash.");
    await send("POST", "versions/restore", { path, version }).catch(async (error) => {
      if (!hasStatus(error, 404) || !(await restoreFromTrash(path, start, version))) throw error;
    });
  }
  if (kind === "file") return () => restoreFile(path);

  // Without an item in the trash, the history cannot tell these files from those that were deleted earlier.
  /** @type {Pages<Entry>} */
  const files = pagesOf("list", { path, recursive: true });
  if (versioning !== "off") {
    await files.load(FILES_MAX).catch(() => {});
    if (!files.isComplete && bucket.trash_millis === 0) return false;
  }
  return async () => {
    // An empty folder leaves nothing in the trash.
    const isRestored = await restoreFromTrash(path, start);
    const [first] = files.items;
    // Supernodes that are not yet upgraded restore the folder without its files.
    if (isRestored && (!first || (await get("stat", { path: first.path }).catch(() => false)))) return;
    if (versioning === "off" ? details?.files : !files.isComplete) throw new Error("It is no longer in the trash.");
    /** @type {string[]} */
    const failures = [];
    for (const file of files.items) await restoreFile(file.path).catch((error) => failures.push(describe(error)));
    // This comes last, because a new folder would keep the restored files from resuming the old one's shares.
    if (!isRestored) await send("POST", "directories", { path });
    if (failures.length > 0) throw new Error(`Files not restored: ${failures.length}. ${failures[0]}`);
  };
}

/**
 * Returns false if nothing has left exactly this path since `start`.
 * @param {string} path @param {number} start @param {number} [version] Default: the item that left last.
 */
async function restoreFromTrash(path, start, version) {
  /** @type {Pages<TrashItem>} */
  const pages = pagesOf("trash", { path });
  /** @param {TrashItem} item */
  const isRecent = (item) => item.trashed_ago_millis <= Date.now() - start + CLOCK_SLACK_MILLIS;
  while (!pages.isComplete && pages.items.every(isRecent)) await pages.load();
  const items = pages.items.filter((item) => item.path === path && !item.inside && isRecent(item));
  const item = items.find((item) => version === undefined || item.version === version);
  if (item) await send("POST", "trash/restore", { id: item.id });
  return item !== undefined;
}
