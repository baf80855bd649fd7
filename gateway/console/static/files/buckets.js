// Finds the buckets of paths.

import { get } from "../api/http.js";
import { bucketOf } from "../api/paths.js";

/** @import { Bucket } from "../api/documents.js" */

/** The buckets of `paths`; empty if they are unknown. @param {string[]} paths @returns {Promise<Bucket[]>} */
export async function bucketsOf(paths) {
  const names = new Set(paths.map(bucketOf));
  const { items } = await get("buckets").catch(() => ({ items: [] }));
  return items.filter((/** @type {Bucket} */ { name }) => names.has(name));
}
