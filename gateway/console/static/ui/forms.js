// Labelled fields, and forms that show their own errors.

import { button } from "./buttons.js";
import { fill, h, uniqueId } from "./dom.js";
import { describe } from "./format.js";

/** @import { Attributes, Child } from "./dom.js" */

/** @param {Attributes} attributes */
export function input(attributes = {}) {
  return h("input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes });
}

/** @param {[value: string | number, label: string][]} options @param {string | number} [chosen] */
export function select(options, chosen) {
  const elements = options.map(([value, label]) => h("option", { value, selected: `${value}` === `${chosen}` }, label));
  return h("select", {}, ...elements);
}

/** @param {string} label @param {HTMLElement} control @param {string} [help] */
export function field(label, control, help) {
  control.id = uniqueId();
  const description = help && h("small", { id: uniqueId() }, help);
  if (description) control.setAttribute("aria-describedby", description.id);
  return h("div", "field stack tight", h("label", { for: control.id }, label), control, description);
}

export const checkbox = (checked = false) => h("input", { type: "checkbox", checked });

/** @param {HTMLInputElement} control @param {Child[]} label */
export const checkField = (control, ...label) => h("label", "row", control, ...label);

/** @param {string} label @param {string} value */
export function copyField(label, value) {
  const attributes = { id: uniqueId(), readonly: true };
  const text = value.includes("\n")
    ? h("textarea", { ...attributes, rows: value.trimEnd().split("\n").length, wrap: "off" }, value)
    : input({ ...attributes, value });
  const copy = button("Copy", async () => {
    text.select();
    // The clipboard API is missing on plain HTTP, except on loopback.
    if (navigator.clipboard) await navigator.clipboard.writeText(value);
    else if (!document.execCommand("copy")) return;
    fill(copy, "Copied");
  });
  copy.ariaLive = "polite";
  return h("div", "field stack tight", h("label", { for: text.id }, label), h("div", "row", text, copy));
}

/** @param {Child[]} fields @param {HTMLElement} buttons @param {() => unknown} submit */
export function form(fields, buttons, submit) {
  const failure = h("p", { class: "notice bad", role: "alert", hidden: true });
  const element = h("form", "stack", ...fields, failure, buttons);
  element.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    failure.hidden = true;
    try {
      await submit();
    } catch (error) {
      fill(failure, describe(error));
      failure.hidden = false;
    }
    element.ariaBusy = null;
  });
  return element;
}
