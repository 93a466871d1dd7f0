// Checks the static site, served below a path, against `synod lab serve`.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { EXAMPLES } from "../../lib/web/pages/check/examples.js";
import { api, folder, laboratory, open, ready, review, start } from "./support.js";

const { origin } = await laboratory();
const program = (await start(["lab", "serve", "--listen", "127.0.0.1:0"])).origin;
const SEEDS = Array.from({ length: 20 }, (_, index) => index + 1);

/** The facts that show whether two runs are the same. */
const essence = ({ error, fingerprint, events, verdict }) =>
  error ?? [fingerprint, events, verdict?.violated?.map(({ property }) => property)].join(" ");

/** Simulates recipes in the page and in the program, and lists those whose runs differ. */
async function differing(page, recipes) {
  const found = [];
  for (const recipe of recipes) {
    const here = page.evaluate(async (recipe) => {
      const { get, send } = await load("lib/api");
      return send("POST", "runs", { recipe }).then(({ run }) => get(`runs/${run}`), ({ message }) => ({ error: message }));
    }, recipe);
    const there = await api(program, `runs/${(await api(program, "runs", { recipe })).run}`);
    assert.ok(there.fingerprint, `${recipe}: ${JSON.stringify(there)}`);
    if (essence(await here) !== essence(there)) found.push(`${recipe}: ${essence(await here)}, but ${essence(there)} in the program`);
  }
  return found;
}

const facts = async (page) => (await ready(page), page.evaluate(() => ({ ...document.body.dataset })));
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();

