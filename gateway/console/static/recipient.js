// The page that the recipient of a share link sees. It needs no account.

import { hasStatus, Problem, queryString, request, sendBlob } from "./api/http.js";
import { encodePath } from "./api/paths.js";
import { hiddenSwitch, isShown, onlyHiddenFiles } from "./files/hidden.js";
import { fileIcon, kindOf, pathLabel } from "./files/kinds.js";
import { preview } from "./files/preview.js";
import { button } from "./ui/buttons.js";
import { fill, h } from "./ui/dom.js";
import { attempt, emptyState, errorState, loading, toasts } from "./ui/feedback.js";
import { bytes, count, date, describe, duration } from "./ui/format.js";
import { field, form, input } from "./ui/forms.js";
import { heading } from "./ui/heading.js";
import { brand, icon } from "./ui/icons.js";
import { acceptDrops, choose } from "./uploads/sources.js";

/** @import { LinkInfo } from "./api/documents.js" */
/** @import { LocalFiles } from "./uploads/sources.js" */

const ENTRIES_PER_PAGE = 200;
/** By status. @type {Record<number, string>} */
const UPLOAD_REFUSALS = {
  409: "This name is taken. Rename the file and try again.",
  507: "This file does not fit.",
};

/** The link, or an entry in its folder. */
const link = location.pathname.replace(/\/+$/, "");
const [, , secret, ...below] = link.split("/");
const card = h("div", "card stack", loading());
fill(document.body, h("main", "centred stack", brand(), card), toasts);
show();

/** @param {string | null} [page_token] @param {Record<string, string>} [headers] @returns {Promise<LinkInfo>} */
async function describeLink(page_token, headers) {
  return (await request(link + queryString({ info: true, limit: ENTRIES_PER_PAGE, page_token }), { headers })).json();
}

/** @param {LinkInfo} info */
function render(info) {
  fill(card, ...(info.kind === "upload" ? uploadView(info) : downloadView(info)));
}

async function show() {
  try {
    render(await describeLink());
  } catch (error) {
    const code = error instanceof Problem && error.code;
    if (code === "E_SHARE_PASSWORD") return askForPassword();
    const advice = "It has expired, reached its download limit or been revoked. Ask the sender for a new link.";
    let state = hasStatus(error, 401, 403, 404, 410) && emptyState("link", "This link no longer works", advice);
    if (below.length > 0 && code && ["E_NOT_FOUND", "E_DENIED", "E_PATH"].includes(code)) {
      const back = h("a", { class: "button", href: `/s/${secret}` }, "Open the link");
      state = emptyState("folder", "Not found", "The link has no such file or folder.", back);
    }
    fill(card, h("h1", "visually-hidden", "Shared link"), state || errorState(error, show));
  }
}

/** The gateway answers the right password with a cookie, which covers all later requests. */
function askForPassword() {
  const password = input({ type: "password", required: true });
  async function submit() {
    const credentials = btoa(String.fromCharCode(...new TextEncoder().encode(`:${password.value}`)));
    try {
      render(await describeLink(null, { Authorization: `Basic ${credentials}` }));
    } catch (error) {
      password.select();
      throw error;
    }
  }
  const title = heading("This link needs a password", "Ask the sender if you do not have it.");
  fill(card, title, form([field("Password", password)], h("button", "button primary", "Open"), submit));
  password.focus();
}

/** @param {LinkInfo} info */
function downloadView({ name, link_name, kind, size, expires_in_millis, downloads_left, entries }) {
  const isLimited = typeof downloads_left === "number";
  const facts = [kind === "file" ? bytes(size ?? 0) : "Folder", `Expires in ${duration(expires_in_millis)}`];
  if (isLimited) facts.push(`${count(downloads_left, "download")} left`);
  const label = kind === "file" ? "Download" : "Download as zip";
  const download = h("a", { class: "button primary", href: `${link}?download=true` }, icon("download"), label);
  const crumbs = below.length > 0 && breadcrumbs(link_name);
  if (entries) return [crumbs, heading(name, facts.join(" · "), download), folderView(entries)];
  // A preview would use up a download, and a frame for a PDF would receive this page instead of the file.
  if (isLimited || ["file", "pdf"].includes(kindOf(name))) {
    return [crumbs, fileIcon(name, kind), heading(name, facts.join(" · ")), download];
  }
  return [crumbs, heading(name, facts.join(" · "), download), preview(name, size ?? 0, link)];
}

