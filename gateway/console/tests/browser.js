// Runs each test in its own browser profile and its own folder.

import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";

/**
 * `chromium`, `url`, the administrator's `password`, a `scratch` directory, a `victim` node to kill, the `issuer` that
 * provider.js serves, and the `dbfs` command with the `supernode` and the `ca` file that it needs.
 */
export const site = JSON.parse(process.env.CONSOLE_TEST_SITE);

const WAIT_MILLIS = 120_000;
const CSRF = { "X-DBFS-CSRF": "1", Origin: site.url };
const args = [
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--disable-quic",
  "--disable-gpu",
  "--no-proxy-server",
  `--explicitly-allowed-ports=${new URL(site.url).port},${new URL(site.issuer).port}`,
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
];
const browser = await chromium.launch({ executablePath: site.chromium, args });
after(() => browser.close());

/** Script errors, policy violations and requests to other origins. Any of them fails the test. */
const faults = [];

/** Opens a page without a session. */
export async function newPage(options = {}) {
  const context = await browser.newContext({ baseURL: site.url, locale: "en-US", ...options });
  context.setDefaultTimeout(WAIT_MILLIS);
  const page = await context.newPage();
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("console", (line) => line.text().includes("Content Security Policy") && faults.push(line.text()));
  page.on("request", (request) => {
    const { protocol, origin } = new URL(request.url());
    if (protocol.startsWith("http") && origin !== site.url && origin !== site.issuer) faults.push(request.url());
  });
  return page;
}

/** Declares a test. `body` receives a page with the administrator's session, and the path of an empty folder. */
export function scenario(name, body) {
  test(name, async () => {
    try {
      const page = await newPage();
      const folder = `/admin/test-${Date.now()}`;
      await api(page, "POST", "session", { user: "admin", password: site.password });
      await api(page, "POST", "directories", { path: folder });
      await body(page, folder);
      assert.deepEqual(faults, []);
    } catch (error) {
      for (const page of browser.contexts().flatMap((context) => context.pages()))
        console.error(page.url(), faults, await page.locator("body").innerText());
      throw error;
    } finally {
      await Promise.all(browser.contexts().map((context) => context.close()));
      faults.length = 0;
    }
  });
}

export async function api(page, method, route, data) {
  const response = await page.request.fetch(`/api/v1/${route}`, {
    method,
    data,
    headers: CSRF,
    timeout: WAIT_MILLIS,
    maxRetries: 2,
  });
  if (!response.ok()) assert.fail(`${method} ${route}: ${await response.text()}`);
  return response;
}

const fileRoute = (path) => `files${path.split("/").map(encodeURIComponent).join("/")}`;
export const store = (page, path, content) => api(page, "PUT", fileRoute(path), Buffer.from(content));
export const stored = async (page, path) => (await api(page, "GET", fileRoute(path))).body();

export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const see = (scope, text) => scope.getByText(text).filter({ visible: true }).first().waitFor();

/** Opens a page of the console and waits for its content. */
export async function visit(page, route) {
  await page.evaluate(() => document.querySelector(".page")?.remove());
  const isSamePage = page.url().replace(/[?&]open=.*/, "") === `${site.url}/#/${route}`;
  if (isSamePage) await page.evaluate((hash) => history.replaceState(null, "", hash), `#/${route}`);
  await (isSamePage ? page.reload() : page.goto(`/#/${route}`));
  await page.locator(".page").waitFor();
  await page.locator("[aria-busy]").waitFor({ state: "detached" });
}

/** Also stops the health polls, which could open the login dialog before the test's next click. */
export async function endSession(page) {
  await page.route("**/api/v1/status", (route) => route.abort());
  await page.context().clearCookies({ name: "dbfs_session" });
}

/** Fills in the dialog that has the button `action`, presses the button, and waits until the dialog closes. */
export async function submit(page, action, fields = {}) {
  const dialog = page.getByRole("dialog").filter({ has: button(page, action) });
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value);
  await button(dialog, action).click();
  await dialog.waitFor({ state: "detached" });
}

export async function chooseFromMenu(page, menu, item) {
  await button(page, menu).click();
  await page.getByRole("menuitem", { name: item, exact: true }).click();
}

/** Walks through the folder picker, and presses its button `action`. */
export async function pick(page, action, ...folders) {
  for (const name of folders) await button(page.getByRole("dialog"), name).click();
  await submit(page, action);
}

/** An image of 1280 by 720 pixels. A screenshot would fail until the browser has drawn its first frame. */
export async function sampleImage(page, type = "image/png") {
  const url = await page.evaluate((type) => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 1280, height: 720 });
    canvas.getContext("2d", { alpha: false });
    return canvas.toDataURL(type);
  }, type);
  return Buffer.from(url.split(",")[1], "base64");
}

export async function localFile(name, content) {
  const path = join(site.scratch, name);
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, content);
  return path;
}

/** Drops local files or folders as the desktop does. */
export async function drop(page, ...files) {
  const devtools = await page.context().newCDPSession(page);
  const data = { items: [], files, dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"])
    await devtools.send("Input.dispatchDragEvent", { type, x: 300, y: 300, data });
}

/** Runs axe-core in the dark theme at phone size, and in the light theme at desktop size. */
export async function checkAccessibility(page) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  // axe-core misjudges elements that are replaced while it runs. So new requests wait, and a violation must repeat.
  const release = await page.evaluateHandle(holdRequests);
  for (const [colorScheme, width] of [
    ["dark", 390],
    ["light", 1280],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 720 });
    if (await page.evaluate(findViolations)) assert.equal(await page.evaluate(findViolations), "");
  }
  await release.evaluate((resume) => resume());
}

function holdRequests() {
  const { fetch } = window;
  const { promise, resolve } = Promise.withResolvers();
  window.fetch = (...request) => promise.then(() => fetch(...request));
  return resolve;
}

async function findViolations() {
  const { violations } = await window.axe.run({ preload: false, iframes: false, resultTypes: ["violations"] });
  const tooWide = [...document.querySelectorAll("html, main, dialog")].filter(
    (box) => box.scrollWidth > box.clientWidth,
  );
  return [
    ...violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`),
    ...tooWide.map((box) => `${box.localName} scrolls sideways at ${innerWidth} px`),
  ].join("\n");
}
