// An idea of a chapter: its text, and its pictures, which can fill the window for a projector.

import { explain, get, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { witness } from "../picture/claim.js";
import { picturePanel, picturesOf } from "../picture/panel.js";
import { inline } from "./markdown.js";

/** @import {Idea, View} from "./ideas.js" */
/** @typedef {"back" | "next" | "first" | "last"} Move */

/** A presenter's remote control sends the page keys. @type {Record<string, Move>} */
const KEYS = { ArrowLeft: "back", ArrowRight: "next", PageUp: "back", PageDown: "next", Home: "first", End: "last" };

/**
 * A picture, which opens at the last step of its claim and can be stepped through.
 * @param {View} view @param {() => void} enlarge @param {AbortSignal} signal
 */
async function figureOf({ recipe, shows, caption, picture, tab = 0 }, enlarge, signal) {
  const [back, next] = /** @type {const} */ ([["back", "Back"], ["next", "Next"]])
    .map(([way, word]) => h("button", { class: "button", onclick: () => move(way) }, word));
  const link = h("a", { class: "go", href: pageLink("lab/run", recipe) }, "Open the whole run");
  const panel = picturePanel({ go: (e) => show(e) });
  const element = h("figure", {}, caption && h("figcaption", {}, caption), panel.element,
    h("div", { class: "controls" }, back, next, h("button", { class: "button enlarge", onclick: enlarge }, "Enlarge"), link));
  /** @type {(e: number, tab?: number) => Promise<void> | void} */
  let show = () => {};
  /** The event to which each move leads. @type {Partial<Record<Move, number>>} */
  let targets = {};
  const move = (/** @type {Move} */ way) => targets[way] !== undefined && show(targets[way]);
  try {
    const { run } = await send("POST", "runs", { recipe }, {}, signal);
    const head = await get(`runs/${run}`, {}, signal);
    if (picture) head.pictures = [picture, ...picturesOf(head)];
    /** @type {[import("../run/types.js").Stretch, {e: number} | null]} */
    const [{ events }, found] = await Promise.all([get(`runs/${run}/events`, { routine: "no" }, signal), witness(head, shows)]);
    const shown = events.filter((step) => step.in !== "start").map(({ e }) => e);
    show = (e, tab) => {
      targets = { back: shown.findLast((it) => it < e), next: shown.find((it) => it > e), first: shown[0], last: shown.at(-1) };
      [back.disabled, next.disabled] = [targets.back === undefined, targets.next === undefined];
      link.href = pageLink("lab/run", `${recipe}&at=e${e}`);
      return panel.show(head, e, tab);
    };
    element.dataset.found = String(Boolean(found));
    await show(found?.e ?? 0, tab);
  } catch (error) {
    fill(panel.element, h("p", { class: "problem" }, explain(error)));
  }
  return { element, move };
}

/** @param {Idea} idea @param {AbortSignal} signal */
export async function ideaView({ title, text, views }, signal) {
  const place = h("div", { class: "views" });
  const figures = await Promise.all(views.map((view) => figureOf(view, enlarge, signal)));
  const elements = figures.map(({ element }) => element), wall = h("div", { class: "views" });
  /** The button that gets the focus back. @type {Element | null} */
  let opener = null;
  /** @type {HTMLDialogElement} */
  const projector = h("dialog", { class: "projector", "aria-label": title, onclose: leave },
    h("header", {}, h("h2", {}, title), h("span", { class: "quiet" }, "The arrow keys step, and Home goes to the beginning."),
      h("button", { class: "button", onclick: () => projector.close() }, "Close", h("kbd", {}, "Esc"))), wall);
  function enlarge() {
    opener = document.activeElement;
    // The page behind must keep its height, or it would scroll.
    place.style.minHeight = `${place.offsetHeight}px`;
    fill(wall, elements);
    projector.showModal();
  }
  function leave() {
    fill(place, elements).style.minHeight = "";
    if (opener instanceof HTMLElement) opener.focus({ preventScroll: true });
  }
  // A button that becomes disabled loses the focus, so the dialog itself would miss the next key.
  addEventListener("keydown", (event) => {
    if (!projector.open || !KEYS[event.key] || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    figures.forEach(({ move }) => move(KEYS[event.key]));
  }, { signal });
  return h("section", { class: `idea ${views.length > 1 ? "pair" : ""}`, "aria-label": title },
    h("div", {}, h("h2", {}, title), text.map((paragraph) => h("p", { class: "paragraph" }, inline(paragraph)))),
    fill(place, elements), projector);
}
