// Finds the buckets of paths.

import { get } from "../api/http.js";
import { bucketOf, folderUrl } from "../api/paths.js";

/** @import { Bucket } from "../api/documents.js" */

/** The buckets of `paths`; empty if they are unknown. @param {string[]} paths @returns {Promise<Bucket[]>} */
export async function bucketsOf(paths) {
  const names = new Set(paths.map(bucketOf));
  const { items } = await get("buckets").catch(() => ({ items: [] }));
  return items.filter((/** @type {Bucket} */ { name }) => names.has(name));
}

/**
 * The console starts in the bucket that has the user's name. If the user has no access to one, as when a removed user
 * had the same name, this opens a bucket that they own.
 * @param {import("../router.js").Context} context
 */
export async function leaveMissingHome({ user, signal }) {
  /** @type {{items: Bucket[]}} */
  const { items } = await get("buckets", {}, signal).catch(() => ({ items: [] }));
  const own = items.find(({ owner }) => owner === user);
  if (own && !signal.aborted && items.every(({ name }) => name !== user)) location.replace(folderUrl(`/${own.name}`));
}
