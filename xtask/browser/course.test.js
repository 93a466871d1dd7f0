// Checks the course: its questions, what its texts say about their runs, and its tasks.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import { CHAPTERS } from "../../lib/web/pages/laboratory/course.js";
import { IDEAS } from "../../lib/web/pages/laboratory/ideas.js";
import { TASKS } from "../../lib/web/pages/laboratory/tasks.js";
import { laboratory, open, ready, review } from "./support.js";

/** For each task: a fault that solves it, and one of the same kind that does not. */
const ATTEMPTS = [
  ["drop m3", "drop m4"],
  ["drop m3", "drop m5"],
  ["drop m0", "drop m1"],
  ["e16: crash n1", "e6: crash n1"],
  ["e31: pause n4 for 200ms", "e31: pause n4 for 5ms"],
  ["e13: partition n2 | n1 n3 for 200ms", "e13: partition n2 | n1 n3 for 10ms"],
  ["drop m4", "drop m5"],
  ["e52: crash n5", "e52: crash n6"],
  ["e17: pause n3 for 500ms", "e17: pause n3 for 50ms"],
  ["e9: slow n1 -> n3 x10 for 100ms", "e9: slow n1 -> n3 x2 for 100ms"],
  ["drop m8", "drop m6"],
  ["e42: jump n5 +600s", "e42: jump n5 +1s"],
  ["e8: partition n1 | n2 for 50ms", "e2: partition n1 | n2 for 50ms"],
  ["drop m6", "drop m1"],
  ["e56: pause n3 for 2s", "e56: pause n3 for 100ms"],
];

let origin;
before(async () => ({ origin } = await laboratory()));

const marked = (page, mark) => page.waitForSelector(`#task [data-mark${mark ? `=${mark}` : ""}]`);

/** Chooses the event, adds the fault through the dialog, and returns the mark of the branch. */
async function attempt(page, text) {
  const [, e, line] = /^(?:e(\d+): )?(.*)$/.exec(text);
  if (e) await page.evaluate(async (e) => (await load("run/moves")).goTo(e), Number(e));
  await page.getByRole("button", { name: "Add the fault" }).click();
  await page.getByLabel("Line of the scenario").fill(line);
  await page.getByRole("button", { name: "Make the branch" }).click();
  await page.waitForSelector("dialog", { state: "detached" });
  return (await marked(page)).getAttribute("data-mark");
}

async function startAgain(page) {
  await page.getByRole("link", { name: "Start again" }).click();
  await marked(page, "open");
}

test("the length of a choice does not tell whether it is right", () => {
  const questions = CHAPTERS.flatMap((chapter) => chapter.questions);
  for (const sign of [1, -1]) {
    const extreme = questions.filter(({ right, wrong }) => wrong.every(([text]) => Math.sign(right[0].length - text.length) === sign));
    assert.ok(Math.abs(extreme.length / questions.length - 1 / 3) < 0.1, `${extreme.length} of ${questions.length}`);
  }
  for (const { right, wrong } of questions)
    for (const [text] of wrong) assert.ok(Math.abs(Math.log2(text.length / right[0].length)) < 0.5, text);
});

test("every chapter has true claims about its runs, three questions and something to break", async (t) => {
  assert.deepEqual([CHAPTERS, IDEAS, TASKS, ATTEMPTS].map(({ length }) => length), [15, 15, 15, 15]);
  const page = await open(t, `${origin}/lab/learn`), untrue = [];
  assert.equal(await page.locator(".syllabus li").count(), 15);
  await review(page, "course");
  for (let number = 1; number <= 15; number++) {
    await page.goto(`${origin}/lab/learn#chapter=${number}`);
    await page.waitForSelector(`[data-chapter="${number}"]`);
    await ready(page);
    const count = (selector) => page.locator(selector).count();
    const found = await page.locator("figure").evaluateAll((all) => all.map((it) => it.matches("[data-found=true]:has(.sheet)")));
    untrue.push(...IDEAS[number - 1].flatMap(({ views }) => views).filter((_, index) => !found[index]));
    assert.deepEqual([await count("fieldset"), await count(".breaks b:empty")], [3, 0], `chapter ${number}`);
    if (number !== 8) continue;
    const shares = await page.locator("figure").last().locator("text", { hasText: "%" }).allTextContents();
    assert.deepEqual(shares.map((share) => Math.abs(parseInt(share) - 25) <= 3), [true, true, true, true]);
    const sentence = page.locator(".sentence").first(), before = await sentence.innerText();
    await page.getByRole("button", { name: "Next" }).first().click();
    await sentence.filter({ hasNotText: before }).waitFor();
    const [{ right, wrong }] = CHAPTERS[number - 1].questions;
    for (const [[name], feedback] of [[wrong[0], /^Not quite/], [right, /^Right/]]) {
      await page.getByRole("button", { name }).click();
      assert.match(await page.locator(".feedback").first().innerText(), feedback);
    }
    await review(page, "chapter");
  }
  assert.deepEqual(untrue, []);
});

