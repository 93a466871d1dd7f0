// The Run page, on the runs of `synod lab serve`.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { deflateRawSync } from "node:zlib";

import { api, folder, laboratory, open, ready, review, start } from "./support.js";

const { origin } = await laboratory();
const CALM = "m=raft&n=5&s=4&set=timeout-least%3D40ms&set=timeout-most%3D80ms&d=0.15s";
const THREE_DROPS =
  "m=paxos&n=5&f=at+0s+drop+prepare+n1+-%3E+n2+x1&f=at+0s+drop+accept+n1+-%3E+n3+x1&f=at+0s+drop+chosen+n1+-%3E+n4+x1";

const address = (fragment, server = origin) => `${server}/lab/run#${fragment}`;
const facts = (page) => page.evaluate(() => ({ ...document.body.dataset }));
const button = (page, name) => page.getByRole("button", { name, exact: true });
const faultLines = (page) => page.locator("#faults li").evaluateAll((items) => items.map((item) => item.dataset.line));

/** Does something, waits until a fact on the page's root changes, and returns all facts. */
async function changing(page, fact, action) {
  const before = (await facts(page))[fact];
  await action();
  await page.waitForFunction(([name, old]) => document.body.dataset[name] !== old, [fact, before]);
  return facts(page);
}

const press = (page, key, fact) => changing(page, fact, () => page.keyboard.press(key));

/** Goes to another run, as a link in the same tab would. */
async function visit(page, fragment) {
  await changing(page, "run", () => page.evaluate((hash) => (location.hash = hash), fragment));
  await ready(page);
  return facts(page);
}

async function copiedLink(page) {
  await button(page, "Copy link").click();
  await page.getByText("is copied").waitFor();
  return page.evaluate(() => navigator.clipboard.readText());
}

async function exported(page, form) {
  await button(page, "Export").click();
  const [file] = await Promise.all([page.waitForEvent("download"), page.locator(`[data-form=${form}]`).click()]);
  return readFileSync(await file.path(), "utf8");
}

const upload = (page, name, text) =>
  page.setInputFiles("#file", { name, mimeType: "text/plain", buffer: Buffer.from(text) });

test("the first run tells a story, and is accessible in both themes", async (t) => {
  const page = await open(t, address(""));
  const { fateDropped, fateBlocked } = await facts(page);
  assert.ok(fateDropped === "1" && Number(fateBlocked) > 0);
  assert.match(await page.locator("#inspector h2").textContent(), /leads term 2/);
  await page.locator("#picture text", { hasText: "index of the entry" }).waitFor();
  for (const name of ["Space-time diagram", "Event", "Run", "Playback"])
    await page.getByRole("region", { name, exact: true }).waitFor();
  // A role has a letter and a name, and so does not depend on its colour.
  const tools = await page.context().newCDPSession(page);
  for (const type of ["achromatopsia", "protanopia", "deuteranopia", "tritanopia", "none"]) {
    await tools.send("Emulation.setEmulatedVisionDeficiency", { type });
    assert.deepEqual(await page.locator(".head[data-tone=leader] .glyph").allTextContents(), ["L", "L"]);
    if (type !== "none") await page.screenshot({ path: join(process.env.SCREENSHOTS, `run-${type}.png`) });
  }
  await review(page, "run");

  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await page.waitForSelector(`html[data-theme=${colorScheme}]`, { state: "attached" });
    const colour = (name) => page.evaluate((key) => getComputedStyle(document.body).getPropertyValue(`--${key}`), name);
    const luminance = async (name) =>
      (await colour(name))
        .match(/\w\w/g)
        .map((hex) => parseInt(hex, 16) / 255)
        .reduce(
          (sum, v, i) => sum + [0.2126, 0.7152, 0.0722][i] * (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4),
          0.05,
        );
    const paper = await luminance("paper");
    const inks = "follower candidate leader ok violation fault client election replicate quiet faint heartbeat edge";
    for (const name of inks.split(" ")) {
      const ratio = (await luminance(name)) / paper;
      assert.ok(
        Math.max(ratio, 1 / ratio) >= (["heartbeat", "edge"].includes(name) ? 3 : 4.5),
        `${name}, ${colorScheme}`,
      );
    }
  }

  const spoken = await page.locator("#spoken").textContent();
  const { cursor } = await press(page, "ArrowRight", "cursor");
  assert.notEqual(await page.locator("#spoken").textContent(), spoken);
  await press(page, "v", "view");
  const grid = page.getByRole("grid", { name: "Events" });
  assert.ok(Number(await grid.getAttribute("aria-rowcount")) > 50);
  assert.equal(await grid.getAttribute("aria-activedescendant"), `row-${cursor}`);
  await review(page, "run-table");

  await page.route("**/api/**", (route) => route.abort());
  await press(page, "ArrowRight", "cursor");
  await page.getByText("does not answer").waitFor();
});

