// A row of filters whose values are kept in the URL, so that they survive a reload and can be bookmarked.

import { queryString } from "../api/http.js";
import { h } from "./dom.js";
import { field, form } from "./forms.js";

/**
 * @param {URLSearchParams} query
 * @param {Record<string, [label: string, control: HTMLInputElement | HTMLSelectElement]>} controls By parameter.
 */
export function filters(query, controls, action = "Filter") {
  const entries = Object.entries(controls);
  const fields = entries.map(([name, [label, control]]) => {
    control.value = query.get(name) ?? "";
    return field(label, control);
  });
  const element = form(fields, h("div", "row", h("button", "button", action)), () => {
    const values = Object.fromEntries(entries.map(([name, [, control]]) => [name, control.value.trim()]));
    const hash = location.hash.replace(/\?.*/, "") + queryString(values);
    if (hash === location.hash) dispatchEvent(new Event("hashchange"));
    else location.hash = hash;
  });
  element.className = "filters";
  return element;
}
