import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";
import {
  api,
  button,
  checkAccessibility,
  chooseFromMenu,
  drop,
  localFile,
  newPage,
  scenario,
  see,
  site,
  store,
  submit,
  visit,
} from "./browser.js";

const json = async (page, route) => (await api(page, "GET", route)).json();
const row = (page, text) => page.getByRole("row").filter({ hasText: text });
const link = (page, name) => page.getByRole("link", { name, exact: true });

/** Creates a user, and returns a page with their session. */
async function addUser(page, user) {
  const password = crypto.randomUUID();
  await api(page, "POST", "users", { name: user, password });
  const own = await newPage();
  await api(own, "POST", "session", { user, password });
  return own;
}

scenario("a member uses a group's bucket, and an administrator finds their files in its trash", async (page) => {
  const gina = await addUser(page, "gina");
  await api(page, "POST", "groups", { name: "lab" });
  await api(page, "PATCH", "groups/lab", { add: ["gina"] });
  await visit(page, "buckets");
  await button(page, "New bucket").click();
  await page.getByLabel("Owned by").selectOption("groups");
  await checkAccessibility(page);
  await submit(page, "Create", { Name: "genome", Owner: "lab" });
  await see(row(page, "genome"), "Group lab");

  await store(gina, "/genome/reads.bin", Buffer.alloc(2 ** 20, 1));
  await visit(gina, "buckets");
  await see(row(gina, "genome"), "Group lab");
  assert.equal(await button(gina, "Delete genome").count(), 0);
  await api(page, "PATCH", "grants", { path: "/genome", user: "gina", add: ["manage"] });
  await visit(gina, "buckets");
  await button(gina, "Delete genome").waitFor();
  await visit(gina, "shared");
  await row(gina, "Group lab").getByRole("link", { name: "genome" }).click();
  await chooseFromMenu(gina, "Actions for reads.bin", "Share");
  await see(gina, "Members are Editors");
  await button(gina, "Create link").waitFor();
  await button(gina, "Close").click();
  await chooseFromMenu(gina, "Actions for reads.bin", "Delete");
  await submit(gina, "Delete");

  await visit(page, "cluster");
  await link(page, "Open the trash of genome").click();
  await see(row(page, "/genome/reads.bin"), "gina");
  assert.equal(await page.locator("tbody tr").count(), 1);
});

scenario("a new user gets the default quota, unless the form says no limit", async (page) => {
  await visit(page, "users");
  await button(page, "Default quota").click();
  await submit(page, "Save", { Quota: "3 GiB" });
  for (const name of ["dora", "nils"]) {
    await button(page, "New user").click();
    await see(page, "the default: 3 GiB");
    await page.getByLabel("No limit").setChecked(name === "nils");
    await submit(page, "Create", { Name: name, Password: crypto.randomUUID() });
  }
  await api(page, "PATCH", "user-defaults", { quota_bytes: null });
  const { items } = await json(page, "users");
  const quotas = ["dora", "nils"].map((name) => items.find((user) => user.name === name).quota_bytes);
  assert.deepEqual(quotas, [3 * 2 ** 30, null]);
});

