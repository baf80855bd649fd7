// Asks the server for the room for new files at a path, and words the answer.

import { get } from "../api/http.js";
import { fill, h } from "../ui/dom.js";
import { bytes, count } from "../ui/format.js";
import { changes } from "./entries.js";

/** @import { Room, RoomLimit } from "../api/documents.js" */
/** @import { UploadQueue } from "../uploads/queue.js" */

const TIMEOUT_MILLIS = 5000;
const RELOAD_MILLIS_MIN = 500;
const LOW_FRACTION = 0.1;

/**
 * Undefined if the room is unknown, as with the supernodes of the previous release.
 * @param {string} path @returns {Promise<Room | undefined>}
 */
export const loadRoom = (path) => get("room", { path }, AbortSignal.timeout(TIMEOUT_MILLIS)).catch(() => undefined);

/**
 * Calls `show` at once, and after the uploads and changes of this tab. One request runs at a time.
 * @param {{path: string, queue: UploadQueue, signal: AbortSignal}} context @param {(room?: Room) => void} show
 */
export function followRoom({ path, queue, signal }, show) {
  let isStale = false;
  let isLoading = false;
  async function reload() {
    isStale = true;
    if (isLoading) return;
    isLoading = true;
    while (isStale && !signal.aborted) {
      isStale = false;
      show(await loadRoom(path));
      await new Promise((resolve) => setTimeout(resolve, RELOAD_MILLIS_MIN));
    }
    isLoading = false;
  }
  changes.addEventListener("change", reload, { signal });
  for (const type of ["stored", "failed"]) queue.addEventListener(type, reload, { signal });
  // Other writers may have used the room while the tab was hidden.
  document.addEventListener("visibilitychange", () => document.hidden || reload(), { signal });
  reload();
}

/** Says whose limit it is. @param {RoomLimit} limit @param {string} user @param {(amount: number) => string} format */
export function describeLimit({ holder, name, limit }, user, format = bytes) {
  if (holder === "disks") return "on the disks";
  const quota = {
    directory: `the quota of ${name ?? "a folder"}`,
    bucket: `the quota of bucket ${name}`,
    owner: name === user ? "your quota" : `the quota of the bucket’s owner, ${name}`,
    unknown: "a quota",
  }[holder];
  return `in ${quota}${limit === null ? "" : ` (${format(limit)})`}`;
}

/** @param {number} amount */
export const fileCount = (amount) => count(amount, "file");

/** Empty without figures. @param {Room | undefined} room @param {string} user */
export function describeRoom(room, user) {
  const parts = [
    room?.bytes && `${bytes(room.bytes.room)} ${describeLimit(room.bytes, user)}`,
    room?.files && `${fileCount(room.files.room)} ${describeLimit(room.files, user, fileCount)}`,
  ].filter(Boolean);
  return parts.length > 0 ? `Room for ${parts.join(", and for ")}` : "";
}

/** The room in the open folder. @param {import("../router.js").Context} context */
export function roomLine(context) {
  const line = h("p", { class: "room", role: "status" });
  followRoom(context, (room) => {
    const text = describeRoom(room, context.user);
    // Screen readers announce every change.
    if (line.textContent !== text) fill(line, text);
    const isLow = [room?.bytes, room?.files].some((it) => it && it.room <= LOW_FRACTION * (it.limit ?? 0));
    line.classList.toggle("warn", isLow);
  });
  return line;
}
