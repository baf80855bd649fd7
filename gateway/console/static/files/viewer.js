// The dialog of one file: its preview, its details, and the locations of its chunks.

import { get } from "../api/http.js";
import { contentUrl, nameOf, parentOf } from "../api/paths.js";
import { toneOf } from "../cluster/map.js";
import { button } from "../ui/buttons.js";
import { openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { bytes, count, date, describe } from "../ui/format.js";
import { download } from "./actions.js";
import { preview } from "./preview.js";
import { publicUrlField } from "./public.js";
import { share } from "./shares.js";

/** @import { Entry, Placement, Replica } from "../api/documents.js" */

/** The digest of a file with this metadata key is computed from the digests of its parts. */
const PARTS = "dbfs.parts";
const LABELS = new Map([
  ["content-type", "Type"],
  [PARTS, "Parts"],
  ["dbfs.lost", "Cause of the loss"],
]);

/** @param {Entry} entry */
export function openViewer(entry, isPublic = false) {
  const { path, size = 0 } = entry;
  const actions = h(
    "div",
    "row",
    button("Download", () => download(entry), { symbol: "download", style: "primary" }),
    button("Share", () => share(entry), { symbol: "link" }),
  );
  const details = h("div", { class: "stack", "aria-busy": "true" }, facts(entry));
  const content = h(
    "div",
    "viewer",
    entry.lost
      ? h("p", "notice bad", "The content of this file is lost. Upload it again, or restore an earlier version.")
      : preview(nameOf(path), size, contentUrl(path)),
    h("div", "stack", actions, isPublic && publicUrlField(path, true), details),
  );
  openDialog(nameOf(path), content).classList.add("wide");
  if (entry.lost) details.removeAttribute("aria-busy");
  else showPlacement(details, path);
}

/** @param {Entry} entry */
function facts({ path, size = 0, modified_millis, owner, digest, metadata = {} }) {
  const rows = [
    ["Size", bytes(size)],
    ["Modified", date(modified_millis)],
    ["Owner", owner],
    ["Folder", parentOf(path)],
    ...Object.entries(metadata).map(([name, value]) => [LABELS.get(name) ?? name, value]),
    [PARTS in metadata ? "Digest of parts" : "BLAKE3", h("code", { class: "clip", title: digest }, digest)],
  ];
  return h("dl", "facts", ...rows.flatMap(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}

/** @param {HTMLElement} details @param {string} path */
async function showPlacement(details, path) {
  try {
    /** @type {Entry & Placement} */
    const file = await get("placement", { path });
    const chunks = file.chunks.map(({ index, size, copies, copies_wanted }) =>
      h(
        "li",
        "row wrap",
        h("small", "grow", `#${index} · ${bytes(size)}`),
        ...copies.map(replicaBadge),
        copies_wanted === 0 ? badge("S3 tier") : copies.length === 0 && badge("No replica", "bad"),
      ),
    );
    const locations = file.cluster
      ? [
          h("h3", {}, `${count(chunks.length, "chunk")} in cluster ${file.cluster}`),
          h("ul", { class: "chunks stack tight", tabindex: 0, "aria-label": "Chunks" }, ...chunks),
        ]
      : [h("small", {}, "The supernodes store this small file themselves, without chunks.")];
    fill(details, facts(file), ...locations);
  } catch (error) {
    details.append(h("p", "notice warn", `The chunk locations are unknown. ${describe(error)}`));
  }
  details.ariaBusy = null;
}

/** @param {Replica} replica */
function replicaBadge({ name, host, state, node_state }) {
  const shown = state === "stored" ? node_state : state;
  return h("span", { title: host }, badge(shown === "live" ? name : `${name}: ${shown}`, toneOf(shown)));
}
