// Warns about the share links and grants that a move breaks. It uses only lists that the user may read.

import { get } from "../api/http.js";
import { Pages } from "../api/pages.js";
import { contains, parentOf } from "../api/paths.js";
import { h } from "../ui/dom.js";
import { count } from "../ui/format.js";

/** @import { Entry, Explanation } from "../api/documents.js" */

/** Returns a notice, or false if the move breaks nothing. @param {Entry[]} entries */
export async function moveWarning(entries) {
  let path = entries[0]?.path ?? "/";
  while (!entries.every((entry) => contains(path, entry.path))) path = parentOf(path);

  /** @param {string} route */
  async function countAffected(route) {
    /** @type {Pages<{path: string}>} */
    const pages = new Pages(route, { path }, AbortSignal.timeout(5000));
    await pages.load(Infinity);
    return pages.items.filter((item) => entries.some((entry) => contains(entry.path, item.path))).length;
  }

  // A failed request must not prevent the move.
  const [links, grants, own] = await Promise.all([
    countAffected("shares").catch(() => null),
    countAffected("grants").catch(() => null),
    /** @type {Promise<Explanation>} */ (get("grants/explain", { path })).catch(() => null),
  ]);
  const isComplete = links !== null && grants !== null && own?.rights.includes("manage");
  const sentences = [
    links && `This permanently ends ${count(links, "share link")}.`,
    grants && `${count(grants, "grant")} will stay at the old path and no longer apply to these files.`,
    !isComplete && "Share links and grants that you cannot see, if any, do not follow the move.",
  ].filter(Boolean);
  return sentences.length > 0 && h("p", "notice warn", sentences.join(" "));
}
