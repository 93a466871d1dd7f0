// The course: its list of chapters, and the page of one chapter.

import { fill, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { CHAPTERS } from "./course.js";
import { ideaView } from "./idea.js";
import { IDEAS } from "./ideas.js";
import { chapterLink, lessonLink, mechanismLink, runLink, taskLink } from "./links.js";
import { inline } from "./markdown.js";
import { TASKS } from "./tasks.js";

/** @import {Question} from "./course.js" */
/** @import {Family} from "./types.js" */

/** The mechanisms of a chapter. @param {number} number @param {Family[]} families */
export function cardsOf(number, families) {
  const placeOf = (/** @type {string} */ chapter) => Number.parseFloat(chapter) || CHAPTERS.length;
  return families.flatMap(({ mechanisms }) => mechanisms).filter(({ chapter }) => Math.floor(placeOf(chapter)) === number)
    .sort((a, b) => placeOf(a.chapter) - placeOf(b.chapter));
}

const crumbs = (/** @type {boolean} */ isChapter) => h("nav", { class: "crumbs", "aria-label": "Breadcrumb" },
  h("a", { href: pageLink("lab") }, "Laboratory"), isChapter && h("a", { href: pageLink("lab/learn") }, "Course"));

/** @param {Family[]} families */
export function syllabus(families) {
  return h("div", { class: "syllabus" }, crumbs(false), h("h1", {}, "The course"),
    h("p", { class: "lead" }, "Fourteen chapters, and then the whole data flow. Each shows its idea in a picture, gives you a task,",
      " and asks why."),
    h("ol", { class: "rows" }, CHAPTERS.map(({ title, question }, index) => h("li", {}, h("a", { href: chapterLink(index + 1) },
      h("i", {}, index + 1), h("span", {}, h("b", {}, title), h("small", {}, question)),
      h("span", { class: "quiet" }, cardsOf(index + 1, families).map((card) => card.title).join(", ")))))));
}

/**
 * A question whose every choice has its own explanation.
 * @param {Question} question @param {number} turn where the right choice stands
 */
function questionView({ ask, right, wrong }, turn) {
  const feedback = h("p", { class: "feedback", role: "status" });
  const choices = wrong.toSpliced(turn % (wrong.length + 1), 0, right).map((choice) => h("button", {
    class: "choice",
    onclick({ currentTarget }) {
      currentTarget.dataset.verdict = choice === right ? "right" : "wrong";
      fill(feedback, h("b", {}, choice === right ? "Right. " : "Not quite. "), inline(choice[1]));
    },
  }, inline(choice[0])));
  return h("fieldset", {}, h("legend", { class: "ask" }, inline(ask)), h("div", { class: "choices" }, choices), feedback);
}

/** @param {number} number @param {Family[]} families @param {AbortSignal} signal */
export async function chapterView(number, families, signal) {
  const { title, question, questions, breaks, live } = CHAPTERS[number - 1], cards = cardsOf(number, families);
  const row = (/** @type {string} */ href, /** @type {string} */ text, /** @type {string} */ small, /** @type {string} */ go) =>
    h("li", {}, h("a", { href }, h("span", {}, h("b", {}, inline(text)), h("small", {}, small)), h("span", { class: "go" }, go)));
  const broken = breaks.map(([m, name]) => {
    const card = cards.find((card) => card.name === m);
    return row(runLink({ m, break: name }), card?.weaknesses.find((it) => it.name === name)?.sentence ?? "", card?.title ?? "", "Break it");
  });
  const task = TASKS[number - 1];
  const examples = cards.flatMap((card) => card.lessons.map((lesson) => row(lessonLink(lesson.name), lesson.title, card.title, "Start")));
  const neighbour = (/** @type {number} */ other, /** @type {string} */ kind) => CHAPTERS[other - 1]
    ? h("a", { class: `button ${kind}`, href: chapterLink(other) }, `${other} · ${CHAPTERS[other - 1].title}`) : h("span");
  return h("div", { class: "chapter", "data-chapter": number }, crumbs(true),
    h("h1", {}, `${number} · ${title}`), h("p", { class: "lead" }, question),
    await Promise.all(IDEAS[number - 1].map((idea) => ideaView(idea, signal))),
    h("section", { class: "task", "aria-label": "Your turn" }, h("div", {}, h("h2", {}, "Your turn"), h("p", { class: "paragraph" }, task.ask)),
      h("a", { class: "button primary", href: taskLink(number, task.recipe) }, "Try it")),
    h("section", { class: "questions", "aria-label": "Questions" }, h("h2", {}, "Why?"),
      questions.map((it, index) => questionView(it, it.ask.length + index))),
    h("div", { class: "further" },
      h("section", { "aria-label": "Break it" }, h("h2", {}, "Break it"), h("ul", { class: "rows breaks" }, broken),
        h("h2", {}, "Run it for real"), h("p", {}, inline(live[1])), h("pre", { class: "script code" }, live[0])),
      h("section", { "aria-label": "Go deeper" }, examples.length > 0 && [h("h2", {}, "Worked examples"), h("ul", { class: "rows" }, examples)],
        h("h2", {}, "The mechanisms"), h("ul", { class: "rows" }, cards.map((card) => row(mechanismLink(card.name), card.title, card.question, "Open"))))),
    h("nav", { class: "controls", "aria-label": "Chapters" }, neighbour(number - 1, ""), neighbour(number + 1, "primary")));
}
