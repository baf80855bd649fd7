// A card with one row for each item of the status.

import { h } from "../ui/dom.js";

/** @template T @typedef {[string, (item: T) => import("../ui/dom.js").Child][]} Columns */

/** @template T @param {string} title @param {Columns<T>} columns @param {T[]} items */
export function statusTable(title, columns, items) {
  /** @param {T} item */
  const row = (item) => h("tr", {}, ...columns.map(([label, cell]) => h("td", { "data-label": label }, cell(item))));
  const header = h("tr", {}, ...columns.map(([label]) => h("th", {}, label)));
  return h(
    "section",
    { class: "card table", tabindex: 0 },
    h("h2", "padded", title),
    h("table", {}, h("thead", {}, header), h("tbody", {}, ...items.map(row))),
  );
}
