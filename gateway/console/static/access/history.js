// Edits a bucket's versioning, history limits and object lock.

import { ask } from "../ui/dialogs.js";
import { DAY_MILLIS } from "../ui/format.js";
import { checkbox, checkField, field, input, select } from "../ui/forms.js";
import { patchChanged } from "./changes.js";

/** @param {import("../api/documents.js").Bucket} before */
export function editHistory(before) {
  /** @type {[string, string]} */
  const inactive = before.versioning === "off" ? ["off", "Off"] : ["suspended", "Suspended"];
  const versioning = select([inactive, ["on", "On"]], before.versioning);
  versioning.disabled = before.object_lock;
  const lock = checkbox(before.object_lock);
  lock.disabled = before.object_lock;
  const age = before.keep_versions_for_millis;
  const count = input({ type: "number", min: 0, placeholder: "All", value: before.keep_versions ?? "" });
  const days = input({
    type: "number",
    min: 0,
    step: "any",
    placeholder: "Unlimited",
    value: age === null ? "" : age / DAY_MILLIS,
  });
  const help = before.object_lock
    ? "This bucket has object lock, so versioning stays on."
    : "Keeps replaced and deleted files, which count against quotas. Once on, it can only be suspended.";
  return ask({
    title: `Versioning of ${before.name}`,
    action: "Save",
    fields: [
      field("Versioning", versioning, help),
      field("Earlier versions to keep per file", count),
      field(
        "Days to keep earlier versions",
        days,
        "A version that exceeds either limit moves to the trash, or is deleted permanently if the trash is off.",
      ),
      checkField(lock, "Let S3 clients lock versions (cannot be undone)"),
    ],
    submit: () =>
      patchChanged(`buckets/${before.name}`, before, {
        versioning: versioning.value,
        keep_versions: count.value ? count.valueAsNumber : null,
        keep_versions_for_millis: days.value ? Math.round(days.valueAsNumber * DAY_MILLIS) : null,
        object_lock: lock.checked,
      }),
  });
}
