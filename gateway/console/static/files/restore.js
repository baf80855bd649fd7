// Restores entries from a snapshot. The supernodes do the work, and this page only follows its progress.

import { get, send } from "../api/http.js";
import { asOf, bucketOf, folderUrl, parentOf, snapshotOf } from "../api/paths.js";
import { ask, openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { bytes, count, describe } from "../ui/format.js";
import { subject } from "./entries.js";
import { fateOf, placeOf } from "./fate.js";
import { lockWarning } from "./locks.js";

/** @import { SnapshotList, SnapshotRestore } from "../api/documents.js" */
/** @import { Item } from "./entries.js" */

/** Each item takes a snapshot, and a bucket can have only a few hundred. */
const ITEMS_MAX = 20;
const POLL_MILLIS = 1000;

/** @param {Item[]} items Entries of one folder of a snapshot. */
export async function restore(items) {
  const [first, second] = items;
  if (!first) return;
  if (items.length > ITEMS_MAX) throw new Error(`Restore at most ${ITEMS_MAX} items at a time, or a whole folder.`);
  const [live, snapshot] = [asOf(first.path), snapshotOf(first.path)];
  const place = placeOf(await fateOf(`/${bucketOf(live)}`));
  const fate = place ? `go to ${place}` : "are deleted";
  const added = items.some(({ kind }) => kind !== "file") ? ", including those that were added since," : "";
  const fields = [
    h("p", {}, `${second ? "Each item" : live} becomes as it was in the snapshot ${snapshot}.`),
    h("p", "notice warn", `Newer files there${added} ${fate}.`),
    await lockWarning(items.map(({ path }) => asOf(path))),
    h("p", {}, `A snapshot is taken first${second ? " for each item" : ""}, so that you can undo the restore.`),
  ];
  const title = subject(items.map(({ path }) => ({ path: asOf(path) })));
  if (!(await ask({ title: `Restore ${title}?`, action: "Restore", style: "danger", fields }))) return;

  const status = h("div", { class: "stack", role: "status" }, h("p", {}, "Restoring…"));
  const href = folderUrl(second || first.kind === "file" ? parentOf(live) : live);
  const open = h("a", { class: "button primary", href }, "Open the current folder");
  openDialog(`Restore of ${title}`, status, h("div", "row end", open));
  /** @type {SnapshotRestore[]} */
  const restores = [];
  try {
    for (const [index, { path }] of items.entries())
      await follow(path, (progress) => {
        restores[index] = progress;
        const waiting = progress.waits_for && h("p", "notice warn", `The restore waits: ${progress.waits_for}`);
        fill(status, h("p", {}, `Restoring… ${summary(restores)}`), waiting);
      });
    fill(status, h("p", "notice good", `Done. ${summary(restores)}`));
  } catch (error) {
    fill(status, h("p", "notice bad", describe(error)), restores.length > 0 && h("p", {}, summary(restores)));
  }
  const lost = total(restores, "lost_files");
  if (lost > 0) status.append(h("p", "notice bad", `Skipped ${count(lost, "file")} whose content is lost.`));
  if (restores[0]) status.append(h("p", "muted", `The snapshot ${restores[0].undo_snapshot} has the earlier state.`));
}

/** Begins a restore, and returns when it has finished. @param {string} from @param {(it: SnapshotRestore) => void} show */
async function follow(from, show) {
  /** @type {SnapshotRestore} */
  let progress = await send("POST", "snapshots/restore", { from });
  for (show(progress); !progress.finished; show(progress)) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MILLIS));
    /** @type {Pick<SnapshotList, "restore">} */
    const { restore } = await get(`buckets/${bucketOf(asOf(from))}/snapshots`).catch((error) =>
      // The restore outlasts an outage.
      error.status === 0 || error.status >= 500 ? { restore: progress } : Promise.reject(error),
    );
    // Another restore can begin only after this one has finished.
    progress = restore?.undo_snapshot === progress.undo_snapshot ? restore : { ...progress, finished: true };
  }
}

/** @param {SnapshotRestore[]} restores @param {`${"restored" | "deleted" | "lost"}_files` | "restored_bytes"} field */
const total = (restores, field) => restores.reduce((sum, it) => sum + it[field], 0);

/** @param {SnapshotRestore[]} restores */
function summary(restores) {
  const restored = `${count(total(restores, "restored_files"), "file")} (${bytes(total(restores, "restored_bytes"))})`;
  return `Restored ${restored}, and deleted ${count(total(restores, "deleted_files"), "file")}.`;
}
