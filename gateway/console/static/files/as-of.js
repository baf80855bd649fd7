// Shows a folder as of a snapshot: the selector, the banner, and the message for a folder that the snapshot lacks.

import { get } from "../api/http.js";
import { asOf, bucketOf, folderUrl, snapshotOf } from "../api/paths.js";
import { button } from "../ui/buttons.js";
import { h } from "../ui/dom.js";
import { emptyState } from "../ui/feedback.js";
import { date } from "../ui/format.js";
import { select } from "../ui/forms.js";
import { icon } from "../ui/icons.js";
import { restore } from "./restore.js";
import { bucketsOf } from "./buckets.js";

/** @import { Explanation, Snapshot, SnapshotList } from "../api/documents.js" */
/** @import { Item } from "./entries.js" */

/** A choice opens another page, whose selector then takes the focus. */
let wasChosen = false;

/** Newest first; empty if the user may not list them. @param {string} path @returns {Promise<Snapshot[]>} */
export async function snapshotsOf(path) {
  const [bucket] = await bucketsOf([asOf(path)]);
  if (!bucket?.snapshot_count) return [];
  /** @type {Promise<SnapshotList>} */
  const list = get(`buckets/${bucket.name}/snapshots`);
  return list.then(({ items }) => items.toReversed()).catch(() => []);
}

/** Adds whether the user may restore a folder of a snapshot. @param {Item} folder @returns {Promise<Item>} */
export async function withRestoreRight(folder) {
  if (!snapshotOf(folder.path) || !folder.details?.rights.includes("read")) return folder;
  /** @type {Pick<Explanation, "rights">} */
  const { rights } = await get("grants/explain", { path: asOf(folder.path) }).catch(() => ({ rights: [] }));
  return { ...folder, isRestorable: rights.includes("write") && rights.includes("delete") };
}

/** @param {string} path @param {Promise<Snapshot[]>} snapshots */
export function asOfSelector(path, snapshots) {
  const label = h("label", { class: "as-of row muted", hidden: true }, "As of");
  snapshots.then((items) => {
    const shown = snapshotOf(path) ?? "";
    /** @type {[string, string][]} */
    const options = items.map(({ name, created_millis }) => [name, `${name} · ${date(created_millis)}`]);
    if (shown && items.every(({ name }) => name !== shown)) options.unshift([shown, shown]);
    const choice = label.appendChild(select([["", "Now"], ...options], shown));
    choice.ariaLabel = "As of";
    choice.onchange = () => {
      wasChosen = true;
      location.assign(folderUrl(asOf(path, choice.value)));
    };
    label.hidden = options.length === 0;
    if (wasChosen) choice.focus();
    wasChosen = false;
  });
  return label;
}

/** @param {string} path @param {Promise<Item>} folder @param {Promise<Snapshot[]>} snapshots */
export function snapshotBanner(path, folder, snapshots) {
  const text = h("span", "grow", "This is the read-only snapshot ", h("strong", {}, snapshotOf(path)));
  const back = button("Back to now", () => location.assign(folderUrl(asOf(path))));
  const banner = h("div", "snapshot-banner notice warn row wrap", icon("camera"), text, back);
  snapshots.then((items) => {
    const shown = items.find(({ name }) => name === snapshotOf(path));
    text.append(shown ? `, taken ${date(shown.created_millis)}.` : ".");
  });
  folder.then((item) => {
    const options = /** @type {const} */ ({ symbol: "restore", style: "primary" });
    if (item.isRestorable)
      back.after(button(`Restore ${item.kind === "bucket" ? "bucket" : "folder"}`, () => restore([item]), options));
  });
  return banner;
}

/** @param {string} path */
export function missingInSnapshot(path) {
  const top = `/${bucketOf(path)}`;
  if (path === top) return emptyState("camera", "No such snapshot", "It was deleted, or you may not read it.");
  const link = h("a", { class: "button", href: folderUrl(top) }, "Open the top of the snapshot");
  return emptyState("camera", "This folder is not in the snapshot", "It may have had another name then.", link);
}
