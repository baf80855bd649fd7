// Remembers unfinished uploads across page loads: their URLs in localStorage, and their files in IndexedDB.
// Storage may be full or disabled. The upload still works then, but a reload interrupts it.

/** @typedef {{url: string, user: string, path: string, size: number, modified: number, replace?: boolean}} SavedUpload */

const PREFIX = "dbfs.upload:";
/** Browsers copy a stored file into their profile, which costs too much time and space for larger files. */
const KEPT_BYTES_MAX = 512 * 1024 * 1024;

/** @type {Promise<IDBDatabase> | undefined} */
let database;

/** @template T @param {(files: IDBObjectStore) => IDBRequest<T>} operation @returns {Promise<T | undefined>} */
async function withFiles(operation) {
  database ??= new Promise((resolve, reject) => {
    const opening = indexedDB.open("dbfs");
    opening.onupgradeneeded = () => opening.result.createObjectStore("files");
    opening.onsuccess = () => resolve(opening.result);
    opening.onerror = () => reject(opening.error);
  });
  try {
    const transaction = (await database).transaction("files", "readwrite");
    const request = operation(transaction.objectStore("files"));
    await new Promise((resolve) => (transaction.oncomplete = transaction.onabort = resolve));
    return request.result;
  } catch {
    return undefined;
  }
}

/** @param {SavedUpload} upload @param {File} file */
export async function save(upload, file) {
  try {
    localStorage.setItem(PREFIX + upload.url, JSON.stringify(upload));
    sessionStorage.setItem(PREFIX + upload.url, "started");
  } catch {
    return;
  }
  if (file.size <= KEPT_BYTES_MAX) await withFiles((files) => files.put(file, upload.url));
}

/** @param {string} url */
export async function forget(url) {
  await withFiles((files) => files.delete(url));
  localStorage.removeItem(PREFIX + url);
  sessionStorage.removeItem(PREFIX + url);
}

/** @param {string} user @returns {SavedUpload[]} */
export function savedUploads(user) {
  return Object.entries(localStorage)
    .filter(([key]) => key.startsWith(PREFIX))
    .map(([, value]) => JSON.parse(value))
    .filter((upload) => upload.user === user);
}

/** @param {string} url */
export const startedInThisTab = (url) => sessionStorage.getItem(PREFIX + url) !== null;

/** @param {string} url @returns {Promise<File | undefined>} */
export const keptFile = (url) => withFiles((files) => files.get(url));
