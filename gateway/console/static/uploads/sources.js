// Collects local files from the file chooser and from drops. Paths are relative to the destination.

import { h } from "../ui/dom.js";
import { attempt } from "../ui/feedback.js";

/** @typedef {{files: {path: string, file: File}[], emptyFolders: string[]}} LocalFiles */

/** @param {"files" | "folder"} kind @returns {Promise<LocalFiles>} */
export async function choose(kind) {
  const chooser = h("input", { type: "file", hidden: true, multiple: true, webkitdirectory: kind === "folder" });
  document.body.append(chooser);
  await new Promise((resolve) => {
    chooser.onchange = chooser.oncancel = resolve;
    chooser.click();
  });
  chooser.remove();
  const files = [...(chooser.files ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));
  return { files, emptyFolders: [] };
}

/** Accepts drops anywhere in the window. @param {(dropped: Promise<LocalFiles>) => unknown} receive */
export function acceptDrops(receive) {
  const { classList } = document.body;
  addEventListener("dragover", (event) => {
    if (!event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    classList.add("dragging");
  });
  addEventListener("dragleave", (event) => event.relatedTarget || classList.remove("dragging"));
  addEventListener("drop", (event) => {
    classList.remove("dragging");
    const data = event.dataTransfer;
    if (!data?.types.includes("Files")) return;
    event.preventDefault();
    attempt(() => receive(collect(data)));
  });
}

/** @param {DataTransfer} data */
async function collect(data) {
  // The items are readable only until the first await.
  const items = [...data.items].map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  /** @type {LocalFiles} */
  const found = { files: [], emptyFolders: [] };
  for (const { entry, file } of items) {
    if (entry?.isDirectory) await walk(entry, found);
    else if (file) found.files.push({ path: file.name, file });
  }
  return found;
}

/** @param {FileSystemEntry} entry @param {LocalFiles} found */
async function walk(entry, found) {
  const path = entry.fullPath.slice(1);
  if (entry.isFile) {
    const source = /** @type {FileSystemFileEntry} */ (entry);
    found.files.push({ path, file: await new Promise((resolve, reject) => source.file(resolve, reject)) });
    return;
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  /** @returns {Promise<FileSystemEntry[]>} */
  const readBatch = () => new Promise((resolve, reject) => reader.readEntries(resolve, reject));
  let batch = await readBatch();
  if (batch.length === 0) found.emptyFolders.push(path);
  for (; batch.length > 0; batch = await readBatch()) await Promise.all(batch.map((child) => walk(child, found)));
}
