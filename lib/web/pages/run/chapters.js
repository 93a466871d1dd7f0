// Turns the moments of a run into the lines of its story. This module uses no part of the browser.

import { faultEndSentence, faultSentence, nameOf } from "./phrases.js";
import { LASTING, TOLD_BY_EFFECT } from "./scene.js";

/** @import {Chapter, Head} from "./types.js" */

/**
 * `others` counts further nodes that do the same directly afterwards.
 * @typedef {Chapter & {lost: number, others: number}} Line
 */

/** The fewest nodes that share one line. */
const CROWD = 4;

/** @param {Head} head @param {Chapter} chapter @returns {Line[]} */
function reword(head, chapter) {
  const { kind, t, text } = chapter,
    line = { ...chapter, lost: 0, others: 0 };
  if (kind !== "fault" && kind !== "fault end") return [line];
  const id = /^f(\d+) /.exec(text)?.[1];
  const fault = head.faults.find(
    (each) =>
      (kind === "fault" ? each.from : each.to) === t &&
      (id === undefined ? /partition/.test(text) && each.groups.length > 1 : each.id === Number(id)),
  );
  if (!fault) return [line];
  if (kind === "fault end") return LASTING.includes(fault.kind) ? [{ ...line, text: faultEndSentence(fault) }] : [];
  return TOLD_BY_EFFECT.includes(fault.kind) ? [] : [{ ...line, text: faultSentence(fault), lost: fault.lost }];
}

/** @param {Head} head @returns {Line[]} */
export function storyOf(head) {
  const deed = (/** @type {Line} */ { kind, n, text }) =>
    ["role", "turn"].includes(kind) && n !== null ? text.replace(nameOf(head, n), "") : null;
  /** @type {Line[][]} */
  const crowds = [];
  for (const line of head.story.flatMap((chapter) => reword(head, chapter))) {
    const last = crowds.at(-1);
    if (last && deed(line) !== null && deed(line) === deed(last[0])) last.push(line);
    else crowds.push([line]);
  }
  return crowds.flatMap((crowd) => (crowd.length < CROWD ? crowd : [{ ...crowd[0], others: crowd.length - 1 }]));
}
