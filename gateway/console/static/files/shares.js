// The dialog that shares a file, folder or bucket, and the page of all share links.

import { get } from "../api/http.js";
import { Pages } from "../api/pages.js";
import { bucketOf, contains, nameOf } from "../api/paths.js";
import { openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { emptyState, errorState, loading } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { duration } from "../ui/format.js";
import { input } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { pathLabel } from "./kinds.js";
import { linkBadges, linksSection, revoke } from "./share-links.js";
import { peopleSection } from "./share-people.js";

/** @import { Bucket, Explanation, Share } from "../api/documents.js" */
/**
 * @typedef {object} Sharing What the sections of the dialog know about the shared entry.
 * @property {string} path
 * @property {boolean} isFile
 * @property {string} user The caller.
 * @property {string[]} rights The caller's rights, without those that everyone has.
 * @property {Bucket | undefined} bucket
 * @property {<T extends {path: string}>(route: string, query?: import("../api/http.js").Query) => Promise<T[]>} covering
 *   Lists the grants or links at the path and its ancestors.
 * @property {() => unknown} onChange
 */

/** @param {{path: string, kind: string}} entry @param {() => unknown} onChange Runs after each change. */
export async function openShareDialog({ path, kind }, onChange = () => {}) {
  const content = h("div", "stack", loading());
  const dialog = openDialog(`Share ${nameOf(path)}`, content);
  dialog.classList.add("sharing");
  const closing = new AbortController();
  dialog.addEventListener("close", () => closing.abort());
  const bucketName = bucketOf(path);

  /** @type {Sharing["covering"]} */
  async function covering(route, query) {
    const pages = new Pages(route, { path: `/${bucketName}`, ...query }, closing.signal);
    await pages.load(Infinity);
    return pages.items.filter((item) => contains(item.path, path));
  }

  async function show() {
    try {
      /** @type {[Explanation, {items: Bucket[]}]} */
      const [own, buckets] = await Promise.all([get("grants/explain", { path }), get("buckets")]);
      const granted = own.grants.flatMap((grant) => (grant.everyone ? [] : grant.rights));
      const rights = own.admin || own.owner || own.owning_group ? own.rights : granted;
      const bucket = buckets.items.find(({ name }) => name === bucketName);
      const sharing = { path, isFile: kind === "file", user: own.user, rights, bucket, covering, onChange };
      fill(content, ...(await Promise.all([peopleSection(sharing), linksSection(sharing)])));
      content.querySelector("input")?.focus();
    } catch (error) {
      fill(content, errorState(error, show));
    }
  }
  await show();
}

/** @param {import("../router.js").Context} context */
export function sharesPage({ query, signal }) {
  const user = query.get("user");
  const { element } = table({
    route: "shares",
    query: user ? { user } : { path: query.get("path") || "/" },
    signal,
    empty: emptyState("link", "No share links", "Choose Share on a file or folder to create one."),
    cells: (/** @type {Share} */ link) => ({
      Path: pathLabel(link.path, link.directory ? "directory" : "file"),
      "Created by": link.user,
      Type: h("div", "row wrap tight", ...linkBadges(link)),
      Downloads: !link.upload && `${link.downloads}${link.max_downloads ? ` of ${link.max_downloads}` : ""}`,
      Expires: `in ${duration(link.expires_in_millis)}`,
    }),
    actions: (link) => [[`Revoke the link to ${link.path}`, "trash", () => revoke(link)]],
  });
  if (user) return [heading(`Share links of ${user}`, "Links for people without an account."), element];
  return [
    heading("Share links", "Your links, and all links to the paths that you manage."),
    filters(query, { path: ["At or below", input({ placeholder: "/" })] }),
    element,
  ];
}