/** @param {string} top The name of the shared folder. */
function breadcrumbs(top) {
  const crumbs = [top, ...below.map(decodeURIComponent)].flatMap((name, depth) => [
    depth > 0 && icon("right"),
    h("a", { class: "clip", href: ["/s", secret, ...below.slice(0, depth)].join("/") }, name),
  ]);
  return h("nav", { class: "crumbs row wrap", "aria-label": "Path" }, ...crumbs);
}

/** @param {NonNullable<LinkInfo["entries"]>} page */
function folderView(page) {
  if (page.items.length === 0 && !page.next_page_token)
    return emptyState("folder", "This folder is empty", "It has no files yet.");
  const body = h("tbody");
  const labels = ["Name", "Size", "Modified", h("span", "visually-hidden", "Actions")].map((text) => h("th", {}, text));
  const list = h("div", "card table", h("table", {}, h("thead", {}, h("tr", {}, ...labels)), body));
  const paintSwitch = hiddenSwitch(show);
  let hidden = 0;
  const more = button("Show more", async () => {
    const first = body.rows.length;
    await loadMore();
    body.rows[first]?.querySelector("a")?.focus();
  });
  async function loadMore() {
    const shown = page;
    const next = (await describeLink(shown.next_page_token)).entries;
    if (next && page === shown) await append((page = next));
  }
  /** @param {typeof page} loaded */
  async function append({ items, next_page_token }) {
    const kept = items.filter(({ name, kind }) => isShown({ path: name, kind }));
    body.append(...kept.map(entryRow));
    hidden += items.length - kept.length;
    paintSwitch(hidden);
    more.hidden = !next_page_token;
    if (kept.length === 0 && next_page_token) await loadMore();
    else if (body.rows.length === 0 && hidden > 0) fill(list, onlyHiddenFiles());
  }
  attempt(() => append(page));
  return h("div", "stack", list, more, paintSwitch(hidden));
}

/** @param {NonNullable<LinkInfo["entries"]>["items"][number]} entry */
function entryRow({ name, kind, size, mtime_millis }) {
  const href = `${link}/${encodeURIComponent(name)}`;
  const save = { class: "button quiet", href: `${href}?download=true`, "aria-label": `Download ${name}` };
  const cells = [
    h("td", {}, h("a", { href }, pathLabel(name, kind))),
    h("td", { "data-label": "Size" }, typeof size === "number" && bytes(size)),
    h("td", { "data-label": "Modified" }, date(mtime_millis)),
    h("td", "actions", h("div", "row end grow", h("a", save, icon("download")))),
  ];
  return h("tr", {}, ...cells);
}

/** @param {LinkInfo} info */
function uploadView({ name, expires_in_millis }) {
  const list = h("ul", { class: "stack", "aria-live": "polite" });
  let previous = Promise.resolve();
  /** @param {Promise<LocalFiles>} chosen */
  async function receive(chosen) {
    for (const { path, file } of (await chosen).files) {
      const { element, start } = uploadRow(path, file);
      list.append(element);
      previous = previous.then(start);
    }
  }
  acceptDrops(receive);
  addEventListener("beforeunload", (event) => list.querySelector("progress") && event.preventDefault());
  const pick = button("Choose files", () => receive(choose("files")), { style: "primary" });
  const zone = emptyState("upload", "Drop files here", "Others with this link cannot see your files.", pick);
  return [
    heading(`Send files to ${name}`, `Expires in ${duration(expires_in_millis)}`),
    h("div", "dropzone", zone),
    list,
  ];
}

/** @param {string} path @param {File} file */
function uploadRow(path, file) {
  const bar = h("progress", { class: "accent", value: 0, max: file.size || 1, "aria-label": file.name });
  async function start() {
    try {
      await sendBlob("PUT", `${link}/${encodePath(path)}`, file, { onProgress: (sent) => (bar.value = sent) });
      bar.replaceWith(h("small", "good", `Uploaded · ${bytes(file.size)}`));
    } catch (error) {
      const reason = (error instanceof Problem && UPLOAD_REFUSALS[error.status]) || describe(error);
      bar.replaceWith(h("small", "bad", reason));
    }
  }
  const text = h("div", "grow", h("span", "clip", path), bar);
  return { element: h("li", "transfer row", fileIcon(file.name), text), start };
}
