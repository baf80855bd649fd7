// Sends one file: a small one in a single request, a large one by tus. It never replaces a file without consent.

import { hasCode, hasStatus, Problem, sendBlob } from "../api/http.js";
import { contentUrl } from "../api/paths.js";
import { loadRoom } from "../files/room.js";
import { bytes } from "../ui/format.js";
import { forget, save } from "./saved.js";
import * as tus from "./tus.js";

/** @import { Upload } from "./queue.js" */

const SINGLE_REQUEST_BYTES_MAX = 4 * 1024 * 1024;
/** Sending a file of this size costs about as much as asking whether it fits. */
const UNCHECKED_BYTES_MAX = 256 * 1024;
const RETRY_DELAYS_MILLIS = [500, 1000, 2000, 4000, 8000, 15_000, 30_000];

/**
 * @param {Upload} upload @param {File} file @param {AbortSignal} signal @param {() => void} changed
 * @returns {Promise<"done" | "skipped">}
 */
export async function transfer(upload, file, signal, changed) {
  let failures = 0;
  /** @param {number} sent */
  const onProgress = (sent) => {
    upload.sent = sent;
    upload.message = "";
    changed();
  };
  for (;;) {
    const storedBefore = upload.stored;
    try {
      if (await needsTus(upload)) return await sendParts(upload, file, signal, onProgress);
      if (!(await mayPublish(upload))) return "skipped";
      await sendBlob("PUT", contentUrl(upload.path), file, { headers: conditions(upload), signal, onProgress });
      return "done";
    } catch (error) {
      signal.throwIfAborted();
      if ((hasStatus(error, 412) || hasCode(error, "E_CONTENT_LOST")) && !upload.replace) {
        await discard(upload);
        upload.replace = await upload.mayReplace(upload.path);
        if (!upload.replace) return "skipped";
        continue;
      }
      const hasExpired = upload.url !== "" && hasStatus(error, 404, 410);
      if (hasExpired) {
        upload.restarted ||= upload.sent > 0;
        await reset(upload);
      }
      // A response to HEAD has no problem document that could give the reason.
      const isSuspended = upload.stored > 0 && hasStatus(error, 503);
      if (upload.stored > storedBefore) failures = 0;
      const delay = RETRY_DELAYS_MILLIS[failures++];
      if (!delay && isSuspended) {
        const advice = `Continue the upload later. Until it expires, it keeps its first ${bytes(upload.stored)}.`;
        throw new Error(`The storage is unavailable. ${advice}`, { cause: error });
      }
      if (!delay || !(hasExpired || isTemporary(error))) throw error;
      await checkReadable(file);
      upload.message = `${isSuspended ? "The storage is unavailable" : "Interrupted"}. Trying again…`;
      changed();
      await sleep(delay, signal);
    }
  }
}

/**
 * With tus, the server refuses a file before its bytes are sent. The room alone does not decide, because a replaced
 * file may free its own.
 * @param {Upload} upload
 */
async function needsTus({ url, size, path }) {
  if (url || size > SINGLE_REQUEST_BYTES_MAX) return true;
  if (size <= UNCHECKED_BYTES_MAX) return false;
  const room = await loadRoom(path);
  return size > (room?.bytes?.room ?? Infinity) || room?.files?.room === 0;
}

/** Drops the stored part of an upload. @param {Upload} upload */
export async function discard(upload) {
  const { url } = upload;
  if (!url) return;
  // An upload that cannot be terminated expires on its own.
  await Promise.allSettled([reset(upload), tus.terminate(url)]);
}

/** @param {Upload} upload */
function reset(upload) {
  const { url } = upload;
  Object.assign(upload, { url: "", sent: 0, stored: 0 });
  return forget(url);
}

/** Someone may have locked the file since the user agreed to replace it. @param {Upload} upload */
const mayPublish = async (upload) => !upload.replace || upload.mayReplace(upload.path, true);

/**
 * @param {Upload} upload @param {File} file @param {AbortSignal} signal @param {(bytes: number) => void} report
 * @returns {Promise<"done" | "skipped">}
 */
async function sendParts(upload, file, signal, report) {
  signal.throwIfAborted();
  if (upload.url) {
    upload.stored = await tus.storedOffset(upload, signal);
  } else {
    upload.url = await tus.create(upload.path, file, conditions(upload));
    const { url, user, path, size, modified, replace } = upload;
    await save({ url, user, path, size, modified, replace }, file);
  }
  while (upload.stored < file.size) {
    const offset = upload.stored;
    if (tus.endOfPart(offset) >= file.size && !(await mayPublish(upload))) {
      await discard(upload);
      return "skipped";
    }
    upload.stored = await tus.append(upload.url, file, offset, { signal, onProgress: (sent) => report(offset + sent) });
  }
  await forget(upload.url);
  upload.url = "";
  return "done";
}

/** @param {Upload} upload @returns {Record<string, string>} */
const conditions = (upload) => (upload.replace ? {} : { "If-None-Match": "*" });

/** @param {unknown} error */
function isTemporary(error) {
  return (
    hasStatus(error, 0, 408, 423, 429, 502, 503, 504) || (error instanceof Problem && error.code === "E_UPLOAD_OFFSET")
  );
}

/** Browsers report an unreadable file as a network error. @param {File} file */
async function checkReadable(file) {
  try {
    await file.slice(0, 1).arrayBuffer();
  } catch (cause) {
    throw new Error("The file was changed or removed on this device. Upload it again.", { cause });
  }
}

/** Ends early on abort. @param {number} millis @param {AbortSignal} signal */
function sleep(millis, signal) {
  return new Promise((resolve) => {
    setTimeout(resolve, millis);
    signal.addEventListener("abort", resolve);
  });
}
