// The Check page: three verdicts in words, the jump to the first problem, and files with mistakes.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { EXAMPLES } from "../../lib/web/pages/check/examples.js";
import { folder, laboratory, open, review } from "./support.js";

const { origin } = await laboratory();

/** Does something that starts a check, and returns the headline of its result. */
async function headline(page, action) {
  await Promise.all([page.waitForResponse((response) => response.request().method() === "POST"), action()]);
  await page.waitForSelector("main[aria-busy=false]");
  return page.textContent("h1");
}

test("legal, illegal and unknown histories get three verdicts in words", async (t) => {
  const page = await open(t, `${origin}/check`);
  await review(page, "check-empty");
  const words = { kept: /^Legal: the history keeps /, broken: /^Illegal: the history breaks /, unknown: /^Unknown: / };
  assert.deepEqual(new Set(EXAMPLES.map(({ verdict }) => verdict)), new Set(Object.keys(words)));
  for (const { id, verdict } of EXAMPLES) {
    assert.match(await headline(page, () => page.click(`#example-${id}`)), words[verdict], id);
    assert.equal(await page.locator("#jump").count(), verdict === "broken" ? 1 : 0, id);
  }
  await review(page, "check-models");
  assert.match(await headline(page, () => page.selectOption("[name=model]", "snapshot-isolation")), /keeps snapshot isolation$/);
});

test("the jump to the first problem selects the stale read", async (t) => {
  const page = await open(t, `${origin}/check#stale-read`);
  await page.getByRole("button", { name: "Jump to first problem" }).click();
  await page.waitForSelector("#timeline[data-chosen='4']");
  assert.match(await page.textContent("#details"), /^#4: read → 1, process 2, line 10;.*cannot be placed/);
  await review(page, "check");
  await page.press("#chart", "ArrowRight");
  await page.waitForSelector("#timeline[data-chosen='5']");
  await page.press("[name=initial]", "p");
  assert.match(await page.textContent("#details"), /^#5: /);
  await page.fill("[name=initial]", "");
  await page.press("#chart", "p");
  await page.waitForSelector("#timeline[data-chosen='4']");
});

test("a mistake is shown with its line, its column and a caret", async (t) => {
  const page = await open(t, `${origin}/check`);
  await page.fill("#text", '{"process":0,"type":"invoke","f":"read"}\n{"process":0,"type":"ök" "value":1}\n');
  assert.equal(await headline(page, () => page.click("#check")), "This file is not a history");
  assert.match(await page.textContent(".lead"), /^Line 2, column 26: expected “,” or “}” after a member/);
  const [line, caret] = (await page.textContent("#excerpt")).split("\n");
  assert.equal(line.slice(caret.indexOf("^")), '"value":1}');
  await review(page, "check-mistake");

  const buffer = Buffer.from("\ufeffprocess;f;value;start;end\r\n0;read;88;1;2\r\n", "utf16le");
  assert.match(await headline(page, () => page.setInputFiles("#file", { name: "h.csv", mimeType: "text/csv", buffer })), /^Illegal/);
  assert.match(await page.textContent("#why"), /check again with the initial value 88/);
  await page.fill("[name=initial]", "88");
  assert.match(await headline(page, () => page.press("[name=initial]", "Tab")), /^Legal/);

  const drop = () => page.evaluate(() => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File(["r(1,5,0,0)\nw(1,5,0,0)\n"], "plume.txt"));
    dispatchEvent(new DragEvent("drop", { dataTransfer }));
  });
  assert.match(await headline(page, drop), /^Illegal/);
  assert.match(await page.textContent(".lead"), /future read/);
});

test("the file of synod check --html draws the same timeline without a server", async (t) => {
  const [history, file] = ["history", "why.html"].map((name) => join(folder(), name));
  writeFileSync(history, EXAMPLES.find(({ id }) => id === "stale-read").text);
  assert.equal(spawnSync(process.env.SYNOD, ["check", history, "--html", file]).status, 1);
  const page = await open(t, `${origin}/check`);
  await page.route(`${origin}/why.html`, (route) => route.fulfill({ path: file }));
  await page.goto(`${origin}/why.html`);
  await page.getByRole("button", { name: "Jump to first problem" }).click();
  await page.waitForSelector("html[data-chosen='4']");
  await page.keyboard.press("ArrowLeft");
  await page.waitForSelector("html[data-chosen='3']");
  await page.screenshot({ path: join(process.env.SCREENSHOTS, "check-file.png") });
});
