// The gallery of mechanisms, in the order of the course.

import { explain } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { lettersAreOn } from "../lib/keys.js";
import { pageLink } from "../lib/place.js";
import { count } from "../lib/words.js";
import { cardsOf } from "./chapter.js";
import { CHAPTERS } from "./course.js";
import { chapterLink, keysOfPage, mechanismLink, runLink } from "./links.js";
import { openFile } from "./open.js";
import { matches, nearest } from "./search.js";
import { thumbnail } from "./thumbnails.js";

/** @typedef {import("./types.js").Family} Family */
/** @typedef {import("./types.js").Card} Card */

/** @param {Family[]} families @param {AbortSignal} signal */
export function gallery(families, signal) {
  const cards = families.flatMap((family) => family.mechanisms);
  const sorted = CHAPTERS.map(({ title, question }, index) => ({
    name: String(index + 1), subject: title, question, mechanisms: cardsOf(index + 1, families),
  }));
  const familyOf = (/** @type {Card} */ card) => families.find(({ name }) => name === card.family) ?? families[0];
  const [results, status] = [h("div", { class: "families" }), h("p", { class: "found", role: "status" })];
  /** @type {HTMLInputElement} */
  const search = h("input", {
    class: "field", type: "search", value: keysOfPage().get("q"), "aria-label": "Search the mechanisms",
    placeholder: "Search: 2PC, vector clock, PACELC…", autocomplete: "off", spellcheck: "false",
    oninput() {
      history.replaceState(null, "", search.value ? `#${new URLSearchParams({ q: search.value })}` : location.pathname);
      update();
    },
    onkeydown: (event) => event.key === "Enter" && search.value && [...results.querySelectorAll("a")].find((link) => !link.matches(".eyebrow"))?.click(),
  });
  function update() {
    const query = search.value.trim();
    const found = sorted.map((family) => ({ ...family,
      mechanisms: family.mechanisms.filter((card) => matches(query, card, family) || matches(query, card, familyOf(card))) }))
      .filter((family) => family.mechanisms.length);
    const total = found.flatMap((family) => family.mechanisms).length;
    const similar = total ? [] : nearest(query, cards);
    fill(results, found.map(section), similar.length > 0
      && section({ name: "similar", subject: "Similar names", question: "Did you mean…", mechanisms: similar }));
    fill(status, query && (total ? `${count(total, "mechanism")} for “${query}”` : `No mechanism matches “${query}”.`));
    results.dataset.found = String(total);
  }
  update();
  addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.target === search || !lettersAreOn()) return;
    event.preventDefault();
    search.focus();
  }, { signal });
  const problem = h("p", { class: "problem", role: "alert", hidden: true });
  return h("div", {},
    h("div", { class: "intro" },
      h("div", {}, h("h1", {}, "Laboratory"),
        h("p", { class: "lead" }, `${cards.filter((card) => card.family !== "database").length} mechanisms and a whole database, as real code on a simulated network.`,
          " Watch one, predict it, break it.")),
      h("div", { class: "tools" }, search, h("a", { class: "button", href: pageLink("lab/learn") }, "The course"),
        h("button", { class: "button", onclick: () => surprise(cards) }, "Show me a bug"), fileButton(problem, signal))),
    problem, status, results);
}

/**
 * Opens the shrunk run of a random weakness. Those of the database take long to shrink.
 * @param {Card[]} cards
 */
function surprise(cards) {
  const all = cards.filter((card) => card.family !== "database")
    .flatMap((card) => card.weaknesses.map((weakness) => runLink({ m: card.name, break: weakness.name })));
  location.assign(all[Math.floor(Math.random() * all.length)]);
}

/**
 * A button that opens a file. A file can also be dropped anywhere.
 * @param {HTMLElement} problem @param {AbortSignal} signal
 */
function fileButton(problem, signal) {
  const label = "Open a file…";
  /** @type {HTMLInputElement} */
  const input = h("input", { type: "file", hidden: true, "aria-label": "A trace or a scenario",
    onchange: () => open(input.files?.[0]) });
  const button = h("button", { class: "button", title: "A trace (.jsonl) or a saved run (.toml)", onclick: () => input.click() },
    label);
  async function open(/** @type {File | undefined} */ file) {
    if (!file) return;
    [problem.hidden, button.disabled, button.textContent] = [true, true, "Opening…"];
    try {
      location.assign(await openFile(file, signal));
    } catch (error) {
      fill(problem, h("b", {}, file.name), ` cannot be opened. ${explain(error)}`).hidden = false;
    }
    [input.value, button.disabled, button.textContent] = ["", false, label];
  }
  addEventListener("dragover", (event) => event.preventDefault(), { signal });
  addEventListener("drop", (event) => {
    if (!event.dataTransfer?.files.length) return;
    event.preventDefault();
    open(event.dataTransfer.files[0]);
  }, { signal });
  return [button, input];
}

/** @param {Family} family */
function section(family) {
  return h("section", { class: "family", style: { "--cards": String(family.mechanisms.length) }, "aria-label": family.subject },
    h("header", {}, family.name === "similar" ? h("p", { class: "eyebrow" }, family.subject)
      : h("a", { class: "eyebrow", href: chapterLink(Number(family.name)) }, `${family.name} · ${family.subject}`),
    h("h2", {}, family.question)),
    h("ul", {}, family.mechanisms.map((card) => h("li", {},
      h("a", { class: "card", href: mechanismLink(card.name), "data-mechanism": card.name },
        thumbnail(card.thumbnail), h("h3", {}, card.title), h("p", {}, card.question),
        h("small", {}, [card.lessons.length && count(card.lessons.length, "example"),
          card.weaknesses.length && count(card.weaknesses.length, "weakness", "weaknesses")].filter(Boolean).join(" · ")))))));
}
