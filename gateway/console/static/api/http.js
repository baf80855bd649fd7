// Sends requests to the gateway, and turns problem documents into errors.

import { capitalize } from "../ui/format.js";

/** @typedef {Record<string, string | number | boolean | null | undefined>} Query */

const CSRF = { "X-DBFS-CSRF": "1" };

/** Dispatches `expired` when the gateway no longer accepts the session. */
export const sessionEvents = new EventTarget();

export class Problem extends Error {
  /** @param {number} status 0 if there was no response. */
  constructor(status, body = "") {
    super(status ? `The server answered with status ${status}.` : "The server cannot be reached.");
    this.status = status;
    this.code = "";
    this.requestId = "";
    try {
      const problem = JSON.parse(body);
      this.message = capitalize(problem.detail).replace(/\.?$/, ".");
      this.code = problem.code;
      this.requestId = problem.request_id;
    } catch {
      // Responses to HEAD, and those of proxies, have no problem document.
    }
  }
}

/** @param {unknown} error @param {number[]} statuses */
export const hasStatus = (error, ...statuses) => error instanceof Problem && statuses.includes(error.status);

/** @param {unknown} error @param {string} code */
export const hasCode = (error, code) => error instanceof Problem && error.code === code;

/** @param {number} status @param {string} body */
function refusal(status, body) {
  if (status === 401) sessionEvents.dispatchEvent(new Event("expired"));
  return new Problem(status, body);
}

/** @param {string} url @param {RequestInit} options */
export async function request(url, options = {}) {
  const headers = { ...CSRF, ...options.headers };
  const response = await fetch(url, { cache: "no-store", ...options, headers }).catch(() => {
    throw new Problem(0);
  });
  if (!response.ok) throw refusal(response.status, await response.text());
  return response;
}

/** Leaves out empty values. @param {Query} query */
export function queryString(query) {
  const pairs = Object.entries(query).flatMap(([name, value]) => (value || value === 0 ? [[name, `${value}`]] : []));
  return pairs.length ? `?${new URLSearchParams(pairs)}` : "";
}

/** @template T @param {string} route @param {Query} query @param {AbortSignal} [signal] @returns {Promise<T>} */
export async function get(route, query = {}, signal) {
  return (await request(`/api/v1/${route}${queryString(query)}`, { signal })).json();
}

/** @template T @param {string} method @param {string} route @param {object} [body] @returns {Promise<T>} */
export async function send(method, route, body) {
  const content = body && { headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  const response = await request(`/api/v1/${route}`, { method, ...content });
  return JSON.parse((await response.text()) || "null");
}

/**
 * Sends file content. It uses XMLHttpRequest, because `fetch` reports no upload progress.
 * @param {string} method @param {string} url @param {Blob} body
 * @param {{headers?: Record<string, string>, signal?: AbortSignal, onProgress: (bytes: number) => void}} options
 * @returns {Promise<XMLHttpRequest>}
 */
export function sendBlob(method, url, body, { headers, signal, onProgress }) {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const xhr = new XMLHttpRequest();
    const abort = () => xhr.abort();
    xhr.open(method, url);
    for (const [name, value] of Object.entries({ ...CSRF, ...headers })) xhr.setRequestHeader(name, value);
    xhr.upload.onprogress = (event) => onProgress(event.loaded);
    xhr.onloadend = () => {
      signal?.removeEventListener("abort", abort);
      if (xhr.status >= 200 && xhr.status < 300) resolve(xhr);
      else reject(refusal(xhr.status, xhr.responseText));
    };
    signal?.addEventListener("abort", abort);
    xhr.send(body);
  });
}
