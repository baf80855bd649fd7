// Maps the URL's fragment, `#/PAGE/PATH?QUERY`, to a page.

import { auditPage } from "./access/audit.js";
import { bucketsPage } from "./access/buckets.js";
import { grantsPage } from "./access/grants.js";
import { groupsPage } from "./access/groups.js";
import { keysPage } from "./access/keys.js";
import { usersPage } from "./access/users.js";
import { folderUrl, withoutOpenFile } from "./api/paths.js";
import { activityPage } from "./cluster/activity.js";
import { clusterPage } from "./cluster/page.js";
import { storesPage } from "./cluster/stores.js";
import { folderPage, uploadTo } from "./files/folder.js";
import { quotasPage } from "./files/quotas.js";
import { searchPage } from "./files/search.js";
import { sharedWithMePage } from "./files/shared-with-me.js";
import { sharesPage } from "./files/shares.js";
import { trashPage } from "./files/trash.js";
import { usagePage } from "./files/usage.js";
import { fill, h } from "./ui/dom.js";
import { toast } from "./ui/feedback.js";
import { heading } from "./ui/heading.js";
import { acceptDrops } from "./uploads/sources.js";

/** @import { Child } from "./ui/dom.js" */
/** @import { IconName } from "./ui/icons.js" */
/** @import { UploadQueue } from "./uploads/queue.js" */
/** @typedef {{user: string, isAdmin: boolean, hasPassword: boolean, queue: UploadQueue}} Account */
/** @typedef {Account & {path: string, query: URLSearchParams, signal: AbortSignal}} Context */
/**
 * @typedef {object} Page
 * @property {string} id
 * @property {string} label
 * @property {IconName} symbol
 * @property {(context: Context) => Child[]} render The context's signal aborts when the user leaves the page.
 * @property {true} [admin] Only administrators see the link.
 */

/** The pages by section of the navigation. @type {Record<string, Page[]>} */
export const SECTIONS = {
  Storage: [
    { id: "files", label: "Files", symbol: "folder", render: folderPage },
    { id: "shared", label: "Shared with me", symbol: "group", render: sharedWithMePage },
    { id: "search", label: "Search", symbol: "search", render: searchPage },
    { id: "usage", label: "Usage", symbol: "chart", render: usagePage },
    { id: "quotas", label: "Quotas", symbol: "gauge", render: quotasPage },
    { id: "shares", label: "Share links", symbol: "link", render: sharesPage },
    { id: "trash", label: "Trash", symbol: "trash", render: trashPage },
    { id: "buckets", label: "Buckets", symbol: "bucket", render: bucketsPage },
    { id: "stores", label: "Key-value stores", symbol: "database", render: storesPage },
  ],
  System: [
    { id: "cluster", label: "Cluster", symbol: "server", render: clusterPage },
    { id: "activity", label: "Activity", symbol: "pulse", render: activityPage },
  ],
  Access: [
    { id: "users", label: "Users", symbol: "user", render: usersPage, admin: true },
    { id: "groups", label: "Groups", symbol: "group", render: groupsPage },
    { id: "grants", label: "Grants", symbol: "shield", render: grantsPage },
    { id: "keys", label: "Access keys", symbol: "key", render: keysPage },
    { id: "audit", label: "Audit log", symbol: "clock", render: auditPage, admin: true },
  ],
};

export function currentRoute() {
  const [, id = "", path = "", query] = /^#\/([^/?]*)([^?]*)(.*)$/.exec(location.hash) ?? [];
  try {
    return {
      id: id || "files",
      path: decodeURIComponent(path).replace(/\/+$/, "") || "/",
      query: new URLSearchParams(query),
    };
  } catch {
    return { id: "", path: "/", query: new URLSearchParams() };
  }
}

/** Returns a function that renders the current page again. @param {Account} account @param {HTMLElement} main */
export function startRouter(account, main) {
  let visit = new AbortController();
  function show() {
    if (location.hash.length < 3) history.replaceState(null, "", folderUrl(`/${account.user}`));
    visit.abort();
    visit = new AbortController();
    const route = currentRoute();
    const page = Object.values(SECTIONS)
      .flat()
      .find(({ id }) => id === route.id);
    const content = page?.render({ ...account, ...route, signal: visit.signal }) ?? [
      heading("Page not found", "Choose a page from the navigation."),
    ];
    fill(main, h("div", "page stack", ...content));
    main.scrollTop = 0;
  }
  addEventListener("hashchange", ({ oldURL, newURL }) => {
    // The viewer opens and closes over a page that stays.
    if (oldURL !== newURL && withoutOpenFile(oldURL) === withoutOpenFile(newURL)) return;
    document.querySelectorAll("dialog").forEach((dialog) => dialog.close());
    show();
    main.focus();
  });
  acceptDrops((dropped) => {
    const { id, path } = currentRoute();
    if (id === "files" && path !== "/") return uploadTo(account.queue, path, dropped);
    return toast("Open a bucket or a folder first, then drop the files there.", "warn");
  });
  show();
  return show;
}
