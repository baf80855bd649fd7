// The dialog that lists, takes and deletes the snapshots of a bucket, and edits their schedule.

import { get, send } from "../api/http.js";
import { folderUrl } from "../api/paths.js";
import { button, createButton } from "../ui/buttons.js";
import { ask, confirmAction, openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { bytes, capitalize, date } from "../ui/format.js";
import { field, input } from "../ui/forms.js";
import { table } from "../ui/table.js";

/** @import { Snapshot, SnapshotList } from "../api/documents.js" */

const PERIODS = ["hourly", "daily", "weekly", "monthly"];

/** Resolves when the dialog closes. @param {string} bucket */
export function showSnapshots(bucket) {
  const [route, closed] = [`buckets/${bucket}/snapshots`, new AbortController()];
  const { element, thenReload } = table({
    route,
    signal: closed.signal,
    isReversed: true,
    empty: emptyState("camera", "No snapshots", "A snapshot keeps the whole bucket as it is now, and copies no data."),
    cells: (/** @type {Snapshot} */ { name, locked_until_millis: until, ...snapshot }) => ({
      Name: h(
        "div",
        "row wrap tight",
        h("a", { href: folderUrl(`/${bucket}@${name}`) }, name),
        until !== null && badge(`Locked until ${date(until)}`, "warn"),
      ),
      Taken: date(snapshot.created_millis),
      Files: snapshot.files.toLocaleString(),
      Size: bytes(snapshot.bytes),
      "Held only by it": bytes(snapshot.exclusive_bytes),
    }),
    actions: (it) => (it.locked_until_millis ? [] : [[`Delete ${it.name}`, "trash", () => remove(route, it)]]),
  });
  const toolbar = h("div", "row wrap");
  async function showSchedule() {
    /** @type {SnapshotList} */
    const { schedule, overdue } = await get(route);
    const edit = () => editSchedule(bucket, schedule).then(showSchedule);
    fill(
      toolbar,
      h("span", "muted", `Schedule: ${schedule.replaceAll("=", " ").replaceAll(",", ", ")}`),
      overdue && badge("Overdue", "bad"),
      h("span", "grow"),
      button("Edit schedule", thenReload(edit)),
      createButton("Take snapshot", thenReload(take)),
    );
  }
  function take() {
    const [name, until] = [input({ placeholder: "The current time" }), input({ type: "datetime-local" })];
    const lock = field("Lock until", until, "Optional. Before this time nobody can delete it, or shorten the lock.");
    const submit = () =>
      send("POST", route, { name: name.value.trim() || null, locked_until_millis: Date.parse(until.value) || null });
    return ask({ title: `New snapshot of ${bucket}`, action: "Take", fields: [field("Name", name), lock], submit });
  }
  // The table shows a failure of the same request.
  showSchedule().catch(() => {});
  const dialog = openDialog(`Snapshots of ${bucket}`, toolbar, element);
  dialog.classList.add("snapshots");
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(closed.abort())));
}

/** @param {string} route @param {Snapshot} snapshot */
function remove(route, { name, exclusive_bytes }) {
  const text = `This cannot be undone. It frees ${bytes(exclusive_bytes)} of files that only this snapshot holds.`;
  return confirmAction("Delete", `the snapshot ${name}`, text, () => send("DELETE", `${route}/${name}`));
}

/** @param {string} bucket @param {string} schedule For example `hourly=24,daily=30`. */
function editSchedule(bucket, schedule) {
  const before = new URLSearchParams(schedule.replaceAll(",", "&"));
  const counts = PERIODS.map((name) =>
    input({ name, type: "number", min: 0, placeholder: "None", value: before.get(name) ?? "" }),
  );
  const help = "How many snapshots of each period are kept. Older ones of that period are deleted.";
  const snapshots = () => counts.map(({ name, valueAsNumber }) => `${name}=${valueAsNumber || 0}`).join();
  return ask({
    title: `Schedule of ${bucket}`,
    action: "Save",
    fields: [h("p", "muted", help), ...counts.map((count) => field(capitalize(count.name), count))],
    submit: () => send("PATCH", `buckets/${bucket}`, { snapshots: snapshots() }),
  });
}
