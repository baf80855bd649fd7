// Finds and marks the paths that everyone can read or list.

import { Pages } from "../api/pages.js";
import { contains, encodePath, nameOf } from "../api/paths.js";
import { openDialog } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { copyField } from "../ui/forms.js";

/** @import { Grant } from "../api/documents.js" */
/** @typedef {{read: boolean, list: boolean, below: boolean}} Exposure */

/**
 * Returns a function that tells how a path at or below `path` is public. A failed request marks nothing.
 * @param {string} path @param {AbortSignal} signal @returns {Promise<(path: string) => Exposure>}
 */
export async function loadExposure(path, signal) {
  /** @type {Pages<Grant>} */
  const pages = new Pages("grants", { path, everyone: true }, signal);
  await pages.load(Infinity).catch(() => {});
  const grants = pages.items.filter((grant) => !grant.suspended);
  return (path) => {
    const rights = grants.flatMap((grant) => (contains(grant.path, path) ? grant.rights : []));
    const below = grants.some((grant) => contains(path, grant.path));
    return { read: rights.includes("read"), list: rights.includes("list"), below };
  };
}

/** @param {Exposure} exposure */
export function publicBadge({ read, list, below }) {
  if (!read && !list && !below) return false;
  const abilities = [list && "list", read && "download"].filter(Boolean).join(" and ");
  const element = abilities ? badge("Public", "warn") : badge("Partly public");
  element.title = abilities ? `Anyone can ${abilities} without a login.` : "A folder in it is public.";
  return element;
}

/** @param {string} path @param {boolean} isFile */
export const publicUrlField = (path, isFile) =>
  copyField("Public URL", `${location.origin}/public${encodePath(path)}${isFile ? "" : "/"}`);

/** @param {{path: string, kind: string}} entry */
export function showPublicUrl({ path, kind }) {
  const usage = kind === "file" ? "Anyone can download this file." : "Append the name of a file to download it.";
  openDialog(`${nameOf(path)} is public`, h("p", "muted", usage), publicUrlField(path, kind === "file"));
}
