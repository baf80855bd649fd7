// Drags entries onto folders. A drag moves them, or copies them if Ctrl or Alt is held or they cannot be moved.

import { attempt } from "../ui/feedback.js";
import { canMove, canRead } from "./entries.js";
import { confirmTransfer, refusal } from "./transfer.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { Item } from "./entries.js" */

/** Tells these drags from those of local files, which are uploads. */
const TYPE = "application/x-dbfs-entries";

/** A target cannot read the data of a drag before the drop. @type {Entry[]} */
let dragged = [];

/** @param {DragEvent} event @param {Entry[]} entries */
export function startDrag(event, entries) {
  if (!event.dataTransfer || !entries.every(canRead)) return event.preventDefault();
  dragged = entries;
  event.dataTransfer.setData(TYPE, "entries");
  event.dataTransfer.effectAllowed = entries.every(canMove) ? "copyMove" : "copy";
}

/** @param {HTMLElement} element @param {() => Item} folder */
export function acceptEntries(element, folder) {
  /** @param {DragEvent} event @returns {import("./transfer.js").Transfer | false} */
  function accept(event) {
    if (!event.dataTransfer?.types.includes(TYPE) || dragged.length === 0) return false;
    const verb = event.ctrlKey || event.altKey || !dragged.every(canMove) ? "copy" : "move";
    if (refusal({ verb, entries: dragged }, folder())) return false;
    event.preventDefault();
    event.dataTransfer.dropEffect = verb;
    return { verb, entries: dragged };
  }
  element.ondragenter = element.ondragover = (event) => void element.classList.toggle("drop-target", !!accept(event));
  element.ondragleave = () => element.classList.remove("drop-target");
  element.ondrop = (event) => {
    element.classList.remove("drop-target");
    const transfer = accept(event);
    if (transfer) attempt(() => confirmTransfer(transfer, folder()));
  };
}

// Another tab's drag has the same type, and must not find entries here.
addEventListener("dragend", () => (dragged = []));
