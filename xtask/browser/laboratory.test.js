// Checks the Laboratory page: the gallery, a mechanism with its hunt, files, and lessons.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { join } from "node:path";
import { before, test } from "node:test";
import { api, folder, laboratory, open, review, start } from "./support.js";

let origin;
before(async () => ({ origin } = await laboratory()));

/** Waits for the Run page, and returns the head of its run. */
async function runOf(page) {
  const root = await page.waitForSelector("[data-run]:not([data-run=''])", { state: "attached" });
  return api(new URL(page.url()).origin, `runs/${await root.getAttribute("data-run")}`);
}

test("the gallery has every mechanism, and finds one by its textbook name", async (t) => {
  const page = await open(t, `${origin}/lab`);
  const cards = () => page.locator(".card").evaluateAll((cards) => cards.map((card) => card.dataset.mechanism));
  const { families } = await api(origin, "laboratory");
  assert.deepEqual((await cards()).sort(), families.flatMap((family) => family.mechanisms.map(({ name }) => name)).sort());
  const pictures = await page.locator(".thumbnail").evaluateAll((pictures) => pictures.map((picture) => picture.innerHTML));
  assert.equal(new Set(pictures).size, pictures.length, "each mechanism has a picture of its own");
  await review(page, "laboratory");
  for (const [query, name] of [["PACELC", "cap"], ["Vector Clocks", "clocks"], ["etcd", "database"], ["rafft", "raft"],
    ["2pc", "two-phase-commit"]]) {
    await page.getByRole("searchbox").fill(query);
    assert.ok((await cards()).includes(name) && (await cards()).length <= 3, `${query}: ${await cards()}`);
  }
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { level: 1, name: "Two-phase commit" }).waitFor();
  await page.goBack();
  assert.equal(await page.getByRole("searchbox").inputValue(), "2pc");
  await page.goto(`${origin}/lab#m=ramft`);
  assert.match(await page.getByRole("alert").innerText(), /did you mean raft\?/);
});

