// The Laboratory page. Its address chooses the view: the gallery, a mechanism, a chapter, a
// worked example or a study.

import { explain, get, isCancelled } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { isPage, pageLink } from "../lib/place.js";
import { ready, shell } from "../lib/shell.js";
import { chapterView, syllabus } from "./chapter.js";
import { CHAPTERS } from "./course.js";
import { gallery } from "./gallery.js";
import { lessonView } from "./lesson.js";
import { keysOfPage } from "./links.js";
import { mechanismView } from "./mechanism.js";
import { studyView } from "./study.js";

const main = $("main");
/** Ends the requests and listeners of the present view. */
let leaving = new AbortController();

/** @param {AbortSignal} signal @returns {Promise<[name: string, title: string, view: Node]>} */
async function view(signal) {
  const keys = keysOfPage();
  const [figure, name] = [keys.get("figure"), keys.get("m")];
  if (figure) {
    const lesson = await get(`laboratory/lessons/${encodeURIComponent(figure)}`, {}, signal);
    return ["lesson", lesson.title, lessonView(lesson, signal)];
  }
  if (name) {
    const mechanism = await get(`laboratory/mechanisms/${encodeURIComponent(name)}`, {}, signal);
    if (isPage("lab/measure")) return ["study", mechanism.title, studyView(mechanism, keys, signal)];
    return ["mechanism", mechanism.title, mechanismView(mechanism, signal)];
  }
  const { families } = await get("laboratory", {}, signal);
  const number = Number(keys.get("chapter"));
  if (CHAPTERS[number - 1]) return ["chapter", CHAPTERS[number - 1].title, await chapterView(number, families, signal)];
  if (isPage("lab/learn")) return ["course", "The course", syllabus(families)];
  return ["gallery", "Laboratory", gallery(families, signal)];
}

async function show() {
  leaving.abort();
  leaving = new AbortController();
  delete document.body.dataset.ready;
  try {
    const [name, title, content] = await view(leaving.signal);
    document.title = `${title} · Synod`;
    fill(main, content).dataset.view = name;
  } catch (error) {
    if (isCancelled(error)) return;
    fill(main, h("h1", {}, "Laboratory"), h("p", { class: "problem", role: "alert" }, explain(error)),
      h("a", { class: "button", href: pageLink("lab") }, "All mechanisms")).dataset.view = "error";
  }
  ready();
}

addEventListener("hashchange", async () => {
  await show();
  // A new view begins at its heading, as a new page would. A lesson chooses its own place.
  if (main.dataset.view === "lesson") return;
  scrollTo(0, 0);
  Object.assign($("h1"), { tabIndex: -1 }).focus();
});
await Promise.all([shell("lab"), show()]);
