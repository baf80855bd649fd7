// The dialogs for the versions of a file, and for the deleted files of a folder.

import { send } from "../api/http.js";
import { nameOf } from "../api/paths.js";
import { ask, openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { bytes, date, describe } from "../ui/format.js";
import { table } from "../ui/table.js";
import { download } from "./actions.js";
import { bucketsOf } from "./buckets.js";
import { causeOf, fateOf, placeOf, replacementNotice } from "./fate.js";
import { HIDDEN_FILES } from "./hidden.js";
import { pathLabel } from "./kinds.js";
import { lockWarning } from "./locks.js";

/** @import { Version } from "../api/documents.js" */
/** @import { MenuItem } from "../ui/buttons.js" */
/** @typedef {(path: string, version?: number, bytes?: number) => Promise<void>} Restore */

/** Resolves when the dialog closes. @param {string} path */
export function showVersions(path) {
  return openHistory(`Versions of ${nameOf(path)}`, path, (signal, restore) =>
    table({
      route: "versions",
      query: { path },
      signal,
      empty: emptyState("clock", "No versions", "This file has no version history."),
      cells: (/** @type {Version} */ item) => ({
        Version: h("span", "row wrap", `${item.version}`, ...badges(item)),
        Stored: date(item.modified_millis),
        Size: !item.delete_marker && bytes(item.size),
        Owner: item.owner,
      }),
      actions({ version, size, latest, delete_marker }) {
        if (delete_marker) return [];
        /** @type {MenuItem[]} */
        const items = [[`Download version ${version}`, "download", () => download({ kind: "file", path }, version)]];
        if (!latest) items.unshift([`Restore version ${version}`, "restore", () => restore(path, version, size)]);
        return items;
      },
    }),
  );
}

/** Resolves when the dialog closes. @param {string} folder */
export function showDeletedFiles(folder) {
  /** @param {string} path */
  const relative = (path) => path.slice(folder.length + 1);
  return openHistory(`Deleted files in ${nameOf(folder)}`, folder, (signal, restore) =>
    table({
      route: "versions/deleted",
      query: { path: folder },
      filter: HIDDEN_FILES,
      signal,
      empty: emptyState("trash", "No deleted files", "The version history has no deleted files below this folder."),
      cells: (/** @type {Version} */ item) => ({
        Path: pathLabel(relative(item.path), "file"),
        Deleted: date(item.modified_millis),
      }),
      actions: ({ path }) => [
        [`Restore ${relative(path)}`, "restore", () => restore(path)],
        [`Versions of ${relative(path)}`, "clock", () => showVersions(path)],
      ],
    }),
  );
}

/** @param {Version} item */
function badges({ latest, delete_marker, retention, legal_hold, lost }) {
  const isRetained = retention !== null && retention.until_millis > Date.now();
  return [
    delete_marker ? badge("Deleted") : latest && badge("Current", "good"),
    isRetained && badge(`Locked until ${date(retention.until_millis)}`, "warn"),
    legal_hold && badge("Legal hold", "warn"),
    lost === true && badge("Lost", "bad"),
  ];
}

/**
 * The outcome of a restore appears in the dialog, because a toast would be behind it.
 * @param {string} title @param {string} subject
 * @param {(signal: AbortSignal, restore: Restore) => {element: Node}} list
 */
function openHistory(title, subject, list) {
  const closed = new AbortController();
  const status = h("div", { role: "status" });
  /** @param {string} tone @param {string} text */
  const notify = (tone, text) => fill(status, h("p", `notice ${tone}`, text));
  /** @type {Restore} */
  async function restore(path, version, bytes) {
    const [warning, fate] = await Promise.all([lockWarning([path]), fateOf(path, { bytes, files: 1 })]);
    const fields = [warning, causeOf(fate) !== undefined && replacementNotice(fate)];
    if (fields.some(Boolean) && !(await ask({ title: `Restore ${nameOf(path)}?`, action: "Restore", fields }))) return;
    try {
      await send("POST", "versions/restore", { path, version });
      notify("good", version ? `Restored version ${version} as a new version.` : `Restored ${path}.`);
    } catch (error) {
      notify("bad", describe(error));
    }
  }
  const dialog = openDialog(title, list(closed.signal, restore).element, status);
  dialog.classList.add("medium");
  bucketsOf([subject]).then(async ([bucket]) => {
    if (bucket?.versioning !== "off") return;
    const fate = await fateOf(subject);
    const loss = causeOf(fate) ? " Replaced and deleted files cannot be restored." : "";
    const outlook = placeOf(fate) ? " Look for replaced and deleted files in the trash." : loss;
    notify("accent", `Versioning is off in this bucket.${outlook}`);
  });
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(closed.abort())));
}
