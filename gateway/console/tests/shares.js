import assert from "node:assert/strict";
import {
  api,
  button,
  checkAccessibility,
  chooseFromMenu,
  newPage,
  scenario,
  see,
  store,
  stored,
  submit,
  visit,
} from "./browser.js";

scenario("a share stays with its folder, and a deletion names the grants that remain", async (page, folder) => {
  const login = { user: "holder", password: crypto.randomUUID() };
  await api(page, "POST", "users", { name: login.user, password: login.password });
  const holder = await newPage();
  await api(holder, "POST", "session", login);
  await store(page, `${folder}/staff/pay.txt`, "old");
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Actions for staff", "Share");
  await page.getByLabel("Name", { exact: true }).fill(login.user);
  await button(page, "Add").click();
  await page.getByLabel("Access of holder").selectOption("Editor");
  const rights = async () => (await (await api(holder, "GET", "grants?held=true")).json()).items[0].rights;
  while (!(await rights()).includes("write"));
  await button(page, "Close").click();

  await chooseFromMenu(page, "Actions for staff", "Rename");
  await submit(page, "Rename", { "New name": "hr" });
  await button(page, "Actions for hr").waitFor();
  assert.equal(`${await stored(holder, `${folder}/hr/pay.txt`)}`, "old");

  await api(page, "PATCH", "grants", { path: `${folder}/hr/audit`, user: "admin", add: ["read"] });
  await chooseFromMenu(page, "Actions for hr", "Delete");
  await see(page, `1 grant will remain, and apply to whatever next has that path: user admin on ${folder}/hr/audit.`);
  await submit(page, "Delete");
  await button(page, "Actions for hr").waitFor({ state: "detached" });
  await store(page, `${folder}/hr/pay.txt`, "new");
  assert.equal((await holder.request.get(`/api/v1/files${folder}/hr/pay.txt`)).status(), 404);
  await visit(page, "grants");
  await see(page, "A deleted item");

  await api(page, "DELETE", `files${folder}/hr?recursive=true`);
  await visit(holder, "");
  await holder.getByRole("link", { name: "Shared with me" }).click();
  await see(holder, "Deleted");
  await checkAccessibility(holder);
  await button(holder, "Restore hr").click();
  await holder.getByRole("link", { name: "hr", exact: true }).waitFor();
  assert.equal(`${await stored(holder, `${folder}/hr/pay.txt`)}`, "old");
});

scenario("a folder that is shared with everyone does not publish its successor", async (page, folder) => {
  await store(page, `${folder}/site/index.txt`, "Hello");
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Actions for site", "Share");
  await page.getByLabel("Share with").selectOption("everyone");
  await button(page, "Add").click();
  await button(page, "Remove Everyone").waitFor();
  const read = async () => (await page.request.get(`/public${folder}/site/index.txt`)).status();
  assert.equal(await read(), 200);
  await api(page, "DELETE", `files${folder}/site?recursive=true`);
  await store(page, `${folder}/site/index.txt`, "Private");
  assert.equal(await read(), 404);
});