test("every essay is rendered without remains of its Markdown", async (t) => {
  const page = await open(t, `${origin}/lab/learn`);
  const remains = await page.evaluate(async () => {
    const { markdown } = await load("laboratory/markdown");
    const get = async (path) => (await fetch(`/api/laboratory${path}`)).json();
    const essays = [["markup", ["<img src=x> [a](javascript:alert(1) **<b>**"]]];
    for (const { name } of (await get("")).families.flatMap((family) => family.mechanisms)) {
      essays.push([name, (await get(`/mechanisms/${name}`)).essay]);
    }
    return essays.flatMap(([name, essay]) => markdown(essay).filter((block) => !block.matches("pre, details"))
      .filter((block) => block.querySelector("img, a, b") || /`|\*\*|^#/.test(block.textContent))
      .map((block) => `${name}: ${block.textContent}`));
  });
  assert.deepEqual(remains, []);
});

test("a mechanism explains a wrong parameter, and runs its story with a right one", async (t) => {
  const page = await open(t, `${origin}/lab#m=raft`);
  await page.getByLabel("Nodes", { exact: true }).fill("99");
  await page.getByRole("button", { name: "Run the story" }).click();
  assert.match(await page.getByRole("alert").innerText(), /expected 1 to 9, found “99”/);
  await page.getByLabel("Nodes", { exact: true }).fill("5");
  await page.getByRole("button", { name: "Run the story" }).click();
  const terminal = spawnSync(process.env.SYNOD, ["lab", "run", "raft", "--nodes", "5", "--json"]).stdout;
  assert.equal((await runOf(page)).fingerprint, JSON.parse(terminal).fingerprint);
});

test("a hunt is stopped, and another one finds a known weakness, which opens shrunk", async (t) => {
  const page = await open(t, `${origin}/lab#m=lamport-mutex`);
  await page.getByLabel("Runs").selectOption("100000");
  await page.getByRole("button", { name: "Start the hunt" }).click();
  await page.getByText("runs per second").waitFor();
  await page.getByRole("button", { name: "Stop the hunt" }).click();
  assert.match(await page.locator(".verdict:not(:empty)").innerText(),
    /^0 violations in [\d,]+ runs?, which is no proof|inconclusive/);
  await page.locator("select[name=weakness]").selectOption("no-fifo");
  await page.getByRole("button", { name: "Start the hunt" }).click();
  await page.waitForSelector("[data-hunt=violated]");
  const finding = page.locator(".findings a").first();
  await finding.scrollIntoViewIfNeeded();
  await review(page, "mechanism");
  const [property, text] = [await finding.getAttribute("data-property"), await finding.innerText()];
  assert.match(text, /n\d/, "the finding names its nodes");
  await finding.click();
  const run = await runOf(page);
  assert.equal(run.verdict.violated[0].property, property);
  assert.ok(run.events < Number(/([\d,]+) events before/.exec(text)[1].replaceAll(",", "")), text);
});

test("the last line of lab break opens the same run as the page's link", async (t) => {
  const report = String(execFileSync(process.env.SYNOD, ["lab", "break", "lamport-mutex", "no-fifo"]));
  const [, keys] = /synod lab serve '(.*)'\n$/.exec(report);
  const served = await start(["lab", "serve", keys, "--listen", "127.0.0.1:0"], /http\S+(?=\n)/);
  const page = await open(t, `${origin}/lab#m=lamport-mutex`);
  await page.locator("[data-weakness=no-fifo]").click();
  const { fingerprint } = await runOf(page);
  assert.equal((await runOf(await open(t, served.origin))).fingerprint, fingerprint);
  assert.deepEqual(await served.stop("SIGINT"), [0, null]);
});

test("a saved run and a trace open, and another file is explained", async (t) => {
  const [saved, trace] = ["saved.toml", "trace.jsonl"].map((name) => join(folder(), name));
  const made = spawnSync(process.env.SYNOD, ["lab", "run", "central", "--save", saved, "--trace", trace, "--json"]);
  const page = await open(t, `${origin}/lab`);
  await page.setInputFiles("[type=file]", { name: "notes.txt", mimeType: "text/plain", buffer: Buffer.from("hello") });
  assert.match(await page.getByRole("alert").innerText(), /notes\.txt cannot be opened\. Expected a trace or a scenario/);
  for (const file of [saved, trace]) {
    await page.setInputFiles("[type=file]", file);
    assert.equal((await runOf(page)).fingerprint, JSON.parse(made.stdout).fingerprint);
    await page.goto(`${origin}/lab`);
  }
});

test("a worked example hides each answer at first, by tap on a phone, and each step has a link", async (t) => {
  const { stages } = await api(origin, "laboratory/lessons/paxos");
  const page = await open(t, `${origin}/lab/learn#figure=paxos`, { phone: true });
  const tap = (name) => page.getByRole("button", { name, exact: true }).tap();
  for (const [index, stage] of stages.entries()) {
    if (stage.commands.at(-1)?.answer.length) {
      assert.equal(await page.locator(".present .output").last().innerText(), "…", "the answer is hidden");
      await tap("Show the answer");
    }
    if (index === 2) await review(page, "lesson");
    if (index < stages.length - 1) await tap("Next");
  }
  await page.locator(".picture text", { hasText: "chosen" }).waitFor();
  await tap("Back");
  const facts = async (page) => [await page.locator(".lesson").getAttribute("data-step"),
    await page.locator(".drawing").getAttribute("data-messages")];
  const linked = await open(t, page.url());
  assert.deepEqual(await facts(linked), await facts(page));
  assert.equal((await facts(linked))[0], String(stages.length - 1));
  await linked.getByRole("link", { name: "Open the whole run" }).click();
  assert.ok((await runOf(linked)).story.some(({ kind }) => kind === "note"));
});
