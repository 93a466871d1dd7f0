// The first assignment, from its skeleton to a failed run in the browser. It needs Python.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { folder, laboratory, open, review, start } from "./support.js";

const work = folder(), node = join(work, "node.py");
const solution = readFileSync("lab/external/assignments/clocks/solution.py", "utf8");
const grade = ["lab", "grade", "clocks", node, "--test", "lamport", "--out", work];
spawnSync(process.env.SYNOD, ["lab", "assignment", "clocks", work]);
writeFileSync(node, solution.replace(`max(self.lamport, message["lamport"])`, `message["lamport"]`));

test("the link of a failure opens its run without the student's program", async (t) => {
  const { origin } = await laboratory();
  const marks = JSON.parse(spawnSync(process.env.SYNOD, [...grade, "--json", "--site", origin], { encoding: "utf8" }).stdout);
  const page = await open(t, marks.programs[0].tests[0].failure.link);
  assert.match(await page.locator(".finding").innerText(), /clock condition\s+the “t\w+” at n\d .* happened after/);
  assert.doesNotMatch(await page.locator("body").innerText(), /`|leads/);
});

test("a served failure shows the node's variables, and a lost message runs its code again", async (t) => {
  const { origin } = await start([...grade, "--serve", "--listen", "127.0.0.1:0"], /http\S+(?=\n)/);
  const page = await open(t, `${origin}&at=e3`);
  assert.match(await page.locator("body").innerText(), /lamport\s+0 → 1/);
  await review(page, "homework");
  await page.locator(".sent li > button").first().click();
  await page.getByRole("button", { name: "Lose this message", exact: true }).click();
  await page.waitForSelector(`body[data-branches="2"][data-fate-dropped="1"]`, { state: "attached" });
});
