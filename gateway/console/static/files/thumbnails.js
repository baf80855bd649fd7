// Loads thumbnails a few at a time, so that the browser keeps connections free for other requests.

import { queryString } from "../api/http.js";
import { encodePath } from "../api/paths.js";
import { h } from "../ui/dom.js";
import { can } from "./entries.js";

/** @import { Entry } from "../api/documents.js" */

const REQUESTS_MAX = 3;

/** @type {{icon: Element, src: string}[]} */
let waiting = [];
let requests = 0;

/** Undefined if the server makes no thumbnail of this entry. @param {Entry} entry */
export function thumbnailUrl(entry) {
  const { path, size, lost, version } = entry;
  if (!size || lost || !can(entry, "read") || !/\.(gif|jpe?g|png|webp)$/i.test(path)) return undefined;
  return `/api/v1/thumbnails${encodePath(path)}${queryString({ version })}`;
}

/** Puts the thumbnail into `icon`, unless that leaves the document first. @param {Element} icon @param {Entry} entry */
export function showThumbnail(icon, entry) {
  const src = thumbnailUrl(entry);
  if (!src) return;
  waiting.push({ icon, src });
  queueMicrotask(loadNext);
}

function loadNext() {
  waiting = waiting.filter(({ icon }) => icon.isConnected);
  // Rows are rendered from the bottom up, so the last one is the topmost of the latest scroll position.
  const next = requests < REQUESTS_MAX && waiting.pop();
  if (!next) return;
  requests += 1;
  const image = h("img", { src: next.src, alt: "", draggable: "false" });
  image.onload = image.onerror = () => {
    if (image.naturalWidth > 0) next.icon.replaceChildren(image);
    requests -= 1;
    loadNext();
  };
}
