// These tests run last: the earlier ones fill the tables, and need all nodes.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { setTimeout } from "node:timers/promises";
import { api, button, checkAccessibility, scenario, see, site, submit, visit } from "./browser.js";

scenario("every page is accessible in both themes and fits a phone", async (page) => {
  await api(page, "POST", "keys", {});
  await visit(page, "files/admin/missing");
  await see(page, "Not found");
  await checkAccessibility(page);
  const routes = await page.locator(".sidebar a").evaluateAll((links) => links.map((link) => link.hash.slice(2)));
  assert.ok(routes.includes("audit"));
  for (const route of [...routes, "files", "search?pattern=txt"]) {
    await visit(page, route);
    assert.equal(await page.locator(".empty.bad").count(), 0, route);
    await checkAccessibility(page);
  }
});

scenario("the nodes of a cluster that has stopped reporting are not shown as live", async (page) => {
  const status = await (await api(page, "GET", "status")).json();
  status.clusters[0].report_age_millis = 60_000;
  await page.route("**/api/v1/status", (route) => route.fulfill({ json: status }));
  await visit(page, "cluster");
  await see(page, "0 of 3");
  assert.equal(await page.locator(".server.bad", { hasText: "No report" }).count(), 3);
});

scenario("the cluster graph shows links, caches, and unreachable and unlinked clusters", async (page) => {
  const status = await (await api(page, "GET", "status")).json();
  const long = "d".repeat(63);
  const ages = { alpha: 0, beta: 0, gamma: 60_000, [long]: 0 };
  status.clusters = Object.entries(ages).map(([name, age]) => ({
    ...status.clusters[0],
    name,
    report_age_millis: age,
  }));
  status.overlay = { links: [], caches: [{ cluster: "alpha", used_bytes: 2 ** 20, capacity_bytes: 2 ** 30 }] };
  await page.route("**/api/v1/status", (route) => route.fulfill({ json: status }));
  await visit(page, "cluster");
  const graph = page.locator("section", { has: page.getByRole("heading", { name: "Cluster graph" }) });
  const row = (name) => graph.getByRole("listitem").filter({ has: page.getByText(name, { exact: true }) });
  await see(graph, /All clusters are neighbours.*dbfs cluster link/);
  await see(row("alpha"), "Cache 1 MiB of 1 GiB");

  status.overlay.links = ["alpha", "beta"].map((first) => ({ first, second: "gamma" }));
  await see(row("gamma"), "Neighbours: alpha, beta");
  await see(row("gamma"), "Unreachable");
  await see(row(long), "No links");
  assert.deepEqual(await graph.locator("strong").allTextContents(), ["alpha", "gamma", "beta", long]);
  assert.equal(await graph.locator("path").count(), 2);
  await checkAccessibility(page);
});

scenario("the chart of the space shows each part in proportion, and the disk that limits the room", async (page) => {
  const status = await (await api(page, "GET", "status")).json();
  await page.route("**/api/v1/status", (route) => route.fulfill({ json: status }));
  for (const name of Object.keys(status.space)) status.space[name] = 0;
  const limit = { cluster: "alpha", node: "alpha-2", path: "/<b>/disk", free_bytes: 2 ** 20 };
  const sizes = { used_bytes: 2 ** 32, file_bytes: 2 ** 30, trash_bytes: 2 ** 30, redundancy_bytes: 2 ** 31 };
  Object.assign(status.space, sizes, { limit });
  await visit(page, "cluster");
  const card = page.locator("section", { has: page.getByRole("heading", { name: "Space: 4 GiB used" }) });
  await see(card, "limited by /<b>/disk on alpha-2, with 1 MiB free");
  assert.deepEqual(await card.locator("li").allTextContents(), ["Files 1 GiB", "Trash 1 GiB", "Redundancy 2 GiB"]);
  const widths = await card.locator("rect").evaluateAll((all) => all.map((rect) => rect.getAttribute("width")));
  assert.deepEqual(widths, ["25", "25", "50"]);
});

scenario("the table of erasure coding shows each cluster's saving and follows its state", async (page) => {
  const status = await (await api(page, "GET", "status")).json();
  await page.route("**/api/v1/status", (route) => route.fulfill({ json: status }));
  const sizes = { coded_bytes: 2 ** 31, saved_bytes: 2 ** 30, waiting_bytes: 2 ** 20, reverting_bytes: 0 };
  const cluster = { name: "alpha", busy: true, ...sizes, tolerance: { nodes: 2, hosts: 1, zones: 0 } };
  status.erasure.push(cluster);
  await visit(page, "cluster");
  const card = page.locator("section", { has: page.getByRole("heading", { name: "Erasure coding" }) });
  await card.waitFor();
  const cells = ["alpha", "Busy", "2 GiB", "1 GiB", "1 MiB", "0 B", "2 nodes, 1 host, 0 zones"];
  assert.deepEqual(await card.locator("td").allTextContents(), cells);
  cluster.held_because = "repair is paused";
  await see(card, "On hold");
  await checkAccessibility(page);
});

