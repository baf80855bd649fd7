// Classifies files for icons and previews.

import { h } from "../ui/dom.js";
import { icon } from "../ui/icons.js";

const EXTENSIONS = /** @type {const} */ ([
  ["image", /\.(avif|bmp|gif|ico|jpe?g|png|webp)$/i],
  ["video", /\.(m4v|mkv|mov|mp4|ogv|webm)$/i],
  ["audio", /\.(aac|flac|m4a|mp3|oga|ogg|opus|wav)$/i],
  ["pdf", /\.pdf$/i],
  ["text", /\.(c|css|csv|go|h|html?|java|js|json|log|md|py|rs|sh|sql|svg|toml|ts|txt|xml|ya?ml)$/i],
]);

/** @param {string} name */
export const kindOf = (name) => EXTENSIONS.find(([, pattern]) => pattern.test(name))?.[0] ?? "file";

/** @param {string} name @param {string} entryKind `file`, `directory` or `bucket` */
export function fileIcon(name, entryKind = "file") {
  const container = entryKind === "bucket" ? "bucket" : "folder";
  const symbol = entryKind === "file" ? kindOf(name) : container;
  return h("span", `file-icon ${symbol}`, icon(symbol));
}

/** @param {string} path @param {string} entryKind */
export const pathLabel = (path, entryKind) => h("span", "row", fileIcon(path, entryKind), h("span", "path", path));
