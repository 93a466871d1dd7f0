// The space-time picture of a lesson so far. Time runs down, and each event has a row.

import { svg } from "../lib/dom.js";
import { arrow, cross } from "./thumbnails.js";

/** @typedef {import("./types.js").Line} Line */
/** @typedef {{ x: number, y: number, toX: number, text: string, isSettled: boolean }} Sent */

const [ROW, NOTE_ROW, CHAR] = [28, 20, 7];

/**
 * Draws the lines of a trace, without those that the figure does not print. The lines from `fresh`
 * on are the latest step, which is drawn in full ink.
 * @param {{ id: number, name: string }[]} nodes @param {Line[]} lines @param {number} fresh
 * @param {number} width
 */
export function picture(nodes, lines, fresh, width) {
  const lane = width / nodes.length;
  const xOf = (/** @type {number} */ id) => lane * (nodes.findIndex((node) => node.id === id) + 0.5);
  /** @type {Map<number, Sent>} */
  const sent = new Map();
  /** The heights at which each node goes down or starts again. @type {Map<number, number[]>} */
  const breaks = new Map(nodes.map(({ id }) => [id, []]));
  const [marks, words] = [/** @type {SVGElement[]} */ ([]), /** @type {SVGElement[]} */ ([])];
  // Straight messages to several nodes would lie on one line, and look like a relay.
  const bend = (/** @type {Sent} */ { x, toX }) => Math.max(0, Math.abs(toX - x) / lane - 1) * 9;
  let y = 0;
  lines.forEach((line, index) => {
    const age = index < fresh ? "old" : "";
    const say = (/** @type {string} */ text, /** @type {number} */ x, /** @type {number} */ y, kind = "") =>
      words.push(label(text, x, y, width, `${kind} ${age}`));
    // The far side of a receipt is free of the message's line, but the outer nodes may have none.
    const beside = (/** @type {Sent} */ { x: from, text }, /** @type {number} */ x) => {
      const room = from < x ? width - x : x;
      return from < x === room > Math.min(text.length, 14) * CHAR ? "start" : "end";
    };
    const message = sent.get(line.in?.m ?? line.m);
    const isDown = (breaks.get(line.n)?.length ?? 0) % 2 === 1;
    // A script prepares a node's disk by a silent restart, which is no part of the figure.
    if (line.silent && line.w === "crash" && lines.slice(index)
      .some((later) => later.silent && later.w === "start" && later.n === line.n)) return;
    if (line.w === "crash" || (line.w === "start" && isDown)) {
      breaks.get(line.n)?.push((y += NOTE_ROW));
      if (!isDown) marks.push(svg("path", { class: `arrow lost ${age}`, d: cross(xOf(line.n), y) }));
    } else if (message && (line.fate === "dropped" || line.fate === "blocked")) {
      const x = message.toX + Math.sign(message.x - message.toX) * lane * 0.3;
      marks.push(arrow([message.x, message.y], [x, (y += ROW)], `lost ${age}`, bend(message)));
      say(message.text, x, y + 4, `lost ${beside(message, x)}`);
      message.isSettled = true;
    } else if (line.in && line.weight !== "routine" && line.in.b !== "status") {
      const x = xOf(line.n);
      y += ROW;
      if (message) {
        const side = Math.sign(message.x - x);
        marks.push(arrow([message.x, message.y], [x + side * 5, y - 1], age, bend(message)));
        say(message.text, x, y + 4, beside(message, x));
        message.isSettled = true;
      } else if (line.in.b && !line.in.b.startsWith("deliver")) {
        say(line.in.k === "fire" ? `timer ${line.in.b}` : line.in.b, x, y - 9, "cause");
      }
      marks.push(svg("circle", { class: `full ${age}`, cx: x, cy: y, r: 3.5 }));
      const sends = line.out.filter((/** @type {Line} */ effect) => effect.k === "send" && !effect.routine);
      for (const { m, to, b } of sends) sent.set(m, { x, y, toX: xOf(to), text: b, isSettled: false });
      for (const { k, b } of line.out.filter((/** @type {Line} */ effect) => effect.k !== "send")) {
        say(k === "reply" ? `answers ${b}` : b, x, (y += NOTE_ROW - 3), "effect");
      }
    }
  });
  const open = [...sent.values()].filter(({ isSettled }) => !isSettled).map(({ x, y: from, toX }, index) => {
    const end = [toX + Math.sign(x - toX) * lane * (0.3 + 0.07 * (index % 4)), y + ROW];
    return svg("g", { class: "open" }, svg("path", { d: `M${x} ${from} L${end}` }),
      svg("circle", { cx: end[0], cy: end[1], r: 3.5 }));
  });
  const height = Math.max(120, y + ROW + 16);
  const lives = nodes.flatMap(({ id }) => [0, ...(breaks.get(id) ?? [])].map((from, index, all) =>
    svg("path", { class: index % 2 ? "life down" : "life", d: `M${xOf(id)} ${from} V${all[index + 1] ?? height}` })));
  const summary = `A diagram of the events in the text, with ${sent.size} messages, ${open.length} of them in flight.`;
  return svg("svg", { class: "drawing", width, height, role: "img", "aria-label": summary, "data-messages": sent.size }, lives,
    open, marks, words);
}

/**
 * A text that is cut and moved to stay inside the picture. The kinds `start` and `end` stand right
 * and left of the point.
 * @param {string} text @param {number} x @param {number} y @param {number} width
 * @param {string} kind
 */
function label(text, x, y, width, kind) {
  const side = kind.includes("start") ? 1 : kind.includes("end") ? -1 : 0;
  const most = Math.min(side ? 40 : 80, Math.floor(([x, width, width - x][side + 1] - 10) / (CHAR - Math.abs(side) / 2)));
  const shown = text.length > most ? `${text.slice(0, most - 1)}…` : text;
  const half = (shown.length * CHAR) / 2 + 4;
  return svg("text", { class: kind, x: side ? x + side * 9 : Math.max(half, Math.min(width - half, x)), y }, shown,
    svg("title", {}, text));
}
