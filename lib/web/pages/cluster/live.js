// Keeps a page current. It asks once a second while the page is visible, and marks the page's data
// as old whenever there is no fresh answer.

import { ApiError, explain, get } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { ready } from "../lib/shell.js";
import { sign } from "./parts.js";

/** A little longer than the server keeps its answers, so that each question gets new ones. */
const PERIOD_MS = 1020;
/** The server answers within a second, so after this time it counts as lost. */
const PATIENCE_MS = 4000;

/**
 * Shows each answer of a route. Returns a function that asks again at once.
 * @param {string} path @param {(answer: any) => void} show
 * @param {() => import("../lib/api.js").Query} [query]
 */
export function watch(path, show, query = () => ({})) {
  let [timer, turn] = [0, 0];
  /** @type {Date | null} */
  let shownAt = null;
  async function ask() {
    clearTimeout(timer);
    const mine = ++turn;
    if (document.hidden && shownAt) return outdate("Paused", "The members are not asked while this page is hidden.", shownAt);
    let wait = PERIOD_MS;
    try {
      const answer = await get(path, query(), AbortSignal.timeout(PATIENCE_MS));
      if (mine !== turn) return;
      delete document.body.dataset.stale;
      shownAt = new Date();
      show(answer);
      wait = Math.max(50, PERIOD_MS - (answer.age_ms ?? 0));
    } catch (error) {
      if (mine !== turn) return;
      const isLost = !(error instanceof ApiError) || error.status === 0;
      if (!(error instanceof ApiError || error instanceof DOMException)) throw error;
      if (isLost) outdate("Unknown: this page has lost its server", "It tries again every second.", shownAt);
      else outdate(error.status === 404 ? "No such member" : "Unknown: the members cannot be asked", explain(error), shownAt);
    }
    ready();
    timer = setTimeout(ask, wait);
  }
  document.addEventListener("visibilitychange", ask);
  ask();
  return ask;
}

/** @param {string} heading @param {string} text @param {Date | null} shownAt */
function outdate(heading, text, shownAt) {
  document.body.dataset.stale = "true";
  const age = shownAt && [" The figures below are those of ", h("b", {}, shownAt.toLocaleTimeString()), "."];
  headline(sign("unknown"), heading, text, age);
}

/**
 * Sets the sign, the heading and the text at the top of the page.
 * @param {SVGElement} icon @param {string} heading @param {...import("../lib/dom.js").Child} text
 */
export function headline(icon, heading, ...text) {
  fill($("#sign"), icon);
  update($("#heading"), heading);
  update($("#text"), ...text);
  document.title = `${heading} · Synod`;
}

/**
 * Like `fill`, but it keeps the elements that stay, and with them the focus, the selection and
 * open tooltips. The new children must have no listeners.
 * @param {Element} element @param {...import("../lib/dom.js").Child} children
 */
export function update(element, ...children) {
  reconcile(element, fill(h("div"), ...children));
}

/** @param {Element} present @param {Element} wanted */
function reconcile(present, wanted) {
  const children = [...wanted.childNodes];
  while (present.childNodes.length > children.length) present.lastChild?.remove();
  children.forEach((child, index) => {
    const old = present.childNodes[index];
    if (!old) present.append(child);
    else if (old.isEqualNode(child)) return;
    else if (old instanceof Element && child instanceof Element && shape(old) === shape(child)) reconcile(old, child);
    else old.replaceWith(child);
  });
}

/** @param {Element} element */
function shape(element) {
  return [element.nodeName, ...[...element.attributes].map(({ name, value }) => `${name}=${value}`)].join(" ");
}
