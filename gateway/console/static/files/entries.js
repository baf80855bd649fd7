// Fetches entries with their details, and tells which actions the user's rights allow on them.

import { get, hasCode, hasStatus } from "../api/http.js";
import { Pages } from "../api/pages.js";
import { nameOf, snapshotOf } from "../api/paths.js";
import { count } from "../ui/format.js";
import { isShown } from "./hidden.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { Query } from "../api/http.js" */
/** @import { Scan } from "../ui/scan.js" */
/** @typedef {Pick<Entry, "path" | "kind" | "details"> & {isRestorable?: boolean}} Item */

/** Dispatches `change` after an action. Its detail lists the paths that the action created. */
export const changes = new EventTarget();

/** @param {string[]} paths */
export const announceChange = (paths = []) => changes.dispatchEvent(new CustomEvent("change", { detail: paths }));

/** Without details every action is offered, and the server decides. @param {Item} item @param {string[]} rights */
export function can({ path, details }, ...rights) {
  const held = details?.rights ?? (snapshotOf(path) ? ["list", "read"] : rights);
  return rights.every((right) => held.some((it) => it === right));
}

/** @param {Item} item */
export const canRead = (item) => can(item, "read") && (item.kind === "file" || can(item, "list"));

/** @param {Item} item */
export const canMove = (item) => item.kind !== "bucket" && can(item, "read", "delete");

/** Whether a grant, a download link or an upload link is possible. @param {Item} item */
export const canShare = (item) =>
  !snapshotOf(item.path) && (can(item, "manage") || canRead(item) || (item.kind !== "file" && can(item, "write")));

/** @param {{path: string}[]} items */
export const subject = (items) => (items[0] && !items[1] ? nameOf(items[0].path) : count(items.length, "item"));

/** @param {string} path @returns {Promise<Entry>} */
export const stat = (path) => get("stat", { path, details: true });

/** @param {string} path */
export const statIfPresent = (path) =>
  stat(path).catch((error) => (hasStatus(error, 404) ? undefined : Promise.reject(error)));

/** The entry, or an item without details if the user cannot see it. @param {string} path @returns {Promise<Item>} */
export const statFolder = (path) => stat(path).catch(() => ({ path, kind: "directory" }));

/**
 * Loads `length` entries with their details. The supernodes refuse to sort a huge folder, and those of the previous
 * release refuse to sort by modification time. The request is then repeated without `options`.
 * @param {{route: string, query: Query, signal: AbortSignal, startScan?: () => Scan}} source
 * @param {Query} options @param {number} length
 * @returns {Promise<Pages<Entry>>}
 */
export async function loadEntries({ route, query, signal, startScan }, options, length) {
  /** @type {Pages<Entry>} */
  const pages = new Pages(route, { ...query, ...options, details: true }, signal, isShown, startScan?.());
  try {
    await pages.load(length);
    return pages;
  } catch (error) {
    if (!options.sort || !(hasCode(error, "E_FEATURE_LEVEL") || hasCode(error, "E_TOO_MANY_ENTRIES"))) throw error;
    return loadEntries({ route, query, signal, startScan }, {}, length);
  }
}
