// Finds the buckets of paths, and the home bucket of a user.

import { get } from "../api/http.js";
import { loadAll } from "../api/pages.js";
import { bucketOf, folderUrl } from "../api/paths.js";

/** @import { Bucket } from "../api/documents.js" */

/** The buckets of `paths`; empty if they are unknown. @param {string[]} paths @returns {Promise<Bucket[]>} */
export async function bucketsOf(paths) {
  const names = new Set(paths.map(bucketOf));
  const { items } = await get("buckets").catch(() => ({ items: [] }));
  return items.filter((/** @type {Bucket} */ { name }) => names.has(name));
}

/** The bucket of `bob` is `bob-2` if the name was taken. @param {Bucket[]} buckets @param {string} user */
function homeAmong(buckets, user) {
  const own = buckets.filter(({ owner }) => owner === user).map(({ name }) => name);
  const name = own.find((it) => it === user) ?? own.find((it) => it.replace(/-\d+$/, "") === user) ?? own[0];
  return name ? `/${name}` : "";
}

/** The path of a bucket that `user` owns; empty if none is known. @param {string} user */
export const findHome = async (user) => homeAmong(await loadAll("buckets").catch(() => []), user);

/**
 * The console starts in the bucket that has the user's name. If the user has no access to one, as when a removed user
 * had the same name, this opens a bucket that they own.
 * @param {import("../router.js").Context} context
 */
export async function leaveMissingHome({ user, signal }) {
  /** @type {{items: Bucket[]}} */
  const { items } = await get("buckets", {}, signal).catch(() => ({ items: [] }));
  const home = homeAmong(items, user);
  if (home && !signal.aborted && items.every(({ name }) => name !== user)) location.replace(folderUrl(home));
}
