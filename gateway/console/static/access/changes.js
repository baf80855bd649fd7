// Sends only the user's edits, so that they do not undo another administrator's changes.

import { send } from "../api/http.js";

/**
 * @param {string} route @param {Record<string, unknown>} before @param {Record<string, unknown>} after
 * @param {object} [subject] The fields that name the changed object, if the route does not.
 */
export async function patchChanged(route, before, after, subject) {
  const changed = Object.entries(after).filter(
    ([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]),
  );
  if (changed.length > 0) await send("PATCH", route, { ...subject, ...Object.fromEntries(changed) });
}

/** @param {string[]} before @param {string[]} after */
export function difference(before, after) {
  return {
    add: after.filter((item) => !before.includes(item)),
    remove: before.filter((item) => !after.includes(item)),
  };
}
