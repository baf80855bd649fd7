// Tells the user about results, failures and empty pages.

import { Problem } from "../api/http.js";
import { h } from "./dom.js";
import { describe } from "./format.js";
import { icon } from "./icons.js";

/** @import { Child } from "./dom.js" */
/** @import { IconName } from "./icons.js" */
/** @typedef {"good" | "warn" | "bad" | "accent" | "neutral"} Tone */

export const toasts = h("div", { class: "toasts", role: "status" });

/** Replaces the previous toast. @param {string} text @param {Tone} tone @param {Child} [action] A button. */
export function toast(text, tone = "good", action) {
  const element = h("p", `toast notice row ${tone}`, h("span", "grow", text), action);
  toasts.querySelector(".toast")?.remove();
  toasts.append(element);
  setTimeout(() => element.remove(), action ? 20_000 : ["good", "accent"].includes(tone) ? 4000 : 10_000);
}

/** Runs an action and shows its failure. @param {() => unknown} action */
export async function attempt(action) {
  try {
    await action();
  } catch (error) {
    toast(describe(error), "bad");
  }
}

/** @param {string} text @param {Tone} tone */
export const badge = (text, tone = "neutral") => h("span", `badge ${tone}`, text);

/** @param {string} label @param {number} fraction */
export function gauge(label, fraction) {
  const tone = fraction >= 0.9 ? "warn" : "accent";
  return h("div", {}, h("small", {}, label), h("progress", { class: tone, value: fraction || 0, "aria-label": label }));
}

export const loading = () => h("p", { class: "empty muted", "aria-busy": "true" }, "Loading…");

/** @param {IconName} symbol @param {string} title @param {string} text @param {Child[]} actions */
export function emptyState(symbol, title, text, ...actions) {
  const tone = symbol === "alert" ? "bad" : "accent";
  return h("div", `empty ${tone}`, icon(symbol), h("h2", {}, title), h("p", {}, text), ...actions);
}

/** @type {Record<number, string>} */
const TITLES = { 0: "No connection", 403: "You do not have access", 404: "Not found", 503: "DBFS is unavailable" };

/** @param {unknown} error @param {() => unknown} retry */
export function errorState(error, retry) {
  const problem = error instanceof Problem ? error : undefined;
  const title = (problem && TITLES[problem.status]) ?? "The request failed";
  const again = h("button", { class: "button", onclick: () => retry() }, "Try again");
  const reference = problem?.requestId && h("small", {}, `${problem.code} · request ${problem.requestId}`);
  return emptyState("alert", title, describe(error), again, reference);
}
