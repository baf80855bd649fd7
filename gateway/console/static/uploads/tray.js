// Shows the upload queue in a corner of every page.

import { nameOf } from "../api/paths.js";
import { fileIcon } from "../files/kinds.js";
import { iconButton } from "../ui/buttons.js";
import { confirmAction } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { bytes, count } from "../ui/format.js";
import { isActive, isFinished, isSameFile } from "./queue.js";
import { choose } from "./sources.js";

/** @import { Upload, UploadQueue } from "./queue.js" */

const ROWS_MAX = 30;
const REDRAW_MILLIS = 250;
/** The states in display order, with their colours. */
const TONES = {
  sending: "neutral",
  paused: "warn",
  failed: "bad",
  waiting: "neutral",
  skipped: "neutral",
  done: "good",
};

/** @param {UploadQueue} queue */
export function uploadTray(queue) {
  const title = h("h2", { class: "grow", "aria-live": "polite" });
  const list = h("ul", { tabindex: 0, "aria-label": "Files" });
  const toggle = iconButton("Show details", "down", () => expand(list.hidden));
  const head = h(
    "div",
    "row",
    title,
    toggle,
    iconButton("Close uploads", "close", () => close(queue)),
  );
  const tray = h("section", { class: "tray card", "aria-label": "Uploads", hidden: true }, head, list);
  /** @type {Map<Upload, ReturnType<typeof uploadRow>>} */
  let rows = new Map();
  let timer = 0;
  /** @type {boolean | undefined} */
  let wasFinished;

  /** @param {boolean} open @returns {void} */
  function expand(open) {
    list.hidden = !open;
    toggle.ariaExpanded = String(open);
  }

  function draw() {
    timer = 0;
    const all = [...queue.uploads.values()];
    const shown = Object.keys(TONES).flatMap((state) => all.filter((upload) => upload.state === state));
    const text = summary(all);
    if (title.textContent !== text) fill(title, text);
    // A finished list folds away, so that it does not cover the new files.
    if (wasFinished !== all.every(isFinished)) {
      wasFinished = all.every(isFinished);
      expand(!wasFinished);
    }
    tray.hidden = all.length === 0;
    const previous = rows;
    rows = new Map(shown.slice(0, ROWS_MAX).map((upload) => [upload, rows.get(upload) ?? uploadRow(upload, queue)]));
    for (const [upload, { element }] of previous) if (!rows.has(upload)) element.remove();
    [...rows.values()].forEach(({ element, update }, index) => {
      update();
      if (list.children[index] !== element) list.insertBefore(element, list.children[index] ?? null);
    });
  }
  queue.addEventListener("change", () => (timer ||= setTimeout(draw, REDRAW_MILLIS)));
  return tray;
}

/** @param {UploadQueue} queue */
function close(queue) {
  const unfinished = [...queue.uploads.values()].filter((upload) => isActive(upload) || upload.url).length;
  if (unfinished === 0) return queue.clear();
  return confirmAction("Stop", count(unfinished, "upload"), "Unfinished files are not stored.", () => queue.clear());
}

/** @param {Upload[]} all */
function summary(all) {
  const totals = ["done", "skipped", "paused", "failed"].flatMap((state) => {
    const total = all.filter((upload) => upload.state === state).length;
    return total ? `${total.toLocaleString()} ${state === "done" ? "uploaded" : state}` : [];
  });
  const active = all.filter(isActive).length;
  return (active ? [`Uploading ${count(active, "file")}`, ...totals] : totals).join(", ");
}

/** @param {Upload} upload @param {UploadQueue} queue */
function uploadRow(upload, queue) {
  const name = nameOf(upload.path);
  const bar = h("progress", { class: "accent", max: upload.size || 1, "aria-label": name });
  const status = h("small");
  const pause = iconButton(`Pause ${name}`, "pause", () => queue.pause(upload));
  const resume = iconButton(`Continue ${name}`, "play", async () => {
    upload.file ??= await chooseAgain(upload);
    queue.resume(upload);
  });
  const cancel = iconButton(`Cancel ${name}`, "close", () => queue.remove(upload));
  const text = h("div", "grow", h("span", { class: "clip", title: upload.path }, name), bar, status);
  function update() {
    bar.value = upload.sent;
    bar.hidden = upload.state !== "sending" && upload.state !== "paused";
    pause.hidden = upload.state !== "sending" || !upload.url;
    resume.hidden = isActive(upload) || isFinished(upload);
    cancel.hidden = isFinished(upload);
    status.className = TONES[upload.state];
    fill(status, statusText(upload));
  }
  return { element: h("li", "transfer row", fileIcon(name), text, pause, resume, cancel), update };
}

/** @param {Upload} upload */
async function chooseAgain(upload) {
  const file = (await choose("files")).files[0]?.file;
  if (!file || (file.name === nameOf(upload.path) && isSameFile(upload, file))) return file;
  throw new Error(`This file is not ${nameOf(upload.path)}, or it has changed since the upload began.`);
}

/** @param {Upload} upload */
function statusText({ state, sent, size, message, file, restarted }) {
  const progress = `${bytes(sent)} of ${bytes(size)}`;
  const restart = restarted ? ". Started again, because the server dropped the first attempt." : "";
  return {
    waiting: "Waiting",
    sending: message || `${progress}${restart}`,
    paused: `Paused at ${progress}${file ? "" : ". Drop the file into its folder again to continue."}`,
    failed: message,
    skipped: "Skipped, because the file exists",
    done: `Uploaded · ${bytes(size)}`,
  }[state];
}
