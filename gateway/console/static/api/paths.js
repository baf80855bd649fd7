// Remote paths and their URLs.

/** @param {string} path */
export const encodePath = (path) => path.split("/").map(encodeURIComponent).join("/");

/** @param {string} path */
export const nameOf = (path) => path.slice(path.lastIndexOf("/") + 1);

/** @param {string} path */
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";

/** @param {string} ancestor @param {string} path */
export const contains = (ancestor, path) => ancestor === "/" || `${path}/`.startsWith(`${ancestor}/`);

/** @param {string} directory @param {string} name */
export const join = (directory, name) => `${directory.replace(/\/+$/, "")}/${name}`;

/** @param {string} path */
export const contentUrl = (path) => `/api/v1/files${encodePath(path)}`;

/** The console's page for a directory. @param {string} path */
export const folderUrl = (path) => `#/files${encodePath(path)}`;