scenario("the table of S3 tiers shows each tier's usage and follows its state", async (page) => {
  const status = await (await api(page, "GET", "status")).json();
  await page.route("**/api/v1/status", (route) => route.fulfill({ json: status }));
  await visit(page, "cluster");
  const card = page.locator("section", { has: page.getByRole("heading", { name: "S3 tiers" }) });
  assert.equal(await card.count(), 0);

  const url = `https://s3.invalid/${"b".repeat(63)}/dbfs`;
  const usage = { bytes: 2 ** 30, moved_bytes: 2 ** 20, waiting_bytes: 0, damaged_chunks: 0 };
  const tier = { name: "cold", url, ...usage, removing: false, settled: true, problems: [] };
  status.tiers.push(tier);
  await card.waitFor();
  assert.deepEqual(await card.locator("td").allTextContents(), ["cold", "Up to date", url, "1 GiB", "1 MiB", "0 B"]);
  tier.damaged_chunks = 2;
  await see(card, "2 chunks lost");
  tier.problems.push("cluster alpha: timed out");
  await see(card, "Failing");
  await checkAccessibility(page);
});

scenario("a key-value store shows its usage, its replicas and its addresses", async (page) => {
  const [store] = (await (await api(page, "GET", "stores")).json()).items;
  await visit(page, "stores");
  const card = page.locator("section", { has: page.getByRole("heading", { name: "cache" }) });
  for (const text of ["Healthy", "1 key · 8 B · quota 1 MiB", store.resp[0], site.victim.name, "Leader", "Follower"])
    await see(card, text);
});

scenario("an administrator inspects a supernode and a node, and drains the node", async (page) => {
  await visit(page, "buckets");
  await page.getByRole("link", { name: /^Cluster health: (Healthy|Degraded)$/ }).click();
  await see(page, /^May fail:\s+nothing; /);
  await page.locator("[data-group=supernodes]").click();
  await see(page.getByRole("dialog"), "Leader");
  await page.keyboard.press("Escape");
  await button(page, site.victim.name).click();
  const details = page.getByRole("dialog", { name: site.victim.name, exact: true });
  await see(details, /used, .* free/);
  await checkAccessibility(page);
  await button(details, "Drain").click();
  await see(details, "store 'cache' needs 3 replicas");
  const env = {
    HOME: site.scratch,
    DBFS_ENDPOINTS: site.supernode,
    DBFS_CA: site.ca,
    DBFS_USER: "admin",
    DBFS_PASSWORD: site.password,
  };
  execFileSync(site.dbfs, ["kv", "drop", "cache", "--yes"], { env });
  // The cluster learns of the drop a moment later.
  const order = { drain: true, dry_run: true };
  const route = `clusters/alpha/nodes/${await button(page, site.victim.name).getAttribute("data-node")}`;
  for (let tries = 600; tries > 0 && !(await api(page, "PATCH", route, order).catch(() => false)); tries--)
    await setTimeout(200);
  await button(details, "Drain").click();
  await submit(page, "Start drain");
  await see(details, /^Drain(ing|ed)/);
  await button(details, "Return to service").click();
  await see(details, "Live");
});

scenario("an outage is explained, also after a reload, and no server is shown as working", async (page) => {
  const status = await (await api(page, "GET", "status")).json();
  const problem = { status: 503, json: { code: "E_UNREACHABLE", detail: "connection refused" } };
  await visit(page, "cluster");
  await see(page, "Up to date");
  await page.route("**/api/v1/{status,session}", (route) => route.fulfill(problem));
  await see(page, "No supernode answers the gateway");
  await page.getByRole("link", { name: "Cluster health: Unavailable" }).waitFor();
  assert.equal(await page.locator(".server.good").count(), 0);
  await checkAccessibility(page);

  const findings = [{ health: "unavailable", text: "the group has no leader", fix: "run `dbfs doctor`" }];
  const json = { ...status, health: "unavailable", findings, names: { term: 2, leader: null } };
  await page.route("**/api/v1/status", (route) => route.fulfill({ json }));
  await page.reload();
  await see(page, "Run dbfs doctor");
  await checkAccessibility(page);
  await page.unrouteAll();
  await page.locator(".sidebar").waitFor();
});

scenario("a killed node turns red", async (page) => {
  await visit(page, "cluster");
  const tile = page.locator(".server", { has: page.getByRole("heading", { name: site.victim.name, exact: true }) });
  await see(tile, "Live");
  process.kill(site.victim.pid, "SIGKILL");
  await see(tile, /Suspect|Dead/);
  await page.waitForFunction((name) => {
    const heading = [...document.querySelectorAll(".server h3")].find((element) => element.textContent === name);
    if (!heading) return false;
    const [red, green] = getComputedStyle(heading.closest(".server")).borderColor.match(/\d+/g);
    return red > 3 * green;
  }, site.victim.name);
  await see(page, "Degraded");
  await checkAccessibility(page);
});