test("a link leads to its moment, and the seed decides the run", async (t) => {
  const page = await open(t, address(CALM));
  await page.locator("#story button", { hasText: "leads term 1" }).click();
  await changing(page, "selected", () => page.locator(".sent li > button", { hasText: "append" }).first().click());
  await page.getByRole("tab", { name: "Table" }).click();
  const [link, before] = [await copiedLink(page), await facts(page)];
  assert.match(link, /&at=e\d+&v=table&sel=m\d+&h=[0-9a-f]{8}$/);
  assert.ok(link.length <= 2048);

  const other = await laboratory(),
    moved = link.replace(origin, other.origin),
    fresh = await open(t, moved);
  const after = await facts(fresh);
  for (const fact of ["run", "fingerprint", "cursor", "selected", "view"])
    assert.equal(after[fact], before[fact], fact);
  assert.equal(await copiedLink(fresh), moved);

  await page.getByLabel("Seed").fill("5");
  assert.notEqual((await press(page, "Enter", "run")).fingerprint, before.fingerprint);
  await visit(page, `${CALM}&at=e20&h=00000000`);
  assert.match(await page.locator("#warning").textContent(), /differs from the one in the link/);
  await changing(page, "open", () => page.evaluate(() => (location.hash = "m=rafft")));
  assert.match(await page.getByRole("alert").textContent(), /raft/);
});

test("three dropped messages are three everywhere, and exports can be read", async (t) => {
  const page = await open(t, address(`${THREE_DROPS}&v=table`));
  const { fateDropped, fingerprint, run } = await facts(page);
  assert.equal(fateDropped, "3");
  assert.equal(await page.getByRole("row").filter({ hasText: "dropped" }).count(), 3);
  // The page's policy forbids DOMParser, so an empty page reads the picture.
  const svg = await exported(page, "svg"),
    reader = await page.context().newPage();
  const parsed = await reader.evaluate((text) => {
    const root = new DOMParser().parseFromString(text, "image/svg+xml");
    return [
      root.querySelector("parsererror")?.textContent,
      Boolean(root.querySelector("#legend")),
      root.querySelectorAll("[data-fate=dropped]").length,
    ];
  }, svg);
  assert.deepEqual(parsed, [undefined, true, 3]);
  assert.ok(svg.includes(`${origin}/lab/run#m=paxos`));
  await reader.close();
  assert.equal((await exported(page, "mermaid")).match(/^\s*\w+ ?--?x ?\w+/gm).length, 3);
  const log = (await exported(page, "shiviz")).trim().split("\n");
  assert.ok(log.length > 20 && log.every((line, i) => i % 2 === 0 || /^\S+ \{.*\}$/.test(line)));

  await page.getByLabel("Search the run").fill("fate:dropped type:accept");
  const { count } = await api(origin, `runs/${run}/search?q=fate:dropped+type:accept`);
  await page.locator("#search output", { hasText: `${count} found` }).waitFor();
  assert.equal(await page.locator("#table .found").count(), count);
  await press(page, "Enter", "cursor");
  assert.equal(await page.locator("#table .found").getAttribute("aria-selected"), "true");
  await page.getByLabel("Search the run").fill("type:accept fate:droped");
  assert.equal(await page.locator("#search-error pre").textContent(), `type:accept fate:droped\n${" ".repeat(17)}^`);

  const trace = await exported(page, "trace");
  assert.equal((await changing(page, "run", () => upload(page, "run.jsonl", trace))).fingerprint, fingerprint);
  assert.equal(await button(page, "Add a fault").count(), 0);
  const added = [
    "role",
    "roles",
    "set",
    "weight",
    "kind",
    "routine",
    "left",
    "fault",
    "line",
    "groups",
    "title",
    "verdict",
  ];
  const old = trace
    .trim()
    .split("\n")
    .map((line) => JSON.stringify(JSON.parse(line), (key, value) => (added.includes(key) ? undefined : value)));
  assert.equal((await changing(page, "run", () => upload(page, "old.jsonl", old.join("\n")))).fateDropped, "3");
  await upload(page, "broken.jsonl", `${old[0]}\n{"e":oops}\n${old[1]}`);
  await page.locator("#warning", { hasText: /broken.jsonl cannot be opened. Line 2/ }).waitFor();
});

