// The rows of a listing.

import { folderUrl, nameOf, parentOf } from "../api/paths.js";
import { iconButton, menuButton } from "../ui/buttons.js";
import { h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { bytes, date } from "../ui/format.js";
import { download, move, remove, rename } from "./actions.js";
import { fileIcon } from "./kinds.js";
import { publicBadge, showPublicUrl } from "./public.js";
import { share } from "./shares.js";
import { showVersions } from "./versions.js";
import { openViewer } from "./viewer.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { MenuItem } from "../ui/buttons.js" */

const COLUMN_CLASSES = ["", "", "size", "optional clip", "optional clip", ""];

/** @param {string} style @param {string} role @param {import("../ui/dom.js").Child[]} contents */
function row(style, role, contents) {
  const cells = contents.map((content, index) => h("div", { role, class: COLUMN_CLASSES[index] }, content));
  return h("div", { class: style, role: "row" }, ...cells);
}

/** @param {HTMLElement} selectAll */
export function headRow(selectAll) {
  const selection = h("div", {}, selectAll, h("span", "visually-hidden", "Selection"));
  const actions = h("span", "visually-hidden", "Actions");
  return row("entry head", "columnheader", [selection, "Name", "Size", "Modified", "Owner", actions]);
}

/**
 * @param {Entry} entry
 * @param {{selected: boolean, showFolder: boolean, exposure: import("./public.js").Exposure,
 *   onToggle: () => void, onChange: () => unknown}} options
 */
export function entryRow(entry, { selected, showFolder, exposure, onToggle, onChange }) {
  const { path, kind } = entry;
  const name = nameOf(path);
  const box = h("input", { type: "checkbox", checked: selected, "aria-label": `Select ${name}`, onchange: onToggle });
  box.disabled = kind === "bucket";
  const opener =
    kind === "file"
      ? h("button", { onclick: () => openViewer(entry, exposure.read) })
      : h("a", { href: folderUrl(path) });
  const folder = showFolder && h("small", "clip", parentOf(path));
  opener.className = "name row";
  opener.append(fileIcon(name, kind), h("span", { class: "grow", title: path }, h("span", "clip", name), folder));
  if (entry.lost) opener.append(badge("Lost", "bad"));
  opener.append(publicBadge(exposure) || "");
  const actions = h(
    "div",
    "row end",
    iconButton(`Share ${name}`, "link", () => share(entry), "optional"),
    menuButton(`Actions for ${name}`, () => menuItems(entry, showFolder, exposure.read, onChange)),
  );
  const size = entry.size === undefined ? "" : bytes(entry.size);
  return row("entry", "cell", [box, opener, size, date(entry.modified_millis), entry.owner, actions]);
}

/**
 * @param {Entry} entry @param {boolean} showFolder @param {boolean} isPublic @param {() => unknown} onChange
 * @returns {MenuItem[]}
 */
function menuItems(entry, showFolder, isPublic, onChange) {
  /** @type {MenuItem[]} */
  const items = [
    [entry.kind === "file" ? "Download" : "Download as zip", "download", () => download(entry)],
    ["Share", "link", () => share(entry)],
  ];
  if (isPublic) items.push(["Public URL", "globe", () => showPublicUrl(entry)]);
  if (entry.kind === "file") items.push(["Versions", "clock", () => showVersions(entry.path).then(onChange)]);
  if (showFolder) items.push(["Open folder", "folder", () => location.assign(folderUrl(parentOf(entry.path)))]);
  if (entry.kind === "bucket") return items;
  return [
    ...items,
    ["Rename", "edit", () => rename(entry).then(onChange)],
    ["Move", "move", () => move([entry]).then(onChange)],
    ["Delete", "trash", () => remove([entry]).then(onChange)],
  ];
}
