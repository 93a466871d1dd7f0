// Gives each node a column. This module uses no part of the browser.

/** @import {Head} from "./types.js" */

/**
 * `gutter` is the width of the time axis, `gap` the distance of two lifelines, and `width` the
 * width of the whole diagram, which may be more than the screen shows.
 * @typedef {{order: number[], x: (n: number) => number, gutter: number, gap: number, width: number,
 *   form: "wide"|"narrow"|"dense"}} Columns
 */

/** A head of this width can still be hit with a finger. */
const LEAST_GAP = 24;
const WIDEST_GAP = 260;

/**
 * The nodes from left to right. If all partitions of the run have the same groups, the nodes of a
 * group stand side by side, so that one wall parts them.
 * @param {Pick<Head, "nodes"|"faults">} head
 */
export function orderOf({ nodes, faults }) {
  const ids = nodes.map((node) => node.id);
  const splits = faults.map((fault) => fault.groups ?? []).filter((groups) => groups.length > 1);
  if (new Set(splits.map((groups) => JSON.stringify(groups))).size !== 1) return ids;
  const rank = (/** @type {number} */ n) => {
    const group = splits[0].find((members) => members.includes(n)) ?? [n];
    return Math.min(...group.map((member) => ids.indexOf(member)));
  };
  return [...ids].sort((a, b) => rank(a) - rank(b));
}

/**
 * Spreads the nodes over the available width.
 * @param {number[]} order
 * @param {number} available
 * @returns {Columns}
 */
export function columnsOf(order, available) {
  const count = Math.max(1, order.length);
  const gutter = available < 520 ? 0 : 76;
  const gap = Math.min(WIDEST_GAP, Math.max(LEAST_GAP, (available - gutter - 8) / count));
  const width = Math.max(available, gutter + 8 + count * gap);
  const left = gutter + (width - gutter - count * gap) / 2 + gap / 2;
  const places = new Map(order.map((n, index) => [n, Math.round(left + index * gap)]));
  const form = gap >= 104 ? "wide" : gap >= 58 ? "narrow" : "dense";
  return { order, x: (n) => places.get(n) ?? left, gutter, gap, width, form };
}