test("a lost message makes a branch, and both futures survive a restart", async (t) => {
  const page = await open(t, address(CALM)),
    original = await facts(page);
  await page.locator(".sent li > button").first().click();
  const branch = await changing(page, "run", () => button(page, "Lose this message").click());
  assert.deepEqual([branch.branches, branch.fateDropped], ["2", "1"]);
  assert.notEqual(branch.fingerprint, original.fingerprint);
  await page.getByText("The two runs part at").waitFor();
  assert.equal((await press(page, "[", "run")).fingerprint, original.fingerprint);
  assert.equal((await press(page, "]", "run")).fingerprint, branch.fingerprint);

  const other = await laboratory(),
    fresh = await open(t, page.url().replace(origin, other.origin));
  assert.equal((await facts(fresh)).branches, "2");
  assert.equal((await press(fresh, "[", "run")).fingerprint, original.fingerprint);
  assert.equal(
    (await changing(page, "run", () => button(page, "Run again without f0").click())).fingerprint,
    original.fingerprint,
  );
});

test("every fault of the dialog is listed and survives a reload", async (t) => {
  const page = await open(t, address("m=raft&n=3&s=4&set=timeout-least%3D40ms&set=timeout-most%3D80ms&d=0.1s"));
  const line = page.getByLabel("Line of the scenario");
  const [from, to] = await Promise.all([1, 2].map((n) => page.locator(`.head[data-node="${n}"]`).boundingBox()));
  await page.mouse.move(from.x + 40, from.y + 20);
  await page.mouse.down();
  await page.mouse.move(to.x + 40, to.y + 20);
  await page.mouse.up();
  const dragged = await line.inputValue();
  assert.match(dragged, /^partition n1 n2 \| n3 for/);
  await page.keyboard.press("Escape");
  await button(page, "Add a fault").click();
  await page.getByLabel("Partition").check();
  for (const n of [1, 2, 3]) await page.getByRole("checkbox", { name: `n${n}` }).setChecked(n < 3);
  assert.equal(await line.inputValue(), dragged);
  await review(page, "run-fault");
  await line.fill("explode n1");
  await page.keyboard.press("Enter");
  await page.locator("dialog .problem", { hasText: "explode" }).waitFor();

  const kinds = [],
    count = await page.getByRole("radio").count();
  await page.keyboard.press("Escape");
  for (let i = 0; i < count; i++) {
    await page.keyboard.press("f");
    await page.getByRole("radio").nth(i).check();
    kinds.push((await line.inputValue()).split(" ")[0]);
    await press(page, "Enter", "run");
  }
  const lines = await faultLines(page);
  assert.deepEqual(lines.map((text) => text.split(" ")[2]).sort(), kinds.sort());
  await page.reload();
  await ready(page);
  assert.deepEqual(await faultLines(page), lines);
});

