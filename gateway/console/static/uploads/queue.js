// Owns the uploads of this tab and runs a few at a time. It dispatches `change` on progress, and `stored` or `failed`
// per file.

import { bucketOf } from "../api/paths.js";
import { describe } from "../ui/format.js";
import { replacePrompt } from "./replace.js";
import { keptFile, savedUploads, startedInThisTab } from "./saved.js";
import { discard, transfer } from "./transfer.js";
import { storedOffset } from "./tus.js";

/** @import { SavedUpload } from "./saved.js" */
/**
 * @typedef {object} Progress
 * @property {"waiting" | "sending" | "paused" | "failed" | "done" | "skipped"} state
 * @property {File} [file] Missing after a reload, unless the browser kept it.
 * @property {number} sent Bytes that have left the browser.
 * @property {number} stored Bytes that the gateway has acknowledged.
 * @property {string} message
 * @property {boolean} [restarted] Whether the server has dropped the bytes of an earlier attempt.
 * @property {boolean} replace
 * @property {ReturnType<typeof replacePrompt>} mayReplace
 */
/** @typedef {SavedUpload & Progress} Upload */

/** Browsers open six HTTP/1.1 connections to a host. The others stay free for browsing. */
const PARALLEL_MAX = 3;
const INITIAL = /** @type {const} */ ({ state: "paused", url: "", sent: 0, stored: 0, message: "", replace: false });

/** @param {Upload} upload @param {File} file */
export const isSameFile = (upload, file) => upload.size === file.size && upload.modified === file.lastModified;

/** @param {Upload} upload */
export const isFinished = (upload) => upload.state === "done" || upload.state === "skipped";

/** @param {Upload} upload */
export const isActive = (upload) => upload.state === "waiting" || upload.state === "sending";

export class UploadQueue extends EventTarget {
  /** By remote path. @type {Map<string, Upload>} */
  uploads = new Map();
  /** @type {Set<Upload>} */
  #waiting = new Set();
  /** @type {Map<Upload, AbortController>} */
  #running = new Map();
  #changed = () => this.dispatchEvent(new Event("change"));
  /** @param {string} path */
  #remainingWrites = (path) => {
    const active = [...this.uploads.values()].filter((it) => isActive(it) && bucketOf(it.path) === bucketOf(path));
    return { bytes: active.reduce((sum, { size }) => sum + size, 0), files: active.length };
  };

  /** @param {string} user */
  constructor(user) {
    super();
    this.user = user;
    addEventListener("beforeunload", (event) => {
      if ([...this.uploads.values()].some((upload) => isActive(upload) && !upload.url)) event.preventDefault();
    });
  }

  /** Lists interrupted uploads. Those of other tabs stay paused, because they may still be running there. */
  async restore() {
    const restoring = savedUploads(this.user).map(async (saved) => {
      /** @type {Upload} */
      const upload = { ...INITIAL, ...saved, mayReplace: replacePrompt(1, this.#remainingWrites) };
      this.uploads.set(upload.path, upload);
      const [file, sent] = await Promise.all([keptFile(saved.url), storedOffset(saved).catch(() => 0)]);
      upload.file ??= file;
      upload.sent ||= sent;
      if (startedInThisTab(saved.url)) this.resume(upload);
      this.#changed();
    });
    await Promise.all(restoring);
  }

  /** A file that matches an unfinished upload continues it. @param {{path: string, file: File}[]} files */
  add(files) {
    const mayReplace = replacePrompt(files.length, this.#remainingWrites);
    for (const { path, file } of files) {
      let upload = this.uploads.get(path);
      if (!upload || isFinished(upload) || !isSameFile(upload, file)) {
        if (upload) this.remove(upload);
        upload = { ...INITIAL, user: this.user, path, size: file.size, modified: file.lastModified, mayReplace };
        this.uploads.set(path, upload);
      }
      upload.file = file;
      this.resume(upload);
    }
  }

  /** @param {Upload} upload */
  resume(upload) {
    if (!upload.file || isActive(upload) || isFinished(upload)) return;
    upload.state = "waiting";
    upload.message = "";
    this.#waiting.add(upload);
    this.#startWaiting();
  }

  /** @param {Upload} upload */
  pause(upload) {
    this.#running.get(upload)?.abort();
  }

  /** @param {Upload} upload */
  async remove(upload) {
    this.uploads.delete(upload.path);
    this.#waiting.delete(upload);
    this.pause(upload);
    this.#changed();
    await discard(upload);
  }

  retryFailed() {
    for (const upload of this.uploads.values()) if (upload.state === "failed") this.resume(upload);
  }

  async clear() {
    await Promise.all([...this.uploads.values()].map((upload) => this.remove(upload)));
  }

  #startWaiting() {
    for (const upload of this.#waiting) {
      if (this.#running.size >= PARALLEL_MAX) break;
      this.#waiting.delete(upload);
      if (upload.file) this.#run(upload, upload.file);
    }
    this.#changed();
  }

  /** @param {Upload} upload @param {File} file */
  async #run(upload, file) {
    const controller = new AbortController();
    this.#running.set(upload, controller);
    upload.state = "sending";
    try {
      upload.state = await transfer(upload, file, controller.signal, this.#changed);
      this.dispatchEvent(new CustomEvent("stored", { detail: upload.path }));
    } catch (error) {
      upload.state = controller.signal.aborted ? "paused" : "failed";
      upload.message = describe(error);
      if (upload.state === "failed") this.dispatchEvent(new Event("failed"));
      // The upload may have been removed while the gateway was creating it.
      if (this.uploads.get(upload.path) !== upload) await discard(upload);
    }
    this.#running.delete(upload);
    this.#startWaiting();
  }
}