scenario(
  "a folder's usage leads to a search, pages are added up, and a scan can be cancelled",
  async (page, folder) => {
    await store(page, `${folder}/new.txt`, "12345");
    await visit(page, `files${folder}`);
    await chooseFromMenu(page, "Folder actions", "Usage by user and age");
    await see(page, "5 B in 1 file");
    await link(page, "admin").click();
    await button(page, `new.txt ${folder}`).waitFor();
    await page.getByLabel("Modified", { exact: true }).selectOption("Over 1 year ago");
    await button(page, "Search").click();
    await see(page, "No files match");

    // Each scan gets two pages, and no answer to its third request.
    const unix_users = [{ uid: 1001, name: "ann", implied: false, bytes: 3, files: 1 }];
    const sums = {
      ...(await json(page, `usage?path=${folder}`)),
      owners: [{ user: "<b>nas", bytes: 5, files: 1, unix_users }],
    };
    await page.route(/\/api\/v1\/(usage|search)\?/, (route) => {
      const number = Number(new URL(route.request().url()).searchParams.get("page_token"));
      const progress = { scanned_files: 1, total_files: 9 };
      return number < 2 && route.fulfill({ json: { ...sums, items: [], progress, next_page_token: `${number + 1}` } });
    });
    await page.goto(`/#/usage?path=${folder}`);
    await see(page, "Scanned 2 of about 9 files");
    await button(page, "Cancel").press("Enter");
    await see(page, "At least 10 B in 2 files");
    assert.match(await page.locator(":focus").textContent(), /^Cancelled after 2 files/);
    await see(row(page, "<b>nas/ann"), "6 B");
    await checkAccessibility(page);
    const [request] = await Promise.all([page.waitForRequest(/\/v1\/search\?/), link(page, "<b>nas/ann").click()]);
    assert.match(request.url(), /owner=%3Cb%3Enas&unix_uid=1001/);
    await see(page, "Scanned 2 of about 9 files");
    await button(page, "Cancel").click();
    await see(page, "No match so far");
  },
);

scenario("a user sees only their own load, and the page names the servers that are not counted", async (page) => {
  const tom = await addUser(page, "tom");
  await visit(tom, "activity");
  for (let tries = 600; tries > 0 && !(await row(tom, "tom").count()); tries--) {
    await api(tom, "GET", "stat?path=/tom");
    await setTimeout(200);
  }
  await see(row(tom, "tom"), "/s");
  assert.equal(await row(tom, "admin").count(), 0);

  const activity = await json(page, "activity?by=mount");
  const rates = { requests_per_second: 2.5, read_bytes_per_second: 2 ** 20, written_bytes_per_second: 0 };
  const rows = [
    { name: "mount <b>nas:/srv", user: "nas", ...rates, unix_users: [{ uid: 1001, name: "ann", ...rates }] },
  ];
  const uncounted_servers = ["node 3 does not answer"];
  await page.route(/\/v1\/activity\?by=mount&sort=read/, (route) =>
    route.fulfill({ json: { ...activity, rows, uncounted_servers } }),
  );
  await visit(page, "activity");
  await page.getByLabel("Group by").selectOption("Mount");
  await page.getByLabel("Sort by").selectOption("read");
  await see(row(page, "mount <b>nas:/srv"), "1 MiB/s");
  await see(row(page, "nas/ann"), "2.5/s");
  await see(page, "Not counted: node 3 does not answer.");
  rows[0].read_bytes_per_second *= 2;
  await see(row(page, "mount <b>nas:/srv"), "2 MiB/s");
  await checkAccessibility(page);
});

scenario("the removal of a user shows what ends, and hands the bucket over to an heir", async (page) => {
  const leo = await addUser(page, "leo");
  await store(leo, "/leo/thesis.txt", "Draft");
  await api(leo, "POST", "keys", { name: "<b>nightly" });
  await api(leo, "POST", "shares", { path: "/leo/thesis.txt" });
  await visit(page, "users");
  await button(page, "Remove leo").click();
  const dialog = page.getByRole("dialog");
  for (const text of ["still owns these buckets: leo", "<b>nightly", "/leo/thesis.txt"]) await see(dialog, text);
  assert.ok(await button(dialog, "Remove").isDisabled());
  await dialog.getByLabel("Heir").selectOption("admin");
  await see(dialog.getByRole("list", { name: "Goes to admin" }), "Bucket leo");
  await checkAccessibility(page);
  await submit(page, "Remove");
  await button(page, "Remove leo").waitFor({ state: "detached" });
  assert.equal((await json(page, "stat?path=/leo/thesis.txt")).owner, "admin");

  const namesake = await addUser(page, "leo");
  await namesake.goto("/");
  await namesake.getByRole("heading", { name: "leo-2" }).waitFor();
  await visit(namesake, "trash");
  await button(namesake, "Empty trash").click();
  assert.equal(await namesake.getByLabel("Path", { exact: true }).inputValue(), "/leo-2");
});