test("a finding opens on its violation, and a figure on its first paragraph", async (t) => {
  const page = await open(t, address("m=raft&break=forget-vote"));
  const { cursor, run } = await facts(page),
    { verdict, focus } = await api(origin, `runs/${run}`);
  const card = await page.locator(".finding").first().textContent();
  for (const part of [verdict.violated[0].property, "term", `after ${cursor}`])
    assert.ok(card.includes(part), `${part} in ${card}`);
  assert.match(card, /n\d/);
  assert.equal(cursor, `e${focus.at(-1)}`);
  await review(page, "run-finding");

  await visit(page, "figure=raft");
  assert.ok((await page.locator("#story [data-kind=note]").count()) > 0);
  assert.equal(await button(page, "Add a fault").count(), 0);
});

test("a shrunk run has the same finding in fewer events", async () => {
  const head = async (recipe) => api(origin, `runs/${(await api(origin, "runs", { recipe })).run}`);
  const shrunk = await head("m=raft&break=forget-vote&s=1"),
    whole = await head(`m=raft&w=forget-vote&hunt=${shrunk.seed}`);
  assert.equal(whole.verdict.violated[0].property, shrunk.verdict.violated[0].property);
  assert.ok(shrunk.events < whole.events);
});

test("the keyboard alone plays, steps, branches and exports", async (t) => {
  const page = await open(t, address("m=paxos&s=2")),
    { keyboard } = page;
  const first = (await facts(page)).cursor;
  await press(page, "Shift+ArrowRight", "cursor");
  assert.equal((await press(page, "Shift+ArrowLeft", "cursor")).cursor, first);
  await press(page, "ArrowRight", "cursor");
  assert.equal((await press(page, "ArrowLeft", "cursor")).cursor, first);
  await press(page, " ", "cursor");
  await keyboard.press(" ");
  await button(page, "Play").waitFor();
  await keyboard.press("f");
  assert.equal((await press(page, "Enter", "run")).branches, "2");
  await keyboard.press("e");
  await Promise.all([page.waitForEvent("download"), keyboard.press("Enter")]);
  await page.locator("dialog").waitFor({ state: "detached" });

  for (let i = 0; i < 25; i++) {
    await keyboard.press("Tab");
    const marked = () =>
      [document.activeElement, document.activeElement.closest("#search")].some(
        (element) => element && (element === document.body || getComputedStyle(element).outlineStyle !== "none"),
      );
    assert.ok(await page.evaluate(marked), `the focus after ${i + 1} tabs`);
  }
  await page.locator("#scroller").focus();
  await keyboard.press("/");
  await keyboard.type("fve");
  await keyboard.press("Escape");
  assert.deepEqual([await page.locator("dialog").count(), (await facts(page)).view], [0, "diagram"]);
  await keyboard.press("?");
  await keyboard.press(" ");
  await keyboard.press("Escape");
  await page.locator("dialog").waitFor({ state: "detached" });
  for (const key of "fve") await keyboard.press(key);
  assert.deepEqual([await page.locator("dialog").count(), (await facts(page)).view], [0, "diagram"]);
  await press(page, "Home", "cursor");
});

test("a phone steps and inspects by tapping, and compares two events", async (t) => {
  const page = await open(t, address("m=paxos"), { phone: true });
  const { cursor: first } = await facts(page);
  await page.getByRole("tab", { name: "Event" }).tap();
  await button(page, "Compare with another event").tap();
  const { cursor } = await changing(page, "cursor", () => button(page, "Next event").tap());
  await page
    .locator("#relation", { hasText: new RegExp(`${first} happened before ${cursor}, through m\\d`) })
    .waitFor();
  await review(page, "run-event");
  await page.getByRole("tab", { name: "Story" }).tap();
  await review(page, "run-story");
  await changing(page, "cursor", () => page.locator("#story li button").last().tap());
  assert.equal(await page.locator("#caption").textContent(), await page.locator("#story li span").last().textContent());
  assert.ok(Number((await facts(page)).visible) > 0);
});

