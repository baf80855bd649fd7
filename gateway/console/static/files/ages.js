// Bands of ages, by modification time. In a URL, `7` is the last 7 days, `7-30` a band, and `30-` all that is older.

import { count, DAY_MILLIS } from "../ui/format.js";

/** @typedef {Pick<import("../api/documents.js").AgeUsage, "min_days" | "max_days">} Band */

const YEAR_DAYS = 365;

/** @param {Band} band */
export const bandToText = ({ min_days, max_days }) =>
  min_days === 0 ? `${max_days ?? ""}` : `${min_days}-${max_days ?? ""}`;

/** Undefined for a text that names no band. @param {string} text @returns {Band | undefined} */
export function parseBand(text) {
  const [, min, max] = /^(?:(\d{1,5})-)?(\d{1,5})?$/.exec(text) ?? [];
  const band = { min_days: Number(min ?? 0), max_days: max ? Number(max) : null };
  return band.min_days > 0 || band.max_days ? band : undefined;
}

/** @param {number} days */
const period = (days) => (days % YEAR_DAYS === 0 ? count(days / YEAR_DAYS, "year") : count(days, "day"));

/** @param {Band} band */
export function bandLabel({ min_days, max_days }) {
  if (max_days === null) return `Over ${period(min_days)} ago`;
  if (min_days === 0) return `Last ${max_days === 1 ? "24 hours" : period(max_days)}`;
  return `${period(min_days)} to ${period(max_days)} ago`;
}

/** The times between which the band lies. The first band also has those in the future. @param {Band} band */
export function timesOf({ min_days, max_days }, now = Date.now()) {
  return {
    after: max_days === null ? -Infinity : now - max_days * DAY_MILLIS,
    before: min_days === 0 ? Infinity : now - min_days * DAY_MILLIS,
  };
}
