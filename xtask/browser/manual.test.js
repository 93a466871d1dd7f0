// Checks the manual and the API pages of the static site, which is served below a path.

import assert from "node:assert/strict";
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { laboratory, open } from "./support.js";

const { origin } = await laboratory();
const SITE = process.env.SITE;

const follow = (page, name) => page.getByRole("navigation", { name: "Site" }).getByRole("link", { name }).click();

test("the search of the manual finds a page by the words that people use", async (t) => {
  const page = await open(t, `${origin}/lab/`);
  await page.getByRole("link", { name: "Manual" }).click();
  await page.waitForURL(`${origin}/manual/`);
  await page.getByRole("button", { name: /search/i }).click();
  await page.getByRole("searchbox").pressSequentially("point-in-time recovery");
  await page.locator('a[href*="operate/backup.html?highlight"]').first().click();
  assert.match(await page.locator("main h1").innerText(), /backup/i);
});

for (const pasted of [
  "etcdserver: mvcc: database space exceeded",
  "etcdserver: mvcc: required revision has been compacted",
  "etcd_server_has_leader",
]) {
  test(`the search finds the page on monitoring for "${pasted}"`, async (t) => {
    const page = await open(t, `${origin}/lab/`);
    await page.goto(`${origin}/manual/`);
    await page.getByRole("button", { name: /search/i }).click();
    await page.getByRole("searchbox").pressSequentially(pasted);
    await page.locator('a[href*="operate/monitoring.html?highlight"]').first().waitFor();
    assert.equal(await page.locator('a[href*="reference/tests.html?highlight"]').count(), 0);
  });
}

test("the table of the ways to install fits a phone", async (t) => {
  const page = await open(t, `${origin}/lab/`);
  await page.setViewportSize({ width: 390, height: 800 });
  await page.goto(`${origin}/manual/docs/operate/operations.html`);
  const table = await page.locator("main table").first().boundingBox();
  assert.ok(table.x + table.width <= 390, JSON.stringify(table));
});

test("the site has the terms of the crates in its module", () => {
  assert.match(readFileSync(join(SITE, "NOTICES.txt"), "utf8"), /^serde_json v.*MIT/m);
});

test("the API pages of one crate link to those of another", () => {
  const read = (name) => readFileSync(join(SITE, "api", name), "utf8");
  assert.match(read("synod_raft/struct.RaftNode.html"), /synod_machine\/[\w/]*trait\.Machine\.html/);
  const pages = readdirSync(join(SITE, "api"), { recursive: true }).filter((name) => /^synod_.*\.html$/.test(name));
  assert.deepEqual(pages.filter((name) => /href="synod_\w+::/.test(read(name))), []);
});

test("the manual, the API pages and the laboratory lead to each other", async (t) => {
  const page = await open(t, `${origin}/lab/`);
  await page.goto(`${origin}/manual/docs/operate/backup.html`);
  await follow(page, "API");
  await page.getByRole("link", { name: "lib/raft", exact: true }).click();
  await page.waitForURL(`${origin}/api/synod_raft/index.html`);
  await page.goto(`${page.url()}?search=RaftNode`);
  await page.locator('#search a[href*="struct.RaftNode.html"]').first().click();
  await follow(page, "Manual");
  await page.waitForURL(`${origin}/manual/`);
  await follow(page, "Laboratory");
  await page.waitForURL(`${origin}/lab/`);
});

test("each link of the manual leads to a file, and to a heading in it", () => {
  const pages = readdirSync(join(SITE, "manual"), { recursive: true }).filter((name) => name.endsWith(".html"));
  assert.ok(pages.length > 40, `${pages.length} pages`);
  const dead = [];
  for (const name of pages) {
    const file = join(SITE, "manual", name);
    for (const [, path, anchor] of readFileSync(file, "utf8").matchAll(/ (?:href|src|srcset)="([^":#]*)(?:#([^"]*))?"/g)) {
      const target = path ? join(dirname(file), path) : file;
      const isAlive = existsSync(target) && (!anchor || readFileSync(target, "utf8").includes(`id="${anchor}"`));
      if (!isAlive) dead.push(`${name}: ${path}#${anchor ?? ""}`);
    }
  }
  assert.deepEqual(dead, []);
});