test("a run of a million events opens at once and needs little memory", async (t) => {
  // Two nodes pass a message to and fro every hundred steps. Reading this is quicker than
  // simulating.
  const lines = ['{"synod_trace":1,"machine":"echo","nodes":[1,2]}'];
  for (let e = 0; e < 1e6; e++) {
    const m = Math.floor(e / 100),
      input = e % 100 === 1 ? `{"k":"receive","from":1,"m":${m}}` : '{"k":"fire"}';
    const out = e % 100 === 0 ? `,"out":[{"k":"send","m":${m},"to":2,"b":"ping"}]` : "";
    lines.push(`{"e":${e},"t":${e * 1000},"n":${1 + (e % 2)},"in":${input}${out}}`);
  }
  const path = join(folder(), "long.jsonl");
  writeFileSync(path, lines.join("\n"));
  const server = await start(["lab", "serve", path, "--listen", "127.0.0.1:0"], /http\S+\/lab\/run#\S+(?=\s)/);
  const page = await open(t, server.origin);
  t.diagnostic(`ready after ${Math.round(await page.evaluate(() => performance.now()))} ms`);
  assert.match(await page.locator("#summary").textContent(), /1,000,000 events/);
  assert.equal((await press(page, "End", "cursor")).cursor, "e999999");
  const middle = Number((await changing(page, "cursor", () => page.locator("#overview").click())).cursor.slice(1));
  assert.ok(Math.abs(middle - 500_000) < 5000);
  const paged = page.waitForResponse(/events\?around=/);
  await page.locator("#scroller").evaluate((scroller) => (scroller.scrollTop = 0));
  await paged;
  await page.waitForFunction(() => document.querySelector("#scroller").scrollTop > 1000);

  await press(page, "v", "view");
  const part = await page.locator("#legend").textContent();
  assert.match(part, /e\d+ to e\d+ of 1,000,000 events/);
  await page.locator("#table").evaluate((table) => (table.scrollTop = table.scrollHeight));
  await page.waitForFunction((old) => document.querySelector("#legend").textContent !== old, part);
  assert.ok((await page.getByRole("row").count()) < 400);
  assert.ok((await page.evaluate(() => performance.memory.usedJSHeapSize)) < 50e6);
});

test("a link carries a whole trace, keeps it beside the view, and is refused if it is cut or too large", async (t) => {
  const page = await open(t, address(CALM));
  const trace = await exported(page, "trace"), pack = (text) => deflateRawSync(text).toString("base64url");
  const link = `z=${pack(trace)}`;
  const served = await start(["lab", "serve", `${link}&at=e20`, "--listen", "127.0.0.1:0"], /http\S+(?=\n)/);
  const linked = await open(t, served.origin);
  assert.equal((await facts(linked)).cursor, "e20");
  const { cursor } = await press(linked, "ArrowRight", "cursor");
  await linked.waitForURL((url) => url.hash.startsWith(`#${link}&at=${cursor}&`));
  await linked.reload();
  await ready(linked);
  assert.equal((await facts(linked)).cursor, cursor);
  assert.equal(await exported(linked, "trace"), trace);
  assert.match(await exported(linked, "svg"), /#r=\w+&amp;at=e/);
  for (const [fragment, problem] of [[link.slice(0, -40), /damaged or cut off/], [`z=${pack("a".repeat(48e6 + 1))}`, /more than 48/],
    ["z=%21", /damaged or cut off/], [`z=${pack("hello")}`, /line 1/i], ["z=", /damaged or cut off/]]) {
    await page.goto(address(fragment));
    await page.getByRole("alert").filter({ hasText: problem }).waitFor();
  }
});
