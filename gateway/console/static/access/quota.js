// Shows and edits size limits.

import { gauge } from "../ui/feedback.js";
import { bytes, exactBytes } from "../ui/format.js";
import { input } from "../ui/forms.js";

/** @param {number} used @param {number | null} quota @param {(amount: number) => string} format */
export function usage(used, quota, format = bytes) {
  return quota === null ? format(used) : gauge(`${format(used)} of ${format(quota)}`, quota ? used / quota : 1);
}

/** @param {number | null} [limit] */
export const limitInput = (limit) =>
  input({ value: exactBytes(limit), placeholder: "Unlimited, or a size like 20 GiB" });