scenario("a member fills a limited folder, and sees its room everywhere", async (page, folder) => {
  const mia = await addUser(page, "mia");
  const path = `${folder}/<b>scans`;
  await api(page, "POST", "directories", { path });
  await api(page, "PATCH", "grants", { path, user: "mia", add: ["list", "read", "write", "delete"] });
  await api(page, "PATCH", "users/mia", { quota_bytes: 2 ** 21 });
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Actions for <b>scans", "Quota");
  await submit(page, "Save", { Size: "1 MiB", "Number of files": "5" });

  const room = (size) => see(mia, `Room for ${size} in the quota of ${path} (1 MiB)`);
  await visit(mia, `files${folder}/%3Cb%3Escans`);
  await room("1 MiB");
  await drop(mia, await localFile("first.tif", Buffer.alloc(600 * 1024, 1)));
  await room("424 KiB");
  const sent = [];
  mia.on("request", (request) => ["PUT", "PATCH"].includes(request.method()) && sent.push(request.url()));
  await drop(mia, await localFile("second.tif", Buffer.alloc(500 * 1024, 2)), await localFile("empty.txt", ""));
  await see(mia, "2 uploaded, 1 failed");
  await see(mia, `Cannot add 500 KiB: the quota of directory ${path} (1 MiB) has room for 424 KiB`);
  assert.deepEqual(sent, [`${site.url}/api/v1/files${folder}/%3Cb%3Escans/empty.txt`]);
  await see(mia, "and for 3 files");
  await button(mia, "Close uploads").click();
  await chooseFromMenu(mia, "Actions for first.tif", "Delete");
  await submit(mia, "Delete");
  await room("1 MiB");
  await chooseFromMenu(mia, "Folder actions", "Quota");
  await see(mia, "You cannot change it");
  await checkAccessibility(mia);
  await visit(mia, "buckets");
  await room("1 MiB");
  await visit(mia, "cluster");
  await see(mia.locator(".figures"), "In your quota (2 MiB)");

  const { url } = await (await api(page, "POST", "shares", { path, upload: true })).json();
  const recipient = await newPage();
  await recipient.goto(url);
  await see(recipient, "Drop files here");
  await drop(recipient, await localFile("third.tif", Buffer.alloc(2 ** 21, 3)));
  await see(recipient, /^This file does not fit\.$/);

  await visit(page, `quotas?path=${folder}`);
  await see(row(page, path), "1 file of 5 files");
  await button(page, `Quota of ${path}`).click();
  await button(page, "Remove quota").waitFor();
  await checkAccessibility(page);
  await button(page, "Remove quota").click();
  await submit(page, "Remove");
  await see(page, "No quotas");
});

scenario("a new key comes with the settings for S3 clients, and with the CA file", async (page) => {
  const session = { ...(await json(page, "session")), s3_url: "https://s3.invalid", s3_region: "lab-1" };
  const ca = { ...(await json(page, "ca")), signs_gateway: true };
  await page.route("**/api/v1/session", (route) => route.fulfill({ json: session }));
  await page.route("**/api/v1/ca", (route) => route.fulfill({ json: ca }));
  await visit(page, "keys");
  await button(page, "New key").click();
  await submit(page, "Create");
  const commands = await page.getByLabel("Shell commands").inputValue();
  const secret = await page.getByLabel("Secret", { exact: true }).inputValue();
  for (const part of ["AWS_REGION='lab-1'", `AWS_SECRET_ACCESS_KEY='${secret}'`, "SSL_CERT_FILE="])
    assert.ok(commands.includes(part), part);
  const [download] = await Promise.all([page.waitForEvent("download"), link(page, "Download the CA file").click()]);
  assert.equal(await readFile(await download.path(), "utf8"), ca.ca_pem);
  await checkAccessibility(page);
});
