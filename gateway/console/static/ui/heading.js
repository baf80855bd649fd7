// The title of a page, with its actions.

import { h } from "./dom.js";

/** @import { Child } from "./dom.js" */

/** @param {string} title @param {Child} subtitle @param {Child[]} actions */
export function heading(title, subtitle, ...actions) {
  document.title = `${title} · DBFS`;
  return h("div", "heading row wrap", h("div", {}, h("h1", {}, title), h("div", "muted", subtitle)), ...actions);
}
