// The colours and the typeface of base.css for drawing on a canvas, and the tone of each role and
// message.

import { colour } from "../lib/theme.js";
import { isClient } from "./phrases.js";

/** @import {Head, Message} from "./types.js" */

/** The value of each colour variable in the present theme. @type {Record<string, string>} */
export const ink = {};

const COLOURS = `paper ink quiet faint line edge sunken follower candidate leader ok violation fault
  fault-wash client election replicate heartbeat term-odd term-even`.split(/\s+/);

let face = "sans-serif";

/** Reads the colours again, after a change of the theme. */
export function readInk() {
  for (const name of COLOURS) ink[name] = colour(name);
  face = getComputedStyle(document.body).fontFamily;
}

/** @param {number} weight @param {number} size */
export const font = (weight, size) => `${weight} ${size}px ${face}`;

/**
 * Sizes a canvas for the screen's density, clears it, and returns its context.
 * @param {HTMLCanvasElement} canvas
 * @param {number} width
 * @param {number} height
 */
export function prepare(canvas, width, height) {
  const ratio = devicePixelRatio || 1;
  canvas.width = Math.round(width * ratio);
  canvas.height = Math.round(height * ratio);
  const g = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
  g.scale(ratio, ratio);
  g.textBaseline = "middle";
  return g;
}

/** @param {CanvasRenderingContext2D} g @param {...number} points x and y in turn */
export function line(g, ...points) {
  g.beginPath();
  for (let i = 0; i < points.length; i += 2) g.lineTo(points[i], points[i + 1]);
  g.stroke();
}

/**
 * Begins a path of one circle.
 * @param {CanvasRenderingContext2D} g
 * @param {number} x
 * @param {number} y
 * @param {number} radius
 */
export function circle(g, x, y, radius) {
  g.beginPath();
  g.arc(x, y, radius, 0, 2 * Math.PI);
}

/** @param {CanvasRenderingContext2D} g @param {number} x @param {number} y @param {number} size */
export function cross(g, x, y, size) {
  line(g, x - size, y - size, x + size, y + size);
  line(g, x + size, y - size, x - size, y + size);
}

/**
 * Shortens a text to a width, in the present font.
 * @param {CanvasRenderingContext2D} g
 * @param {string} text
 * @param {number} width
 */
export function fit(g, text, width) {
  const whole = g.measureText(text).width;
  if (whole <= width) return text;
  let length = Math.ceil((text.length * width) / whole);
  while (length > 1 && g.measureText(`${text.slice(0, length)}…`).width > width) length--;
  return `${text.slice(0, length).replace(/[\s,:;]+$/, "")}…`;
}

/**
 * The colour of a role: in charge, undecided, decided or ordinary. A trace names its roles but
 * does not class them, so the name decides. The letter and the name are always shown as well.
 * @param {Head} head
 * @param {string|null|undefined} role
 * @returns {"leader"|"candidate"|"ok"|"follower"}
 */
export function roleTone(head, role) {
  if (!role || role === "·") return "follower";
  const name = head.roles[role] ?? "";
  if (/candidate|doubt|suspect|phase|wait|want|joining|leaving|backing|starting|calling|recording|failed/.test(name)) {
    return "candidate";
  }
  if (/\blead|primary|master|coordinating|head|inside|critical|holds|spread/.test(name)) return "leader";
  return /knows|decided|attacks|rapport/.test(name) ? "ok" : "follower";
}

/**
 * The colour of a message's family.
 * @param {Head} head
 * @param {Message} message
 */
export function messageTone(head, message) {
  if (message.routine) return "heartbeat";
  if (isClient(head, message.from) || isClient(head, message.to)) return "client";
  if (/vote|prepare|promise|elect|marker|token|join|suspect/i.test(message.kind)) return "election";
  return /read|get|put|forward|request|call|chosen/i.test(message.kind) ? "client" : "replicate";
}
