// Finds the mark under the pointer. This module uses no part of the browser.

import { firstIndex } from "./layout.js";

/** @import {Path, Scene} from "./scene.js" */
/** @import {Mark, Row} from "./layout.js" */

/** @param {Path} path @param {number} x @param {number} y */
function distanceTo({ x1, y1, x2, y2 }, x, y) {
  const dx = x2 - x1,
    dy = y2 - y1;
  const part = Math.max(0, Math.min(1, ((x - x1) * dx + (y - y1) * dy) / (dx * dx + dy * dy)));
  return Math.hypot(x1 + part * dx - x, y1 + part * dy - y);
}

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => number} distance
 * @param {number} reach
 */
function nearest(items, distance, reach) {
  let best;
  for (const item of items) {
    const away = distance(item);
    if (away < reach) [best, reach] = [item, away];
  }
  return best;
}

/**
 * An event comes first, then a message, then a line about the world.
 * @param {Scene} scene
 * @param {number} x
 * @param {number} y
 * @param {number} reach how far a pointer may miss a message; an event allows twice as much
 * @returns {{row?: Row, path?: Path, mark?: Mark}}
 */
export function hit({ sheet, columns, paths }, x, y, reach) {
  const { rows, marks } = sheet;
  const close = rows.slice(
    firstIndex(rows, (row) => row.y > y - 2 * reach),
    firstIndex(rows, (row) => row.y > y + 2 * reach),
  );
  const row = nearest(close, (each) => Math.hypot(columns.x(each.n) - x, each.y - y), 2 * reach);
  if (row) return { row };
  const path = nearest(paths, (each) => distanceTo(each, x, y), reach);
  return path ? { path } : { mark: nearest(marks, (mark) => Math.abs(mark.y - y), 10) };
}
