// Tells where replaced and deleted files go, which depends on the versioning and the trash of their bucket.

import { get } from "../api/http.js";
import { bucketOf } from "../api/paths.js";

/** @import { Bucket } from "../api/documents.js" */

/** The buckets of `paths`; empty if they are unknown. @param {string[]} paths @returns {Promise<Bucket[]>} */
export async function bucketsOf(paths) {
  const names = new Set(paths.map(bucketOf));
  const { items } = await get("buckets").catch(() => ({ items: [] }));
  return items.filter((/** @type {Bucket} */ { name }) => names.has(name));
}

/**
 * Names the place from which deleted or replaced files of these buckets can be restored. Undefined if some may be lost.
 * @param {Bucket[]} buckets
 */
export function recoveryPlace(buckets) {
  if (buckets.length === 0 || buckets.some((it) => it.versioning !== "on" && it.trash_millis === 0)) return undefined;
  if (buckets.every((it) => it.versioning === "off")) return "the trash";
  return buckets.every((it) => it.versioning === "on") ? "the version history" : "the version history or the trash";
}
