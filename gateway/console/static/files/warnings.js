// Warns about the locks, share links and grants that a move or a deletion affects.

import { holder } from "../access/grants.js";
import { Pages } from "../api/pages.js";
import { commonAncestor, contains } from "../api/paths.js";
import { h } from "../ui/dom.js";
import { count } from "../ui/format.js";
import { can, statFolder } from "./entries.js";
import { LOOKUP_MILLIS_MAX, lockWarning } from "./locks.js";

/** @import { Entry, Grant } from "../api/documents.js" */

/** A larger selection keeps the details from its listing, which may be out of date. */
const REFRESHED_MAX = 20;
const NAMED_MAX = 5;
const SAVE_EXCEPTION =
  "If the new name marks a backup, such as .bak, links instead pass to a replacement that you upload within a minute.";

/** Returns notices, or false if nothing is affected. @param {"move" | "delete"} verb @param {Entry[]} entries */
export async function warningFor(verb, entries) {
  const notices = await Promise.all([lockWarning(entries.map(({ path }) => path)), sharingWarning(verb, entries)]);
  return notices.some(Boolean) && h("div", "stack tight", ...notices);
}

/** @param {"move" | "delete"} verb @param {Entry[]} entries */
async function sharingWarning(verb, entries) {
  const path = commonAncestor(entries.map((entry) => entry.path));

  /**
   * Null if the request fails, which must not prevent the change.
   * @template {{path: string}} T @param {string} route @returns {Promise<T[] | null>}
   */
  function listAffected(route) {
    /** @type {Pages<T>} */
    const pages = new Pages(route, { path }, AbortSignal.timeout(LOOKUP_MILLIS_MAX));
    return pages.load(Infinity).then(
      () => pages.items.filter((item) => entries.some((entry) => contains(entry.path, item.path))),
      () => null,
    );
  }

  /** @type {Promise<Grant[] | null>} */
  const listedGrants = listAffected("grants");
  const [links, grants, current] = await Promise.all([listAffected("shares"), listedGrants, refreshDetails(entries)]);
  const hasHiddenLinks = current.some(({ details }) => details?.hidden_links);
  const hasHiddenGrants = current.some(({ details }) => details?.hidden_grants);
  const ended = [
    links?.length && count(links.length, "share link"),
    hasHiddenLinks && "share links of other users",
  ].filter(Boolean);
  const staying = grants?.filter(({ share }) => !share) ?? [];
  const left = hasHiddenGrants ? "Grants" : staying.length > 0 && count(staying.length, "grant");
  const maySave = verb === "move" && ended.length > 0 && entries.some(({ kind }) => kind === "file");
  const isShared = grants?.some(({ share, paused }) => share && !paused);
  const sentences = [
    ended.length > 0 && `This permanently ends ${ended.join(", and ")}.`,
    maySave && SAVE_EXCEPTION,
    left && verb === "move" && `${left} will stay at the old path and no longer apply to these files.`,
    left && verb === "delete" && `${left} will remain, and apply to whatever next has that path${describe(staying)}.`,
    isShared && (verb === "move" ? "Shares follow a move within the bucket." : "Shares pause until a restore."),
    (links === null || grants === null) && "The check for share links and grants failed.",
  ].filter(Boolean);
  return sentences.length > 0 && h("p", "notice warn", sentences.join(" "));
}

/** Names the first few of `grants` after a colon. @param {Grant[]} grants */
function describe(grants) {
  const names = grants.slice(0, NAMED_MAX).map((grant) => `${holder(grant)} on ${grant.path}`);
  return names.length > 0 ? `: ${names.join(", ")}${grants.length > NAMED_MAX ? ", and more" : ""}` : "";
}

/** Nothing is hidden from a user who manages an entry. @param {Entry[]} entries */
async function refreshDetails(entries) {
  const unmanaged = entries.filter((entry) => !can(entry, "manage"));
  return unmanaged.length > REFRESHED_MAX ? unmanaged : Promise.all(unmanaged.map(({ path }) => statFolder(path)));
}
