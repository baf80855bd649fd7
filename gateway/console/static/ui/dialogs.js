// Modal dialogs. The browser traps and restores the focus.

import { button, iconButton } from "./buttons.js";
import { h, uniqueId } from "./dom.js";
import { form } from "./forms.js";

/** @import { Child } from "./dom.js" */

/** @param {string} title @param {Child[]} content @returns {HTMLDialogElement} */
export function openDialog(title, ...content) {
  const id = uniqueId();
  const close = iconButton("Close", "close", () => dialog.close());
  const body = h("div", "stack", h("div", "row", h("h2", { id, class: "grow" }, title), close), ...content);
  const dialog = h("dialog", { "aria-labelledby": id }, body);
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  /** @type {HTMLElement | null} */ (dialog.querySelector("input, select, form button"))?.focus();
  return dialog;
}

/**
 * Shows a form until `submit` succeeds or the user cancels.
 * @param {{title: string, action: string, cancel?: string, style?: string,
 *   fields: Child[], submit?: () => unknown}} options
 * @returns {Promise<boolean>} Whether the form was submitted.
 */
export function ask({ title, action, cancel = "Cancel", style = "primary", fields, submit }) {
  const dismiss = button(cancel, () => dialog.close());
  const buttons = h("div", "row end", dismiss, h("button", `button ${style}`, action));
  const finish = async () => {
    await submit?.();
    dialog.close("submitted");
  };
  const dialog = openDialog(title, form(fields, buttons, finish));
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "submitted")));
}

/** @param {string} action @param {string} subject @param {string} consequence @param {() => unknown} submit */
export function confirmAction(action, subject, consequence, submit) {
  return ask({ title: `${action} ${subject}?`, action, style: "danger", fields: [h("p", {}, consequence)], submit });
}
