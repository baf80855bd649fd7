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
  submit,
  visit,
} from "./browser.js";

scenario("a new user reads a folder through a group's grant and with an access key", async (page, folder) => {
  const password = crypto.randomUUID();
  await store(page, `${folder}/plan.txt`, "Ship on Friday");
  await visit(page, "users");
  await button(page, "New user").click();
  await submit(page, "Create", { Name: "ann", Password: password });
  await button(page, "Edit ann").click();
  await submit(page, "Save", { Quota: "1.5 GiB" });
  await see(page, "0 B of 1.5 GiB");
  await visit(page, "groups");
  await button(page, "New group").click();
  await submit(page, "Create", { Name: "team" });
  await submit(page, "Save", { Members: "ann" });
  await visit(page, "grants");
  await button(page, "New grant").click();
  await page.getByLabel("Grant to", { exact: true }).selectOption("group");
  await checkAccessibility(page);
  await submit(page, "Create", { Path: folder, Name: "team" });
  await visit(page, `audit?action=grant`);
  await see(page, `${folder} → group:team`);

  const ann = await newPage();
  await api(ann, "POST", "session", { user: "ann", password });
  await visit(ann, "audit");
  await see(ann, "You do not have access");
  assert.equal(await ann.getByRole("link", { name: "Audit log" }).count(), 0);
  await chooseFromMenu(ann, "Account of ann", "Change password");
  await checkAccessibility(ann);
  const changed = `new ${password}`;
  await submit(ann, "Save", { "Current password": password, "New password": changed, "Repeat the password": changed });
  await visit(ann, "keys");
  await button(ann, "New key").click();
  await submit(ann, "Create", { Name: "nightly", Path: folder });
  const key = `${await ann.getByLabel("Key ID").inputValue()}:${await ann.getByLabel("Secret").inputValue()}`;
  await see(ann, "Not recorded");
  assert.match(await ann.getByLabel("WebDAV address").inputValue(), /\/dav\/$/);
  await checkAccessibility(ann);
  await ann.context().clearCookies();
  const response = await ann.request.get(`/api/v1/files${folder}/plan.txt`, {
    headers: { Authorization: `Basic ${btoa(key)}` },
  });
  assert.equal(await response.text(), "Ship on Friday");
  await visit(page, "keys?user=ann");
  while (await page.getByText("Not recorded").count()) await visit(page, "keys?user=ann");
  await see(page, "nightly");
});

scenario("a grant to everyone marks the files and gives them a public URL", async (page, folder) => {
  await store(page, `${folder}/site/a b.txt`, "Hello");
  await visit(page, "grants");
  await button(page, "New grant").click();
  await page.getByLabel("Grant to", { exact: true }).selectOption("everyone");
  await checkAccessibility(page);
  await submit(page, "Create", { Path: `${folder}/site` });
  await visit(page, "buckets");
  await see(page, "Partly public");
  await visit(page, `files${folder}/site`);
  await page.getByRole("row").getByText("Public", { exact: true }).waitFor();
  await chooseFromMenu(page, "Actions for a b.txt", "Public URL");
  const url = await page.getByLabel("Public URL").inputValue();
  assert.equal(await (await fetch(url)).text(), "Hello");
  await api(page, "PATCH", "grants", { path: `${folder}/site`, everyone: true, remove: ["list", "read"] });
});
