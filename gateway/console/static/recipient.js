// The page that the recipient of a share link sees. It needs no account.

import { hasStatus, request, sendBlob } from "./api/http.js";
import { encodePath } from "./api/paths.js";
import { fileIcon, kindOf } from "./files/kinds.js";
import { preview } from "./files/preview.js";
import { button } from "./ui/buttons.js";
import { fill, h } from "./ui/dom.js";
import { emptyState, errorState, loading, toasts } from "./ui/feedback.js";
import { bytes, count, describe, duration } from "./ui/format.js";
import { heading } from "./ui/heading.js";
import { brand, icon } from "./ui/icons.js";
import { acceptDrops, choose } from "./uploads/sources.js";

/** @import { LinkInfo } from "./api/documents.js" */
/** @import { LocalFiles } from "./uploads/sources.js" */

const link = location.pathname.replace(/\/$/, "");
const card = h("div", "card stack", loading());
fill(document.body, h("main", "centred stack", brand(), card), toasts);
show();

async function show() {
  try {
    /** @type {LinkInfo} */
    const info = await (await request(`${link}?info=true`)).json();
    fill(card, ...(info.kind === "upload" ? uploadView(info) : downloadView(info)));
  } catch (error) {
    const advice = "It has expired, reached its download limit or been revoked. Ask the sender for a new link.";
    const ended = hasStatus(error, 401, 403, 404, 410) && emptyState("link", "This link no longer works", advice);
    fill(card, h("h1", "visually-hidden", "Shared link"), ended || errorState(error, show));
  }
}

/** @param {LinkInfo} info */
function downloadView({ name, kind, size, expires_in_millis, downloads_left }) {
  const isLimited = typeof downloads_left === "number";
  const facts = [kind === "file" ? bytes(size ?? 0) : "Folder", `Expires in ${duration(expires_in_millis)}`];
  if (isLimited) facts.push(`${count(downloads_left, "download")} left`);
  const label = kind === "file" ? "Download" : "Download as zip";
  const download = h("a", { class: "button primary", href: `${link}?download=true` }, icon("download"), label);
  // A preview would use up a download, and a frame for a PDF would receive this page instead of the file.
  if (isLimited || kind !== "file" || ["file", "pdf"].includes(kindOf(name))) {
    return [fileIcon(name, kind), heading(name, facts.join(" · ")), download];
  }
  return [heading(name, facts.join(" · "), download), preview(name, size ?? 0, link)];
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
      const reason = hasStatus(error, 409) ? "This name is taken. Rename the file and try again." : describe(error);
      bar.replaceWith(h("small", "bad", reason));
    }
  }
  const text = h("div", "grow", h("span", "clip", path), bar);
  return { element: h("li", "transfer row", fileIcon(file.name), text), start };
}
