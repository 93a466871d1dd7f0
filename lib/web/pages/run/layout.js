// Gives each event a height. Time runs down, and is warped so that all marks have room.
// This module uses no part of the browser.

/** @import {Message, Step, Stretch, WorldEvent} from "./types.js" */

/**
 * A dot on a lifeline. `step` is null for a hidden step at which a drawn message begins or ends.
 * @typedef {{e: number, t: number, n: number, y: number, step: Step|null}} Row
 */
/** @typedef {{y: number, world: WorldEvent}} Mark */
/** @typedef {{y: number, height: number, lasts: number, hidden: number}} Fold */
/** @typedef {{message: Message, receive: number|null, y1: number, y2: number}} Arrow */
/**
 * @typedef {{rows: Row[], byEvent: Map<number, Row>, marks: Mark[], folds: Fold[], arrows: Arrow[],
 *   rule: {t: number, y: number}[], height: number}} Sheet
 */

/** The least distances in pixels. */
export const SPACE = { events: 11, onNode: 22, message: 26, lost: 18, fold: 24, mark: 24, top: 16, end: 72 };

/** Whether the message was dropped or blocked. @param {Message} message */
export const isLost = (message) => message.fate === "dropped" || message.fate === "blocked";

/**
 * The index of the first item that passes a test which, once passed, all later items pass.
 * @template T
 * @param {T[]} items
 * @param {(item: T) => boolean} passes
 */
export function firstIndex(items, passes) {
  let low = 0,
    high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (passes(items[middle])) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * The length of a silence that becomes a fold: four times the usual delay of a message.
 * @param {Stretch} stretch
 */
export function silenceOf({ messages, events }) {
  let spans = messages.filter((m) => m.received.length > 0).map((m) => (m.end ?? m.t) - m.t);
  if (spans.length === 0) spans = events.slice(1).map((step, i) => step.t - events[i].t);
  spans = spans.filter((span) => span > 0).sort((a, b) => a - b);
  return spans.length > 0 ? Math.max(4 * spans[spans.length >> 1], 2e6) : Infinity;
}

/**
 * The messages to draw. A routine message is drawn if it explains a drawn step, or if it is the
 * first that a fault stops on its link.
 * @param {Stretch} stretch
 * @param {boolean} routine
 */
function drawnMessages({ messages, events, guest }, routine) {
  if (routine) return messages;
  const shown = new Set(events.map((step) => step.e));
  const stopped = new Set();
  return messages.filter((message) => {
    if (!message.routine || message.e === guest || message.received.some((e) => shown.has(e))) return true;
    if (!isLost(message)) return false;
    const link = `${message.fault ?? message.by} ${message.from} ${message.to}`;
    return !stopped.has(link) && Boolean(stopped.add(link));
  });
}

/**
 * The steps of the stretch, and the hidden ends of drawn messages, in the order of the run.
 * @param {Stretch} stretch
 * @param {Message[]} messages
 */
function rowsOf(stretch, messages) {
  /** @type {Map<number, Row>} */
  const rows = new Map(stretch.events.map((step) => [step.e, { e: step.e, t: step.t, n: step.n, y: 0, step }]));
  const add = (/** @type {number} */ e, /** @type {number} */ t, /** @type {number} */ n) => {
    const inside = e >= stretch.from && e < (stretch.next ?? Infinity);
    if (inside && !rows.has(e)) rows.set(e, { e, t, n, y: 0, step: null });
  };
  for (const message of messages) {
    add(message.e, message.t, message.from);
    for (const e of message.received) add(e, message.end ?? message.t, message.to);
  }
  return rows;
}

/**
 * Lays a stretch out.
 * @param {Stretch} stretch
 * @param {{routine: boolean, silence: number, zoom?: number}} options `zoom` spreads the steps
 * @returns {Sheet}
 */
export function layout(stretch, { routine, silence, zoom = 1 }) {
  const messages = drawnMessages(stretch, routine);
  const byEvent = rowsOf(stretch, messages);
  const rows = [...byEvent.values()].sort((a, b) => a.e - b.e);
  const causes = new Map(messages.flatMap((message) => message.received.map((e) => [e, message.e])));
  const loose = new Set(messages.filter((message) => message.received.length === 0).map((message) => message.e));
  const { world } = stretch;
  /** @type {Sheet} */
  const sheet = { rows, byEvent, marks: [], folds: [], arrows: [], rule: [], height: 0 };
  /** @type {Map<number, number>} */
  const lastOnNode = new Map();
  let y = SPACE.top,
    floor = 0,
    now = -1,
    nextWorld = 0,
    previous = stretch.from - 1;

  const passTime = (/** @type {number} */ t, /** @type {number} */ e) => {
    if (now >= 0 && t - now > silence) {
      const top = Math.max(y + 12, floor);
      sheet.folds.push({ y: top, height: SPACE.fold, lasts: t - now, hidden: Math.max(0, e - previous - 1) });
      sheet.rule.push({ t: now, y: top }, { t, y: top + SPACE.fold });
      y = top + SPACE.fold + 4;
    }
    now = Math.max(now, t);
  };
  const marksBefore = (/** @type {number} */ e) => {
    for (; nextWorld < world.length && world[nextWorld].e <= e; nextWorld++) {
      const event = world[nextWorld],
        folds = sheet.folds.length;
      passTime(event.t, event.e);
      y = sheet.folds.length > folds ? y + 10 : Math.max(y + SPACE.mark, floor + 6);
      sheet.marks.push({ y, world: event });
      sheet.rule.push({ t: now, y });
      y += 10;
      previous = event.e - 1;
    }
  };
  for (const row of rows) {
    marksBefore(row.e);
    passTime(row.t, row.e);
    const sent = byEvent.get(causes.get(row.e) ?? -1)?.y ?? -Infinity;
    const above = lastOnNode.get(row.n) ?? -Infinity;
    y = Math.round(Math.max(y + zoom * SPACE.events, above + zoom * SPACE.onNode, sent + zoom * SPACE.message));
    row.y = y;
    lastOnNode.set(row.n, y);
    sheet.rule.push({ t: now, y });
    if (loose.has(row.e)) floor = y + SPACE.lost + 12;
    previous = row.e;
  }
  marksBefore(Infinity);
  sheet.height = y + SPACE.end;

  for (const message of messages) {
    const y1 = byEvent.get(message.e)?.y ?? -SPACE.end;
    if (message.received.length === 0) sheet.arrows.push({ message, receive: null, y1, y2: y1 + SPACE.lost });
    for (const receive of message.received) {
      const outside = receive < stretch.from ? y1 + SPACE.message : sheet.height + SPACE.end;
      sheet.arrows.push({ message, receive, y1, y2: byEvent.get(receive)?.y ?? outside });
    }
  }
  return sheet;
}

/**
 * Reads the rule from one of its scales to the other.
 * @param {Sheet} sheet
 * @param {"t"|"y"} from
 * @param {"t"|"y"} to
 * @param {number} value
 */
function interpolate({ rule }, from, to, value) {
  const index = firstIndex(rule, (point) => point[from] >= value);
  const a = rule[index - 1],
    b = rule[index];
  if (!a || !b) return (a ?? b)?.[to] ?? 0;
  return a[to] + ((b[to] - a[to]) * (value - a[from])) / (b[from] - a[from]);
}

/** The height of a time. @param {Sheet} sheet @param {number} t */
export const heightOf = (sheet, t) => interpolate(sheet, "t", "y", t);

/** The time at a height. @param {Sheet} sheet @param {number} y */
export const timeOf = (sheet, y) => interpolate(sheet, "y", "t", y);
