// The lines that differ between two revisions of a value.

import { h } from "../lib/dom.js";
import { count } from "../lib/words.js";
import { readable } from "./value.js";

/** @typedef {{ sign: " " | "-" | "+", text: string }} Line */

/** Unchanged lines that are shown around a change. */
const CONTEXT = 2;
/**
 * The largest table for the longest common subsequence. Beyond it, the changed part is one block.
 */
const CELLS_MAX = 4_000_000;
const LINES_MAX = 1000;

/** @param {string[]} old @param {string[]} next @returns {Line[]} */
export function compare(old, next) {
  const shorter = Math.min(old.length, next.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === next[head]) head++;
  while (tail < shorter - head && old.at(-1 - tail) === next.at(-1 - tail)) tail++;
  const [a, b] = [old.slice(head, old.length - tail), next.slice(head, next.length - tail)];
  const marked = (/** @type {Line["sign"]} */ sign, /** @type {string[]} */ texts) => texts.map((text) => ({ sign, text }));
  const middle = a.length * b.length > CELLS_MAX ? [...marked("-", a), ...marked("+", b)] : align(a, b);
  return [...marked(" ", old.slice(0, head)), ...middle, ...marked(" ", old.slice(old.length - tail))];
}

/** @param {string[]} a @param {string[]} b */
function align(a, b) {
  // common[i][j] is the length of the longest common subsequence of a from i and b from j.
  const common = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  /** @type {Line[]} */
  const lines = [];
  for (let [i, j] = [0, 0]; i < a.length || j < b.length; ) {
    const sign = a[i] === b[j] ? " " : j === b.length || (i < a.length && common[i + 1][j] >= common[i][j + 1]) ? "-" : "+";
    lines.push({ sign, text: sign === "+" ? b[j] : a[i] });
    if (sign !== "+") i++;
    if (sign !== "-") j++;
  }
  return lines;
}

/**
 * @param {import("./detail.js").Revision} before @param {import("./detail.js").Revision} after
 * @param {import("./value.js").View} view
 */
export function differences(before, after, view) {
  const isCut = before.cut || after.cut;
  const remark = (/** @type {string} */ text) => h("p", { class: "quiet" }, text);
  if (before.text === after.text && before.escaped === after.escaped) {
    return remark(isCut ? "The beginnings of the two values are equal. The rest was not compared."
      : "The same value was written again.");
  }
  const split = (/** @type {string} */ text) => (text ? text.split("\n") : []);
  const [old, next] = [readable(before, view), readable(after, view)];
  const omission = old.hides || next.hides ? "The hidden data is not compared."
    : !view.showsManaged && (old.hasManaged || next.hasManaged) && "The folded managedFields are not compared.";
  if (old.text === next.text && omission) return remark(`The visible parts are equal. ${omission}`);
  // Indentation hides a change of the spaces in JSON.
  const lines = old.text === next.text ? compare(split(before.text), split(after.text)) : compare(split(old.text), split(next.text));
  /** @type {(HTMLElement | false)[]} */
  const rows = [];
  let skipped = 0;
  const gap = () => skipped > 0 && h("span", { class: "gap" }, count(skipped, "unchanged line"));
  for (const [index, { sign, text }] of lines.entries()) {
    if (lines.slice(Math.max(0, index - CONTEXT), index + CONTEXT + 1).every((line) => line.sign === " ")) {
      skipped++;
      continue;
    }
    if (skipped) rows.push(gap());
    skipped = 0;
    rows.push(h(sign === "-" ? "del" : sign === "+" ? "ins" : "span", {}, `${sign} ${text}`));
    if (rows.length >= LINES_MAX) break;
  }
  return [
    h("pre", { class: `code difference${next.isDump ? " dump" : ""}`, tabindex: 0, role: "group",
      "aria-label": "Differences" }, rows, gap()),
    (isCut || rows.length >= LINES_MAX) && remark("Only the beginnings of the two values are compared here."),
    omission && remark(omission),
  ];
}