test("a claim is false if any of its lines is", async (t) => {
  const claims = [
    ["n1: crashes", "n2: reports votes yes on *", "blocked n2 and n3 *"],
    ["n2: reports votes yes on *", "n1: crashes"],
    ["n1: gets vote-commit *"],
    ["n1: loses prepare *"],
    ["never n2: loses vote-commit *"],
    ["{voter}: sends vote-commit *", "{voter}: sends vote-commit *"],
    ["violates AC1"],
  ];
  const found = await (await open(t, `${origin}/lab/learn`)).evaluate(async (claims) => {
    const [{ witness }, { get, send }] = await Promise.all(["picture/claim", "lib/api"].map(load));
    const head = await get(`runs/${(await send("POST", "runs", { recipe: "m=two-phase-commit&f=at+0.0127s+crash+n1" })).run}`);
    return Promise.all(claims.map(async (claim) => Boolean(await witness(head, claim))));
  }, claims);
  assert.deepEqual(found, claims.map((_, index) => index === 0));
});

test("every task begins with a sound run that does not pass, and only the right fault solves it", async (t) => {
  const page = await open(t, `${origin}/lab/run`), marks = [];
  for (const [index, { ask, recipe, shows, where }] of TASKS.entries()) {
    await page.goto(`${origin}/lab/run#${recipe}&task=${index + 1}`);
    await page.getByRole("heading", { name: ask }).waitFor();
    await marked(page, "open");
    assert.equal(await page.locator(".finding").count(), 0, ask);
    const found = await page.evaluate(async (shows) => {
      const [{ witness }, { state }] = await Promise.all(["picture/claim", "run/state"].map(load));
      return witness(state.head, shows);
    }, shows);
    assert.ok(!found || where?.(found.names) === false, ask);
    const [right, wrong] = ATTEMPTS[index], missed = await attempt(page, wrong);
    await startAgain(page);
    marks.push([index + 1, missed, await attempt(page, right)]);
  }
  assert.deepEqual(marks.filter(([, wrong, right]) => wrong !== "missed" || right !== "solved"), []);
});

test("a task has a hint, allows one fault of its kind, and keeps its mark in the link", async (t) => {
  const page = await open(t, `${origin}/lab/learn#chapter=1`), status = page.locator("#task [role=status]");
  await page.getByRole("link", { name: "Try it" }).click();
  await marked(page, "open");
  assert.equal(await page.locator(".hint").isVisible(), false);
  await page.getByRole("button", { name: "Hint" }).click();
  assert.ok(await page.getByText(TASKS[0].hint).isVisible());
  for (const [lines, reason] of [[["drop m4", "drop m3"], /2 faults/], [["e5: block n2 -> n1"], /another kind/]]) {
    for (const line of lines) await attempt(page, line);
    assert.match(await status.innerText(), reason);
    await startAgain(page);
  }
  await attempt(page, "drop m3");
  await review(page, "task");
  await page.reload();
  await marked(page, "solved");
  await page.goto(`${origin}/lab/run#m=two-generals&f=at+0s+drop+m2&task=1`);
  await page.waitForSelector("#task", { state: "hidden" });
});

test("a picture fills the window of a projector, the arrow keys step it, and Escape leaves", async (t) => {
  const page = await open(t, `${origin}/lab/learn#chapter=8`, { viewport: { width: 1920, height: 1080 } });
  const picture = page.locator(".idea .picture").first(), at = await picture.getAttribute("data-at");
  const reaches = (selector) => picture.and(page.locator(selector)).waitFor();
  await page.getByRole("button", { name: "Enlarge" }).first().click();
  const { y, height } = await picture.locator(".sheet").boundingBox();
  assert.ok(height > 700 && y + height < 1080, `${y} + ${height}`);
  assert.ok(await picture.locator(".sentence").evaluate((it) => parseFloat(getComputedStyle(it).fontSize) > 30));
  await page.keyboard.press("ArrowRight");
  await reaches(`:not([data-at=${at}])`);
  await page.keyboard.press("ArrowLeft");
  await reaches(`[data-at=${at}]`);
  await review(page, "projector");
  await page.keyboard.press("Escape");
  await page.locator(".idea > .views .enlarge:focus").waitFor();
});
