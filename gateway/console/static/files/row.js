// The rows of a listing. In the grid view, the style sheet shows the same rows as tiles.

import { folderUrl, nameOf, parentOf } from "../api/paths.js";
import { iconButton, menuButton } from "../ui/buttons.js";
import { fill, h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { bytes, count, date } from "../ui/format.js";
import { icon } from "../ui/icons.js";
import { commandsFor, menuOf, share } from "./commands.js";
import { acceptEntries } from "./drag.js";
import { canShare } from "./entries.js";
import { fileIcon } from "./kinds.js";
import { lockBadge } from "./locks.js";
import { publicBadge } from "./public.js";
import { showThumbnail } from "./thumbnails.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { Listing } from "./listing.js" */

const COLUMN_CLASSES = ["box", "title row", "size", "modified clip", "optional clip", "tools row end"];

/** @param {string} style @param {string} role @param {import("../ui/dom.js").Child[][]} contents */
function row(style, role, contents) {
  const cells = contents.map((content, index) => h("div", { role, class: COLUMN_CLASSES[index] }, ...content));
  return h("div", { class: style, role: "row" }, ...cells);
}

/** @param {Listing} listing */
export function headRow(listing) {
  const all = h("input", { type: "checkbox", "aria-label": "Select all" });
  all.onchange = () => (all.checked ? listing.selectAll() : listing.selection.set([]));
  const sorters = ["Name", "Size", "Modified"].map((label) => {
    const sort = label.toLowerCase();
    // The largest and the newest files are usually the wanted ones.
    const onclick = () =>
      listing.setView({ sort, descending: listing.view.sort === sort ? !listing.view.descending : sort !== "name" });
    return h("button", { class: "sorter", value: sort, onclick }, label, icon("down"));
  });
  const switcher = iconButton("Grid view", "grid", () => listing.setView({ grid: !listing.view.grid }));
  const element = row("entry head", "columnheader", [
    [all, h("span", "visually-hidden", "Selection")],
    ...sorters.map((sorter) => [sorter]),
    ["Owner"],
    [h("span", "visually-hidden", "Actions"), switcher],
  ]);
  /** @param {boolean} isSorted @param {number} selected @param {number} [total] */
  function paint(isSorted, selected, total) {
    const { sort, descending, grid } = listing.view;
    all.checked = selected === total;
    all.indeterminate = selected > 0 && !all.checked;
    all.disabled = listing.folder?.path === "/";
    switcher.title = switcher.ariaLabel = grid ? "List view" : "Grid view";
    if (switcher.value !== `${grid}`) fill(switcher, icon(grid ? "menu" : "grid"));
    switcher.value = `${grid}`;
    for (const { parentElement: header, value } of sorters)
      if (header) header.ariaSort = isSorted && value === sort ? (descending ? "descending" : "ascending") : null;
  }
  return { element, paint };
}

/** @param {Listing} listing @param {number} index */
export function entryRow(listing, index) {
  const { selection, folder, view } = listing;
  const entry = /** @type {Entry} */ (selection.entries[index]);
  const { path, kind, details } = entry;
  const name = nameOf(path);
  const symbol = fileIcon(name, kind);
  const opener = h(
    kind === "file" ? "button" : "a",
    { class: "name row", title: path, ...(kind !== "file" && { href: folderUrl(path), draggable: "false" }) },
    symbol,
    h("span", "grow", h("span", "clip", name), !folder && h("small", "clip", parentOf(path))),
  );
  const marks = h(
    "span",
    "marks row",
    entry.lost && badge("Lost", "bad"),
    lockBadge(listing.locks, path),
    sharedBadge(entry),
    publicBadge(listing.exposureOf(path)),
  );
  const size = entry.size ?? details?.bytes;
  const files = typeof details?.files === "number" && count(details.files, "file");
  const menu = () => menuOf(commandsFor(selection.around(entry), listing));
  const element = row("entry", "gridcell", [
    [h("input", { type: "checkbox", "aria-label": `Select ${name}`, disabled: kind === "bucket" })],
    [opener, marks],
    [typeof size === "number" && h("span", { title: files }, bytes(size))],
    [date(entry.mtime_millis)],
    [entry.owner],
    [
      canShare(entry) && iconButton(`Share ${name}`, "link", () => share(entry), "optional"),
      menuButton(`Actions for ${name}`, menu),
    ],
  ]);
  element.ariaRowIndex = String(index + 2);
  element.draggable = kind !== "bucket";
  if (kind !== "file") acceptEntries(element, () => entry);
  else if (view.grid) showThumbnail(symbol, entry);
  paintRow(element, selection, index);
  return element;
}

/** Only the cursor's row is in the tab order. @param {HTMLElement} row @param {Listing["selection"]} selection @param {number} index */
export function paintRow(row, { entries, paths, cursor }, index) {
  const isSelected = paths.has(entries[index]?.path ?? "");
  row.ariaSelected = String(isSelected);
  for (const control of row.querySelectorAll("input, .name, .button")) {
    control.setAttribute("tabindex", index === Math.max(cursor, 0) ? "0" : "-1");
    if (control instanceof HTMLInputElement) control.checked = isSelected;
  }
}

/** @param {Entry} entry */
function sharedBadge({ details }) {
  const ways = [details?.granted && "with people", details?.linked && "by a link"].filter(Boolean);
  return ways.length > 0 && Object.assign(badge("Shared", "accent"), { title: `Shared ${ways.join(" and ")}` });
}
