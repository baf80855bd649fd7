// Tells where replaced and deleted files go, which depends on the versioning of their bucket.

import { get } from "../api/http.js";

/** @import { History } from "../api/documents.js" */

/** The state that the buckets of all `paths` share; undefined if they differ or it is unknown. @param {string[]} paths */
export async function versioningOf(paths) {
  const buckets = new Set(paths.map((path) => path.split("/")[1]));
  /** @type {Promise<History>[]} */
  const requests = [...buckets].map((name) => get(`buckets/${name}/history`));
  const states = (await Promise.all(requests).catch(() => [])).map(({ versioning }) => versioning);
  return new Set(states).size === 1 ? states[0] : undefined;
}

/** Names the place from which these files can be restored after a deletion or replacement. @param {string[]} paths */
export async function recoveryPlace(paths) {
  const state = await versioningOf(paths);
  if (state === "off") return "the trash";
  return state === "on" ? "the version history" : "the version history or the trash";
}
