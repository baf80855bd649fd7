// Asks the server what becomes of deleted and replaced files, and words the answer. Nothing is promised without one.

import { get } from "../api/http.js";
import { bucketOf } from "../api/paths.js";
import { h } from "../ui/dom.js";
import { LOOKUP_MILLIS_MAX } from "./locks.js";

/** @import { Fate, Forecast } from "../api/documents.js" */
/** @typedef {{several?: boolean, bytes?: number, files?: number}} Operation All that is written to the bucket. */

/** @type {Partial<Record<Fate, string>>} */
const PLACES = {
  trash: "the trash",
  history: "the version history",
  history_or_trash: "the version history or the trash",
};
/** @type {Partial<Record<Fate, string>>} */
const CAUSES = {
  trash_off: "the bucket’s trash is off",
  history_limit: "the bucket keeps no earlier versions, and its trash is off",
  quota: "the quota has no room for both the old and the new content",
  entry_limit: "the bucket’s owner is at the limit of files and folders",
};

/** @param {string} path @param {Operation} operation @returns {Promise<Fate>} */
export function fateOf(path, operation = {}) {
  /** @type {Promise<Forecast>} */
  const forecast = get("trash/forecast", { path, ...operation }, AbortSignal.timeout(LOOKUP_MILLIS_MAX));
  return forecast.then(
    ({ fate }) => fate,
    () => "unknown",
  );
}

/** The fate of deleted `paths`, by bucket. @param {string[]} paths @returns {Promise<Map<string, Fate>>} */
export async function fatesByBucket(paths) {
  /** @type {Map<string, Fate>} */
  const fates = new Map();
  for (const path of paths) {
    const bucket = bucketOf(path) ?? "";
    if (fates.has(bucket)) continue;
    const several = paths.some((other) => other !== path && bucketOf(other) === bucket);
    fates.set(bucket, await fateOf(path, { several }));
  }
  return fates;
}

/** Where the files can be restored from. Undefined if they may be lost. @param {Fate} fate */
export const placeOf = (fate) => PLACES[fate];

/** Why the files are not kept. Undefined if they may be. @param {Fate} fate */
export const causeOf = (fate) => CAUSES[fate];

/** @param {Fate} fate @param {Operation} operation */
export function replacementNotice(fate, { several, files = 0 } = {}) {
  const place = placeOf(fate);
  if (place) return h("p", {}, `A replaced file moves to ${place}.`);
  const cause = causeOf(fate);
  if (!cause) return h("p", "notice warn", "It is not known whether a replaced file can be restored.");
  // Whether the write needs the room depends on the other files.
  const isCertain = !(several || files > 1) || fate === "trash_off" || fate === "history_limit";
  const outcome = isCertain ? "is deleted permanently and cannot be restored" : "may be deleted permanently";
  return h("p", "notice warn", `A replaced file ${outcome}, because ${cause}.`);
}

/** @param {Map<string, Fate>} fates By bucket. */
export function deletionNotice(fates) {
  const all = [...fates.values()];
  const lost = [...fates].flatMap(([bucket, fate]) =>
    causeOf(fate) ? `Files in ${bucket} are deleted permanently, because ${causeOf(fate)}.` : [],
  );
  if (lost.length > 0) return h("p", "notice warn", `This cannot be undone. ${lost.join(" ")}`);
  const [first = "unknown"] = all;
  if (!all.every(placeOf)) return h("p", "notice warn", "It is not known whether deleted files can be restored.");
  const place = placeOf(all.every((fate) => fate === first) ? first : "history_or_trash");
  const end = place === PLACES.history ? "they expire" : "they expire or a write needs their space";
  return h("p", {}, `You can restore deleted files from ${place} until ${end}.`);
}

/**
 * Consent to replace files that are kept covers neither locked files nor those that may be lost.
 * @param {boolean} isLocked @param {Fate} fate
 */
export const consentGroup = (isLocked, fate) => `${isLocked ? "locked" : "other"} ${placeOf(fate) ? "kept" : "lost"}`;
