// The files and folders that other users have shared with the user or with their groups.

import { presetOf } from "../access/rights.js";
import { get, hasStatus } from "../api/http.js";
import { folderUrl, nameOf, parentOf } from "../api/paths.js";
import { iconButton } from "../ui/buttons.js";
import { fill, h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { choose } from "../uploads/sources.js";
import { pathLabel } from "./kinds.js";

/** @import { Entry, Grant } from "../api/documents.js" */

/** @param {import("../router.js").Context} context */
export function sharedWithMePage({ queue, signal }) {
  /** A grant names only a path. @type {Map<string, Promise<Entry>>} */
  const entries = new Map();

  /** The user may be unable to upload into the file's folder. @param {string} path */
  async function replace(path) {
    const [chosen] = (await choose("files")).files;
    if (chosen) queue.add([{ path, file: chosen.file }]);
  }

  /** @param {Grant} grant */
  function nameCell({ path, rights }) {
    const name = nameOf(path);
    // The folder page also opens a file.
    const link = h("a", { href: folderUrl(path) }, pathLabel(name, "directory"));
    const cell = h("div", "row", link);
    const entry = entries.get(path) ?? get("stat", { path }, signal);
    entries.set(path, entry);
    entry.then(
      ({ kind }) => {
        fill(link, pathLabel(name, kind));
        if (kind === "file" && rights.includes("write"))
          cell.append(iconButton(`Replace ${name}`, "upload", () => replace(path)));
      },
      (error) => hasStatus(error, 404) && rights.includes("list") && cell.append(badge("Moved or deleted", "warn")),
    );
    return cell;
  }

  const { element } = table({
    route: "grants",
    query: { held: true },
    signal,
    empty: emptyState("group", "Nothing is shared with you", "Files and folders that others share appear here."),
    cells: (/** @type {Grant} */ grant) => ({
      Name: nameCell(grant),
      Location: h("span", "path", parentOf(grant.path)),
      "Shared with": grant.group ? `Group ${grant.group}` : "You",
      Access: presetOf(grant.rights).replace("Custom", `Custom: ${grant.rights.join(", ")}`),
    }),
  });
  return [heading("Shared with me", "What others have shared with you or your groups."), element];
}
