// Shows administrators the buckets whose trash holds the most space.

import { ownerLabel } from "../access/owners.js";
import { queryString } from "../api/http.js";
import { h } from "../ui/dom.js";
import { bytes } from "../ui/format.js";
import { statusTable } from "./status-table.js";

/** @import { BucketTrash } from "../api/documents.js" */

/** @type {import("./status-table.js").Columns<BucketTrash>} */
const COLUMNS = [
  ["Bucket", ({ bucket }) => trashLink(bucket)],
  ["Owner", ({ owner }) => ownerLabel(owner)],
  ["In the trash", ({ trash_bytes }) => bytes(trash_bytes)],
];

/** @param {string} bucket */
function trashLink(bucket) {
  const href = `#/trash${queryString({ path: `/${bucket}` })}`;
  return h("a", { class: "path", href, "aria-label": `Open the trash of ${bucket}` }, bucket);
}

/** @param {BucketTrash[]} buckets */
export const largestTrashTable = (buckets = []) => buckets.length > 0 && statusTable("Largest trash", COLUMNS, buckets);
