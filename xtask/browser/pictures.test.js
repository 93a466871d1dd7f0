// Checks the pictures: every kind on every mechanism, and the studies.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { before, test } from "node:test";
import { api, laboratory, open, review } from "./support.js";

let origin;
before(async () => ({ origin } = await laboratory()));

/** Runs in the page. Draws some moments of each run in each picture, and lists what is wrong. */
async function flaws(recipes) {
  const [{ picturePanel, picturesOf }, { get, send }] = await Promise.all(["picture/panel", "lib/api"].map(load));
  const [found, kinds] = [new Set(), new Set()];
  for (const recipe of recipes) {
    const head = await get(`runs/${(await send("POST", "runs", { recipe })).run}`), panel = picturePanel();
    document.querySelector("main").replaceChildren(panel.element);
    panel.element.style.width = "416px";
    const drawn = async (e, tab) => (await panel.show(head, e, tab), panel.element.querySelector(".drawn").innerHTML);
    for (const [tab, { kind, title }] of picturesOf(head).entries())
      for (const e of new Set([0, 0.4, 0.6, 0.8, 1].map((share) => Math.floor(share * (head.events - 1))))) {
        const first = await drawn(e, tab), place = `${recipe}, ${title}, e${e}`;
        if (!first.startsWith("<svg") || /NaN|undefined|Infinity/.test(first)) found.add(`${place}: ${first.slice(0, 200)}`);
        const texts = [...panel.element.querySelectorAll("text")].filter((text) => text.textContent).map((text) => [text.firstChild.data, text.getBBox()]);
        // The box of a text is higher than its letters.
        const overlap = (a, b) => a.x + 1 < b.x + b.width && b.x + 1 < a.x + a.width && Math.abs(a.y + a.height / 2 - b.y - b.height / 2) < 10;
        texts.forEach(([text, box], index) => {
          if (box.x < -1.5 || box.x + box.width > 417.5) found.add(`${place}: “${text}” is outside`);
          for (const [other] of texts.slice(0, index).filter(([, its]) => overlap(box, its))) found.add(`${place}: “${text}” overlaps “${other}”`);
        });
        await drawn(Math.min(e + 1, head.events - 1), tab);
        if (first !== (await drawn(e, tab))) found.add(`${place}: a step forth and back changes the picture`);
        kinds.add(kind);
      }
  }
  return [[...found].slice(0, 40), [...kinds].sort()];
}

test("every picture keeps its labels apart, and depends only on the cursor", async (t) => {
  const cards = (await api(origin, "laboratory")).families.flatMap(({ mechanisms }) => mechanisms);
  const recipes = cards.flatMap(({ name, lessons }) => [`m=${name}`, ...lessons.map((lesson) => `figure=${lesson.name}`)]);
  const page = await open(t, `${origin}/lab/learn`);
  const further = ["m=maekawa&n=13", "m=chord&n=12", "m=token-ring&n=8", "m=paxos&break=ignore-accepted", "m=kerberos&hunt=3"];
  assert.deepEqual(await page.evaluate(flaws, [...recipes, ...further]), [[], ["boxes", "curve", "grid", "marks", "ring", "table"]]);
});

test("patterns match as they do in the server", async (t) => {
  const table = JSON.parse(readFileSync("lib/web/tests/patterns.json", "utf8"));
  const found = await (await open(t, `${origin}/lab/learn`)).evaluate(async (table) => {
    const { match } = await load("picture/pattern");
    return table.map(([pattern, text]) => [pattern, text, match(pattern, text) && Object.entries(match(pattern, text))]);
  }, table);
  assert.deepEqual(found, table);
});

test("a blocked run says who waits, and two branches stand side by side", async (t) => {
  const page = await open(t, `${origin}/lab/run#m=two-phase-commit&f=at+0.0127s+crash+n1&b=1`);
  assert.match(await page.locator(".blocked").innerText(), /n2 and n3 wait for n1, which is down/);
  assert.doesNotMatch(await page.locator(".verdict summary").innerText(), /All/);
  await page.locator("#picture text", { hasText: "in doubt" }).first().waitFor();
  await page.getByRole("button", { name: "Compare", exact: true }).click();
  await page.locator("#picture .sheet").nth(1).waitFor();
  assert.deepEqual(await page.locator("#picture h2").allTextContents(), ["crash n1", "The original run"]);
  await page.setViewportSize({ width: 1280, height: 720 });
  const [own, other] = await page.locator("#picture .picture").all();
  await page.keyboard.press("End");
  await other.locator("text", { hasText: "commits" }).nth(2).waitFor();
  assert.equal(await own.locator("text", { hasText: "commits" }).count(), 0);
  assert.ok((await other.boundingBox()).width > 440);
  const at = await other.getAttribute("data-at");
  await page.getByRole("button", { name: "Go on" }).click();
  await other.and(page.locator(`:not([data-at=${at}])`)).waitFor();
  await review(page, "pair");
});

