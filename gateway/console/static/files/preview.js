// Shows the content of a file. HTML and SVG appear as source text, so they never run.

import { request } from "../api/http.js";
import { fill, h } from "../ui/dom.js";
import { emptyState, errorState, loading } from "../ui/feedback.js";
import { bytes } from "../ui/format.js";
import { field, select } from "../ui/forms.js";
import { decodeText, defaultEncoding, ENCODINGS } from "./encoding.js";
import { kindOf } from "./kinds.js";

const TEXT_BYTES_MAX = 256 * 1024;
const IMAGE_BYTES_MAX = 32 * 2 ** 20;
/** A decoded pixel takes 4 bytes. */
const IMAGE_PIXELS_MAX = 64_000_000;

const unavailable = () => emptyState("file", "No preview", "This browser cannot show the file. Download it instead.");

/** @param {string} name @param {number} size @param {string} src @param {string} [thumbnail] Its URL. */
export function preview(name, size, src, thumbnail) {
  const frame = h("div", "preview");
  const onerror = () => fill(frame, unavailable());
  const kind = kindOf(name);
  if (size === 0) fill(frame, emptyState("file", "Empty file", "This file has no content."));
  else if (kind === "text" || kind === "file") showText(frame, size, src);
  else if (kind === "image") showImage(frame, name, size, src, thumbnail);
  else if (kind === "pdf")
    fill(frame, navigator.pdfViewerEnabled ? h("iframe", { src: `${src}#navpanes=0`, title: name }) : unavailable());
  else fill(frame, h(kind, { src, controls: true, preload: "metadata", "aria-label": name, onerror }));
  return frame;
}

/** @param {HTMLElement} frame @param {string} name @param {number} size @param {string} src @param {string} [thumbnail] */
function showImage(frame, name, size, src, thumbnail) {
  function refuse() {
    const notice = emptyState("image", "This image is too large to show", "Download it to see it in full.");
    const small = h("img", { src: thumbnail, alt: `Thumbnail of ${name}` });
    small.onload = () => notice.firstChild?.replaceWith(small);
    fill(frame, notice);
  }
  if (size > IMAGE_BYTES_MAX) return refuse();
  // Until an image is displayed, the browser reads only its header, and decodes no pixels.
  const image = h("img", { src, alt: `Preview of ${name}`, draggable: "false", hidden: true });
  image.onerror = () => fill(frame, unavailable());
  image.onload = () => {
    if (image.naturalWidth * image.naturalHeight > IMAGE_PIXELS_MAX) return refuse();
    image.hidden = false;
    fill(frame, image);
  };
  fill(frame, loading(), image);
}

/** @param {HTMLElement} frame @param {number} size @param {string} url */
async function showText(frame, size, url) {
  fill(frame, loading());
  try {
    const response = await request(url, { headers: { Range: `bytes=0-${TEXT_BYTES_MAX - 1}` } });
    showDecoded(frame, new Uint8Array(await response.arrayBuffer()), size);
  } catch (error) {
    fill(
      frame,
      errorState(error, () => showText(frame, size, url)),
    );
  }
}

/**
 * Offers a menu of encodings if `content` is not valid in its default encoding.
 * @param {HTMLElement} frame @param {Uint8Array} content The start of the file. @param {number} size
 */
function showDecoded(frame, content, size) {
  const isCut = size > TEXT_BYTES_MAX;
  const menu = select(ENCODINGS, defaultEncoding(content));
  const refusal = h("div", { "aria-live": "polite" });
  const view = h("pre", { tabindex: 0 });
  const note = h("small", {}, isCut && `The first ${bytes(TEXT_BYTES_MAX)} of ${bytes(size)}`);
  // The menu stays in place, so that it keeps the focus.
  function decode() {
    const text = decodeText(content, menu.value, isCut);
    const reason = `This file is not valid ${menu.value} text. Choose another encoding, or download it.`;
    fill(refusal, text === undefined && emptyState("file", "No preview", reason));
    fill(view, text);
    view.hidden = note.hidden = text === undefined;
  }
  menu.onchange = decode;
  decode();
  fill(frame, refusal, view, note, view.hidden && field("Encoding", menu));
}
