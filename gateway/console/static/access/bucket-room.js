// The room that a user has in each row of the Buckets page.

import { loadAll } from "../api/pages.js";
import { bucketOf } from "../api/paths.js";
import { describeRoom, loadRoom } from "../files/room.js";
import { fill, h } from "../ui/dom.js";

/** @import { Grant } from "../api/documents.js" */

const FOLDERS_MAX = 3;

/**
 * Returns a function that shows the room in a bucket, or else in its folders that others let the user write.
 * @param {string} user @param {AbortSignal} signal
 */
export function bucketRooms(user, signal) {
  /** @type {Promise<Grant[]> | undefined} */
  let held;

  /** @param {string} bucket */
  async function describe(bucket) {
    const room = await loadRoom(`/${bucket}`);
    if (!room || room.writable) return [describeRoom(room, user)];
    const grants = await (held ??= loadAll("grants", { held: true }, signal).catch(() => []));
    const writing = grants.filter((it) => bucketOf(it.path) === bucket && it.rights.includes("write") && !it.paused);
    const paths = [...new Set(writing.map(({ path }) => path))];
    const lines = paths.slice(0, FOLDERS_MAX).map(async (path) => {
      const text = describeRoom(await loadRoom(path), user);
      return text && `${path}: ${text}`;
    });
    return [...(await Promise.all(lines)), paths.length > FOLDERS_MAX && "Open a folder to see its room."];
  }

  return (/** @type {string} */ bucket) => {
    const element = h("div", "stack tight");
    describe(bucket).then((lines) => fill(element, ...lines.map((line) => line && h("small", "path", line))));
    return element;
  };
}
