// Edits a bucket's rules for its trash and its share links.

import { ask } from "../ui/dialogs.js";
import { DAY_MILLIS } from "../ui/format.js";
import { checkbox, checkField, field, input } from "../ui/forms.js";
import { patchChanged } from "./changes.js";

/** @param {number | null} millis @param {string} placeholder */
const daysInput = (millis, placeholder) =>
  input({ type: "number", min: 0, step: "any", placeholder, value: millis === null ? "" : millis / DAY_MILLIS });

/** @param {HTMLInputElement} days */
const toMillis = (days) => (days.value ? Math.round(days.valueAsNumber * DAY_MILLIS) : null);

/** @param {import("../api/documents.js").Bucket} before */
export function editTrashAndLinks(before) {
  const [period, linkAge] = [
    daysInput(before.trash_millis, "Default"),
    daysInput(before.link_max_age_millis, "Unlimited"),
  ];
  period.required = before.trash_millis !== null;
  const [strict, links] = [checkbox(before.trash_strict ?? true), checkbox(before.links ?? true)];
  return ask({
    title: `Trash and links of ${before.name}`,
    action: "Save",
    fields: [
      field("Days in the trash", period, "0 turns the trash off. Earlier items get only a longer period."),
      checkField(strict, "Strict trash: refuse writes over a quota instead of purging the oldest items"),
      checkField(links, "Allow share links"),
      field("Maximum days of a link", linkAge),
    ],
    submit: () =>
      patchChanged(`buckets/${before.name}`, before, {
        trash_millis: toMillis(period),
        trash_strict: strict.checked,
        links: links.checked,
        link_max_age_millis: toMillis(linkAge),
      }),
  });
}
