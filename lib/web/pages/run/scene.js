// Turns heights and columns into the shapes of the diagram: bands, walls, lifelines and the paths
// of messages. This module uses no part of the browser.

import { heightOf } from "./layout.js";

/** @import {Fault, Head, Stretch} from "./types.js" */
/** @import {Arrow, Sheet} from "./layout.js" */
/** @import {Columns} from "./columns.js" */

/** @typedef {{fault: Fault, top: number, bottom: number, walls: number[]}} Band */
/** @typedef {{n: number, top: number, bottom: number, value: string}} Segment */
/** @typedef {Arrow & {x1: number, x2: number}} Path */
/**
 * `turns` has the events at which a node changes its role. The role "#" stands for a node that is
 * down.
 * @typedef {{head: Head, sheet: Sheet, columns: Columns, bands: Band[], roles: Segment[],
 *   terms: Segment[], turns: Set<number>, paths: Path[], focus: Set<number>}} Scene
 */

/** The kinds of faults that hold for a time, and are drawn as bands. */
export const LASTING = ["partition", "flap", "block", "slow", "lose", "reset", "pause", "stall"];

/** The kinds of faults that need no line, since the loss, the crash or the start has one. */
export const TOLD_BY_EFFECT = ["drop", "crash", "kill", "wipe", "upgrade", "restart"];

/**
 * The faults that last, with their heights and the walls between their groups.
 * @param {Head} head
 * @param {Sheet} sheet
 * @param {Columns} columns
 * @returns {Band[]}
 */
function bandsOf(head, sheet, { order, x }) {
  const first = sheet.rule[0]?.t ?? 0,
    last = sheet.rule.at(-1)?.t ?? 0;
  const heightAt = (/** @type {string} */ w, /** @type {Fault} */ fault, /** @type {number} */ t) =>
    sheet.marks.find(({ world }) => (world.w === w && world.fault === fault.id) || (w !== "fault" && world.t === t))
      ?.y ?? (t < first ? 0 : t > last ? sheet.height : heightOf(sheet, t));
  return head.faults
    .filter((fault) => LASTING.includes(fault.kind) && fault.from <= last && (fault.to ?? Infinity) >= first)
    .map((fault) => {
      const side = (/** @type {number} */ n) => (fault.groups ?? []).findIndex((group) => group.includes(n));
      const sided = fault.kind === "block" ? [] : order.filter((n) => side(n) >= 0);
      const walls = sided.slice(1).flatMap((n, i) => {
        const next = order[order.indexOf(sided[i]) + 1];
        return side(n) === side(sided[i]) ? [] : [(x(sided[i]) + x(next)) / 2];
      });
      const top = heightAt("fault", fault, fault.from);
      return { fault, top, bottom: heightAt("fault end", fault, fault.to ?? Infinity), walls };
    });
}

/** Collects the segments in which a value of each node stays the same. @param {number} height */
function segments(height) {
  /** @type {Segment[]} */
  const all = [];
  /** @type {Map<number, Segment>} */
  const open = new Map();
  /** Returns the value before. @param {number} n @param {number} y @param {string} value */
  const set = (n, y, value) => {
    const before = open.get(n);
    if (before?.value === value) return value;
    if (before) before.bottom = y;
    const segment = { n, top: y, bottom: height, value };
    open.set(n, segment);
    all.push(segment);
    return before?.value;
  };
  return { all, set };
}

/** @param {Head} head @param {Stretch} stretch @param {Sheet} sheet */
function lifelinesOf(head, stretch, sheet) {
  const roles = segments(sheet.height),
    terms = segments(sheet.height);
  /** @type {Set<number>} */
  const turns = new Set();
  for (const { id } of head.nodes) {
    const before = stretch.before[id];
    // The first start of a node may be hidden as routine.
    const first = stretch.from > 0 ? undefined : stretch.events.find(({ n }) => n === id);
    const down = first ? first.in === "start" : before?.down;
    // A recording begins in the middle of a node's life, and its first step gives the state.
    const ongoing = head.source === "recorded" ? first : undefined;
    roles.set(id, 0, down ? "#" : (ongoing?.role ?? before?.role ?? "·"));
    terms.set(id, 0, down ? "" : (ongoing?.set.term ?? before?.state.term ?? ""));
  }
  for (const item of [...sheet.rows, ...sheet.marks].sort((a, b) => a.y - b.y)) {
    if ("world" in item) {
      const { w, n } = item.world;
      if (n === null || (w !== "crash" && w !== "lost")) continue;
      roles.set(n, item.y, "#");
      terms.set(n, item.y, "");
    } else if (item.step) {
      const role = item.step.role ?? "·",
        was = roles.set(item.n, item.y, role);
      if (was !== role && (role !== "·" || (was !== "#" && head.roles[role]))) turns.add(item.e);
      const { term } = item.step.set;
      if (term !== undefined) terms.set(item.n, item.y, term ?? "");
    }
  }
  return { roles: roles.all, terms: terms.all.filter((segment) => Number(segment.value) > 0), turns };
}

/**
 * A message that arrives ends at its receiver. A blocked one ends at the wall, and any other a
 * little before its receiver.
 * @param {Arrow} arrow
 * @param {Columns} columns
 * @param {Band[]} bands
 * @returns {Path}
 */
function pathOf(arrow, { x, gap }, bands) {
  const { message } = arrow;
  const x1 = x(message.from),
    target = x(message.to),
    way = Math.sign(target - x1);
  if (arrow.receive !== null) return { ...arrow, x1, x2: target };
  const band = message.fate === "blocked" ? bands.find(({ fault }) => fault.id === message.fault) : undefined;
  const [wall] = (band?.walls ?? [])
    .filter((at) => (at - x1) * way > 0 && (target - at) * way > 0)
    .sort((a, b) => (a - b) * way);
  // A message that was under way when the partition began runs on until the wall stands.
  if (band && wall !== undefined)
    return { ...arrow, x1, x2: wall - way * Math.min(8, gap / 8), y2: Math.max(arrow.y2, band.top + 17) };
  return { ...arrow, x1, x2: way === 0 ? x1 + gap * 0.3 : target - way * Math.min(gap * 0.36, 44) };
}

/**
 * @param {Head} head
 * @param {Stretch} stretch
 * @param {Sheet} sheet
 * @param {Columns} columns
 * @returns {Scene}
 */
export function sceneOf(head, stretch, sheet, columns) {
  const bands = bandsOf(head, sheet, columns);
  const paths = sheet.arrows.map((arrow) => pathOf(arrow, columns, bands));
  return { head, sheet, columns, bands, paths, focus: new Set(head.focus), ...lifelinesOf(head, stretch, sheet) };
}
