// Formats sizes, counts and times, and parses the sizes and lists that people type.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const DATE = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
export const HOUR_MILLIS = 3_600_000;
export const DAY_MILLIS = 24 * HOUR_MILLIS;

/** @param {number} value */
export function bytes(value) {
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), UNITS.length - 1);
  const scaled = value / 1024 ** power;
  return `${Number(scaled.toFixed(power > 0 && scaled < 100 ? 1 : 0))} ${UNITS[power]}`;
}

/** A size for a form field, which `parseBytes` reads back without rounding. @param {number | null} [value] */
export function exactBytes(value) {
  if (value === null || value === undefined) return "";
  return parseBytes(bytes(value)) === value ? bytes(value) : String(value);
}

/** Returns null for an empty text. `GB` is decimal; `G` and `GiB` are binary. @param {string} text */
export function parseBytes(text) {
  if (!text.trim()) return null;
  const [, number, prefix, suffix] = /^(\d+(?:\.\d+)?)\s*(?:([kmgtp])(i?b)?|b)?$/.exec(text.trim().toLowerCase()) ?? [];
  const value = Math.round(Number(number) * (suffix === "b" ? 1000 : 1024) ** " kmgtp".indexOf(prefix ?? " "));
  if (!Number.isSafeInteger(value)) throw new Error(`“${text}” is not a size. Write it like 500 MiB or 20 GiB.`);
  return value;
}

/** @param {string} text */
export const parseList = (text) => text.split(/[\s,]+/).filter(Boolean);

/** @param {number} value @param {string} noun */
export const count = (value, noun) => `${value.toLocaleString()} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number} millis */
export const date = (millis) => DATE.format(millis);

/** @param {number} millis */
export function duration(millis) {
  if (millis < 59_500) return `${(millis / 1000).toFixed(millis < 10_000 ? 1 : 0)} s`;
  if (millis < 0.99 * HOUR_MILLIS) return count(Math.round(millis / 60_000), "minute");
  if (millis < 2 * DAY_MILLIS) return count(Math.round(millis / HOUR_MILLIS), "hour");
  return count(Math.round(millis / DAY_MILLIS), "day");
}

/** @param {string} text */
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {unknown} error */
export const describe = (error) => (error instanceof Error ? error.message : String(error));
