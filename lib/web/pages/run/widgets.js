// Small elements that several parts of the page use.

import { explain } from "../lib/api.js";
import { fill, h, svg } from "../lib/dom.js";
import { toast } from "../lib/shell.js";
import { goTo } from "./moves.js";

/** @import {Child} from "../lib/dom.js" */

/**
 * The outline and the filled part of each icon, in a box of 16 by 16.
 * @type {Record<string, [string, string?]>}
 */
const ICONS = {
  delivered: ["M1 8h8", "M8 4l7 4-7 4z"],
  duplicated: ["M1 6.5h8M1 9.5h8", "M8 3l7 5-7 5z"],
  dropped: ["M3.5 3.5l9 9m0-9-9 9"],
  blocked: ["M1 8h9", "M10 2h3.5v12H10z"],
  "in flight": ["M1 8h7a3 3 0 1 0 0-.01"],
  holds: ["M8 1a7 7 0 1 0 .01 0M4.8 8.2 7 10.4l4.2-4.6"],
  flag: ["M3 15V2", "M3 2h11l-3 3.5L14 9H3z"],
  play: ["", "M4.5 2v12l9.5-6z"],
  pause: ["", "M3.5 2.5h3v11h-3zm6 0h3v11h-3z"],
  back: ["", "M11.5 3v10L4 8z"],
  on: ["", "M4.5 3v10L12 8z"],
  "loss back": ["M1.5 5.5l5 5m0-5-5 5", "M15 3.5v9L8.5 8z"],
  "loss on": ["M9.5 5.5l5 5m0-5-5 5", "M1 3.5v9L7.5 8z"],
  remove: ["M4.5 4.5l7 7m0-7-7 7"],
};

/** @param {string} name */
export function icon(name) {
  const [outline, filled] = ICONS[name] ?? [""];
  return svg(
    "svg",
    { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" },
    outline && svg("path", { d: outline, fill: "none", stroke: "currentColor", "stroke-width": 1.6 }),
    filled && svg("path", { d: filled, fill: "currentColor" }),
  );
}

/**
 * A listener that shows a failure of its action as a notice.
 * @template {unknown[]} A
 * @param {(...values: A) => unknown} action
 * @returns {(...values: A) => Promise<void>}
 */
export const attempt =
  (action) =>
  async (...values) => {
    try {
      await action(...values);
    } catch (error) {
      toast(explain(error));
    }
  };

/** A button in a sentence that goes to an event. @param {number} e @param {string} text */
export const eventLink = (e, text = `e${e}`) => h("button", { class: "linkish", onclick: () => goTo(e) }, text);

/**
 * Replaces the content of a part, and keeps the keyboard's focus in it.
 * @param {HTMLElement} part
 * @param {...Child} children
 */
export function refill(part, ...children) {
  const controls = () => /** @type {HTMLElement[]} */ ([...part.querySelectorAll("button, input, summary")]);
  const index = controls().findIndex((control) => control === document.activeElement);
  fill(part, ...children);
  if (index >= 0) (controls()[index] ?? part.closest("[tabindex]"))?.focus({ preventScroll: true });
}

/**
 * Shows a dialog, which is removed when it closes.
 * @param {string} title
 * @param {...Child} children
 */
export function showDialog(title, ...children) {
  const dialog = h("dialog", { "aria-label": title, onclose: ({ target }) => target.remove() });
  const close = h(
    "button",
    { class: "button plain", "aria-label": "Close", onclick: () => dialog.close() },
    icon("remove"),
  );
  document.body.append(fill(dialog, h("h2", {}, title), ...children, close));
  dialog.showModal();
  return dialog;
}

/**
 * Fills a list of tabs, and returns the function that marks the chosen one.
 * @param {HTMLElement} list
 * @param {Record<string, string>} titles by the name of the tab
 * @param {(name: string) => void} choose
 */
export function tabs(list, titles, choose) {
  const names = Object.keys(titles);
  const buttons = names.map((name) => h("button", { role: "tab", onclick: () => choose(name) }, titles[name]));
  fill(list, buttons);
  return (/** @type {string} */ chosen) =>
    buttons.forEach((button, i) => button.setAttribute("aria-selected", String(names[i] === chosen)));
}

/**
 * Copies a text. A page without TLS has no clipboard, and shows the text instead.
 * @param {string} what
 * @param {string} text
 */
export async function copy(what, text) {
  try {
    await navigator.clipboard.writeText(text);
    toast(`${what} is copied.`);
  } catch {
    const field = h("input", { class: "field whole", readonly: true, value: text, "aria-label": what });
    showDialog(what, h("p", {}, "The browser does not let this page copy. Copy the text by hand."), field);
    field.select();
  }
}