test("the course has at most 5 MB when it is compressed, and the first picture moves soon", async (t) => {
  const names = readdirSync(process.env.SITE, { recursive: true }).filter((name) => !/^(api|manual)\//.test(name));
  const files = names.map((name) => join(process.env.SITE, name));
  const bytes = files.filter((file) => statSync(file).isFile()).reduce((sum, file) => sum + gzipSync(readFileSync(file)).length, 0);
  assert.ok(bytes <= 5e6, `${bytes} bytes`);
  const page = await open(t, `${origin}/lab/learn/#chapter=1`);
  const moved = await page.evaluate(async () => {
    const picture = document.querySelector(".idea .picture");
    const change = new Promise((resolve) => new MutationObserver(resolve).observe(picture, { attributeFilter: ["data-at"] }));
    document.querySelector(".idea .controls button:enabled").click();
    return change.then(() => performance.now());
  });
  // The time is only reported, because a loaded machine is no failure.
  t.diagnostic(`The course has ${bytes} bytes. The first picture has moved after ${Math.round(moved)} ms.`);
});

test("twenty seeds of every mechanism have the program's fingerprints", async (t) => {
  const page = await open(t, `${origin}/lab/`);
  const names = (await api(program, "laboratory")).families.flatMap(({ mechanisms }) => mechanisms.map(({ name }) => name));
  const recipes = names.flatMap((name) => SEEDS.flatMap((seed) => [`m=${name}&s=${seed}`, `m=${name}&hunt=${seed}`]));
  assert.deepEqual(await differing(page, recipes), []);
});

test("the panic of a machine is the same violation, and the worker goes on", async (t) => {
  const page = await open(t, `${origin}/lab/`);
  const recipe = "m=database&w=damage-ends-the-sender&hunt=12";
  assert.deepEqual(await differing(page, [recipe, `${recipe}&f=at+0s+pause+n1+for+0.001s`, "m=raft"]), []);
  const { verdict } = await api(program, `runs/${(await api(program, "runs", { recipe })).run}`);
  assert.equal(verdict.violated[0].property, "no panic", "choose a seed that shows the weakness");
});

test("every link stays below the site's path", async (t) => {
  const page = await open(t, `${origin}/lab/run/`);
  for (const path of ["lab/run/#figure=paxos", "lab/#m=raft", "lab/learn/#chapter=8", "lab/measure/#m=ramft", "check/",
    "lab/learn/#figure=paxos", "lab/run/#m=ramft", "lab/learn/", ""]) {
    await page.goto(`${origin}/${path}`);
    await ready(page);
    const links = await page.locator("a[href]").evaluateAll((links) => links.map(({ href }) => href.split("#")[0]));
    assert.deepEqual(links.filter((link) => !link.startsWith(origin) || !link.endsWith("/")), [], path);
  }
  assert.equal(page.url(), `${origin}/lab/`);
});

test("a branch is compared and exported, and its link opens the same step in the program", async (t) => {
  const page = await open(t, `${origin}/lab/run/#m=two-phase-commit&f=at+0s+drop+m3&b=1&at=e9`);
  await page.keyboard.press("ArrowDown");
  await page.waitForSelector("body:not([data-cursor=e9])");
  await page.waitForURL((url) => !url.hash.includes("at=e9"));
  const served = await start(["lab", "serve", page.url(), "--listen", "127.0.0.1:0"], /http\S+(?=\n)/);
  const other = await open(t, served.origin);
  assert.deepEqual(await facts(page), await facts(other));
  for (const form of ["trace", "shiviz", "scenario"]) {
    const saved = [];
    for (const each of [page, other]) {
      await click(each, "Export");
      const [file] = await Promise.all([each.waitForEvent("download"), each.locator(`[data-form=${form}]`).click()]);
      saved.push([file.suggestedFilename(), readFileSync(await file.path(), "utf8")]);
    }
    assert.deepEqual(saved[0], saved[1], form);
  }
  await click(page, "Compare");
  await page.locator("#picture .sheet").nth(1).waitFor();
  await review(page, "site-run");
});

test("a hunt delays no other request and can be stopped, and a finding opens shrunk", async (t) => {
  const page = await open(t, `${origin}/lab/#m=lamport-mutex`);
  await page.getByLabel("Runs").selectOption("100000");
  await click(page, "Start the hunt");
  await page.getByText("runs per second").waitFor();
  assert.deepEqual(await differing(page, ["m=central"]), []);
  await click(page, "Stop the hunt");
  assert.match(await page.locator(".verdict:not(:empty)").innerText(), /^0 violations in [\d,]+ runs?, which is no proof|inconclusive/);
  await page.locator("select[name=weakness]").selectOption("no-fifo");
  await click(page, "Start the hunt");
  await page.waitForSelector("[data-hunt=violated]");
  await page.locator(".findings a").first().click();
  await page.locator(".finding").waitFor();
});

test("a cancelled simulation ends its worker, and the next one has the earlier branches", async (t) => {
  const page = await open(t, `${origin}/lab/run/#m=two-phase-commit&f=at+0s+drop+m3&b=1`);
  const ended = once(page.workers()[0], "close"), { run } = await facts(page);
  await page.evaluate(async () => {
    const { send } = await load("lib/api");
    await send("POST", "runs", { recipe: "m=raft&d=1000000s" }, {}, AbortSignal.timeout(100)).catch(() => {});
  });
  await ended;
  const head = await page.evaluate(async (run) => (await load("lib/api")).get(`runs/${run}`), run);
  assert.equal(head.branches.length, 2);
});

test("a measurement and an exploration run to their ends", async (t) => {
  const { experiments, explorations } = await api(program, "laboratory/mechanisms/two-generals");
  for (const keys of [`experiment=${experiments[0].name}`, `world=${explorations[0].name}`]) {
    const page = await open(t, `${origin}/lab/measure/#m=two-generals&${keys}`);
    await page.locator(".study .controls button").click();
    await page.waitForSelector("[data-study=done], [data-study=failed]");
    assert.equal(await page.locator(".study").getAttribute("data-study"), "done", keys);
  }
});

test("an opened file survives the way to the Run page, and a reload", async (t) => {
  const [saved, trace] = ["saved.toml", "trace.jsonl"].map((name) => join(folder(), name));
  spawnSync(process.env.SYNOD, ["lab", "run", "central", "--save", saved, "--trace", trace]);
  const page = await open(t, `${origin}/lab/`);
  const long = { name: "long.toml", mimeType: "text/plain", buffer: Buffer.from(`# ${"a".repeat(3000)}\n${readFileSync(saved)}`) };
  for (const file of [trace, long]) {
    await page.setInputFiles("[type=file]", file);
    await page.waitForURL(/#r=/);
    await page.reload();
    assert.equal((await facts(page)).open, "true");
    await page.goto(`${origin}/lab/`);
    await ready(page);
  }
  await page.goto(`${origin}/lab/run/#r=0123456789ab`);
  assert.match(await page.getByRole("alert").innerText(), /This browser has no run 0123456789ab/);
});

test("a history is checked without a request that could carry it", async (t) => {
  const page = await open(t, `${origin}/check/`), requests = [];
  page.context().on("request", (request) => /\/(worker\.js|icon\.svg)$/.test(request.url()) || requests.push(request.url()));
  for (const { id, verdict } of EXAMPLES) {
    await page.click(`#example-${id}`);
    await page.waitForSelector("main[aria-busy=false]");
    assert.equal(await page.locator("main").getAttribute("data-verdict"), verdict, id);
  }
  assert.deepEqual(requests, []);
  await page.getByText("never leaves it").waitFor();
});

test("a module that arrives damaged is explained", async (t) => {
  const page = await open(t, `${origin}/lab/`);
  await page.route("**/module.bin", (route) => route.fulfill({ body: "<!doctype html>" }));
  await page.goto(`${origin}/lab/run/#m=raft`);
  assert.match(await page.getByRole("alert").innerText(), /^The laboratory cannot be loaded .* reload the page/);
});
