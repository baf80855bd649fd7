// The client side of the tus 1.0 protocol for resumable uploads.

import { Problem, request, sendBlob } from "../api/http.js";

/** A multiple of the gateway's chunk size. An interruption repeats at most this many bytes. */
const PATCH_BYTES = 16 * 1024 * 1024;
const TUS = { "Tus-Resumable": "1.0.0" };

/** @param {string} text */
const base64 = (text) => btoa(String.fromCharCode(...new TextEncoder().encode(text)));

/** Returns the upload's URL. @param {string} path @param {File} file @param {Record<string, string>} conditions */
export async function create(path, file, conditions) {
  const metadata = `path ${base64(path)}${file.type && `,filetype ${base64(file.type)}`}`;
  const headers = { ...TUS, ...conditions, "Upload-Length": String(file.size), "Upload-Metadata": metadata };
  const response = await request("/api/v1/uploads", { method: "POST", headers });
  return new URL(required(response.headers.get("Location")), response.url).pathname;
}

/** @param {import("./saved.js").SavedUpload} upload @param {AbortSignal} [signal] */
export async function storedOffset({ url, path, size }, signal) {
  const response = await request(url, { method: "HEAD", headers: TUS, signal });
  // A new installation at the same address may have given the URL to another upload.
  const hasPath = required(response.headers.get("Upload-Metadata"))
    .split(",")
    .includes(`path ${base64(path)}`);
  if (!hasPath || response.headers.get("Upload-Length") !== String(size)) throw new Problem(404);
  return Number(required(response.headers.get("Upload-Offset")));
}

/** @param {number} offset */
export const endOfPart = (offset) => offset - (offset % PATCH_BYTES) + PATCH_BYTES;

/**
 * Sends the next part of the file, and returns the new offset.
 * @param {string} url @param {File} file @param {number} offset
 * @param {{signal: AbortSignal, onProgress: (bytes: number) => void}} options
 */
export async function append(url, file, offset, options) {
  const headers = { ...TUS, "Upload-Offset": String(offset), "Content-Type": "application/offset+octet-stream" };
  const part = file.slice(offset, endOfPart(offset));
  const response = await sendBlob("PATCH", url, part, { headers, ...options });
  return Number(required(response.getResponseHeader("Upload-Offset")));
}

/** @param {string} url */
export const terminate = (url) => request(url, { method: "DELETE", headers: TUS });

/** @param {string | null} header */
function required(header) {
  if (header === null) throw new Error("The response lacks a tus header. Check the proxy in front of the gateway.");
  return header;
}
