// The properties of a file. Its digest and the locations of its chunks are shown on request.

import { get } from "../api/http.js";
import { parentOf } from "../api/paths.js";
import { toneOf } from "../cluster/map.js";
import { fill, h } from "../ui/dom.js";
import { facts } from "../ui/facts.js";
import { badge } from "../ui/feedback.js";
import { bytes, count, date, describe } from "../ui/format.js";

/** @import { Entry, Placement, Replica } from "../api/documents.js" */

/** The digest of a file with this metadata key is computed from the digests of its parts. */
const PARTS = "dbfs.parts";
/** Together with PARTS, marks a digest that changes when the patches of the file are folded. */
const PATCH_DIGEST = "dbfs.patch-digest";
const LABELS = new Map([
  ["content-type", "Type"],
  ["dbfs.lost", "Cause of the loss"],
]);

/** @param {string} key */
const isTechnical = (key) => key.startsWith("dbfs.") && !LABELS.has(key);

/** @param {Entry} entry */
export function fileFacts(entry) {
  const { path, size, mtime_millis, owner, metadata = {} } = entry;
  const common = facts([
    ["Size", bytes(size ?? 0)],
    ["Modified", date(mtime_millis)],
    ["Owner", owner],
    ["Folder", parentOf(path)],
    ...Object.entries(metadata).flatMap(([key, value]) => (isTechnical(key) ? [] : [[LABELS.get(key) ?? key, value]])),
  ]);
  const content = h("div", "stack");
  const details = h("details", {}, h("summary", {}, "Technical details"), content);
  function load() {
    fill(content, technicalFacts(entry));
    if (!entry.lost) showPlacement(content, path);
  }
  details.addEventListener("toggle", load, { once: true });
  return [common, details];
}

/** @param {Entry} entry */
function technicalFacts({ digest, metadata = {} }) {
  const derived = PATCH_DIGEST in metadata ? "Provisional digest" : "Digest of parts";
  return facts([
    [PARTS in metadata ? derived : "BLAKE3", h("code", {}, digest)],
    ...Object.entries(metadata).filter(([key]) => isTechnical(key)),
  ]);
}

/** @param {HTMLElement} details @param {string} path */
async function showPlacement(details, path) {
  try {
    /** @type {Entry & Placement} */
    const file = await get("placement", { path });
    const chunks = file.chunks.map(({ index, size, copies, copies_wanted, erasure, fragments }) =>
      h(
        "li",
        "row wrap",
        h("small", "grow", `#${index} · ${bytes(size)}`),
        ...copies.map(replicaBadge),
        ...fragments.map(replicaBadge),
        copies_wanted === 0
          ? badge(erasure ? `Erasure code ${erasure}` : "S3 tier")
          : copies.length === 0 && badge("No replica", "bad"),
      ),
    );
    const locations = file.cluster
      ? [
          h("h3", {}, `${count(chunks.length, "chunk")} in cluster ${file.cluster}`),
          h("ul", { class: "chunks stack tight", tabindex: 0, "aria-label": "Chunks" }, ...chunks),
        ]
      : [h("small", {}, "The supernodes store this small file themselves, without chunks.")];
    fill(details, technicalFacts(file), ...locations);
  } catch (error) {
    details.append(h("p", "notice warn", `The chunk locations are unknown. ${describe(error)}`));
  }
}

/** @param {Replica} replica */
function replicaBadge({ name, host, state, node_state }) {
  const shown = state === "stored" ? node_state : state;
  return h("span", { title: host }, badge(shown === "live" ? name : `${name}: ${shown}`, toneOf(shown)));
}