test("a violation is explained in words, and its steps do not look like a success", async (t) => {
  const page = await open(t, `${origin}/lab/run#m=two-generals&f=at+0s+drop+m2`);
  await page.locator(".promise", { hasText: /^coordination: \w/ }).waitFor();
  assert.equal(await page.locator("#picture text", { hasText: "attacks" }).getAttribute("data-tone"), "violation");
  assert.doesNotMatch(await page.locator("#summary").innerText(), /`/);
});

test("the picture at the end of a weakness agrees with its violation", async (t) => {
  const page = await open(t, `${origin}/lab/learn`);
  const cases = [
    ["m=chandy-lamport&break=no-fifo", /= 2900, which is wrong/, /in transit/],
    ["m=quorum&break=quorums-that-miss", /2 of 3.*1 of 1/, /same/],
    ["m=paxos&break=ignore-accepted", /chosen.*chosen/, /partition/],
    ["m=clocks&break=lamport-converse", /\|2\|1\|Concurrent/, /\u2003/],
    ["m=cap&break=consistent-and-available", /refuses/, /waiting/],
    ["m=kerberos&break=service-key-known", /K\(Files\)\|Ticket of Alice\|session 3/, /S\w{4}\||\|n\d/],
  ];
  for (const [recipe, right, wrong] of cases) {
    const words = await page.evaluate(async (recipe) => {
      const [{ picturePanel }, { get, send }] = await Promise.all(["picture/panel", "lib/api"].map((name) => import(`/static/${name}.js`)));
      const head = await get(`runs/${(await send("POST", "runs", { recipe })).run}`), panel = picturePanel();
      await panel.show(head, head.events - 1);
      return `|${[...panel.element.querySelectorAll("text")].map((text) => text.textContent).join("|")}|`;
    }, recipe);
    assert.match(words, right);
    assert.doesNotMatch(words, wrong);
  }
});

test("the cursor's time stands at the cursor, also at the beginning of a long axis", async (t) => {
  const page = await open(t, `${origin}/lab/run#m=rumor&set=anti-entropy%3Dnone&at=e28`);
  assert.ok(Number(await page.locator("#picture text.inverse").getAttribute("x")) < 100);
});

test("a rumor among a thousand nodes is a grid, and a click on its curve moves the cursor", async (t) => {
  const page = await open(t, `${origin}/lab/run#m=rumor&n=1000`);
  await page.locator("body[data-picture=large] .picture[data-kind=grid] .glass").waitFor();
  const { width, height } = await page.locator(".glass").boundingBox();
  await page.locator(".glass").click({ position: { x: width - 2, y: height / 2 } });
  await page.locator("#picture text", { hasText: /^informed: (9\d\d|1,000)$/ }).waitFor();
});

test("a measurement stands beside its published figures, and an exploration gives its verdict", async (t) => {
  const { experiments, explorations } = await api(origin, "laboratory/mechanisms/two-generals");
  const page = await open(t, `${origin}/lab/measure#m=two-generals&experiment=${experiments[0].name}`);
  await page.getByRole("button", { name: "Measure" }).click();
  await page.waitForSelector("[data-study=done] .results td");
  assert.deepEqual([await page.locator(".violated").count(), await page.locator(".charts .sheet").count()], [0, 2]);
  for (const heading of await page.locator(".charts .sheet text:last-of-type").allTextContents()) assert.match(heading, /^[A-Z]/);
  await review(page, "measurement");
  await page.goto(`${origin}/lab/measure#m=two-generals&world=${explorations[0].name}`);
  await page.getByRole("button", { name: "Explore" }).click();
  assert.match(await page.locator("[data-study=done] .paragraph").innerText(), /Every property holds|⚑/);
});
