// Shows and edits sets of rights.

import { h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { capitalize } from "../ui/format.js";
import { checkbox, checkField } from "../ui/forms.js";

const RIGHTS = {
  list: "browse and search",
  read: "download",
  write: "upload and replace",
  delete: "also permanently",
  manage: "change grants",
};

/** @type {Record<string, string[]>} */
export const PRESETS = { Viewer: ["list", "read"], Editor: ["list", "read", "write", "delete"] };

/** @param {string[]} rights In the order of the API. */
export const presetOf = (rights) => Object.keys(PRESETS).find((name) => `${PRESETS[name]}` === `${rights}`) ?? "Custom";

/** @param {string[]} rights */
export const rightBadges = (rights) => h("div", "row wrap tight", ...rights.map((right) => badge(right, "accent")));

/** @param {string[]} initial */
export function rightsField(initial) {
  const choices = Object.entries(RIGHTS).map(([right, help]) => ({
    right,
    help,
    box: checkbox(initial.includes(right)),
  }));
  const labels = choices.map(({ right, help, box }) => checkField(box, capitalize(right), h("small", {}, help)));
  return {
    element: h("fieldset", "stack tight", h("legend", {}, "Rights"), ...labels),
    chosen: () => choices.filter(({ box }) => box.checked).map(({ right }) => right),
    /** Everyone can have only two of the rights. @param {boolean} isPublic */
    restrict(isPublic) {
      for (const { box } of choices.filter(({ right }) => right !== "list" && right !== "read")) {
        box.disabled = isPublic;
        box.checked &&= !isPublic;
      }
    },
  };
}
