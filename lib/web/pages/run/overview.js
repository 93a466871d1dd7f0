// The whole run as a strip: a lane for each node with its roles, the faults and the losses. A
// click or a drag on it moves the cursor.

import { $ } from "../lib/dom.js";
import { orderOf } from "./columns.js";
import { circle, ink, line, prepare, roleTone } from "./ink.js";
import { goToTime } from "./moves.js";
import { instant } from "./phrases.js";
import { state, watch } from "./state.js";
import { attempt } from "./widgets.js";

const strip = /** @type {HTMLCanvasElement} */ ($("#overview"));
const HEIGHT = 56,
  MARGIN = 7,
  LANES = { top: 7, height: 36 };

/** @typedef {(t: number) => number} Scale */

/** @param {CanvasRenderingContext2D} g @param {Scale} x */
function drawLanes(g, x) {
  const { head, overview } = state,
    order = orderOf(head),
    pitch = Math.min(9, LANES.height / order.length);
  const top = LANES.top + (LANES.height - pitch * order.length) / 2;
  for (const { n, spans } of overview.lanes) {
    const y = top + (order.indexOf(n) + 0.5) * pitch;
    for (const { from, to, role } of spans.filter((span) => span.role !== "#")) {
      const tone = roleTone(head, role),
        plain = tone === "follower";
      g.fillStyle = ink[plain ? "edge" : tone];
      g.globalAlpha = plain ? 0.55 : 1;
      const thickness = plain ? Math.min(1.5, pitch / 2) : Math.max(1, Math.min(5, pitch - 1));
      g.fillRect(x(from), y - thickness / 2, Math.max(plain ? 0 : 2, x(to) - x(from)), thickness);
    }
  }
  g.globalAlpha = 1;
}

/**
 * Below the lanes: the number of events as grey bars, the losses, and the matches of the search.
 * @param {CanvasRenderingContext2D} g
 * @param {number} width
 */
function drawBuckets(g, width) {
  const { events, lost, first } = state.overview,
    most = Math.max(1, ...events),
    found = [...state.found];
  const pitch = (width - 2 * MARGIN) / events.length;
  let next = 0;
  events.forEach((count, i) => {
    const x = MARGIN + i * pitch,
      size = lost[i] > 0 ? 7 : Math.ceil(7 * Math.sqrt(count / most));
    g.fillStyle = ink[lost[i] > 0 ? "fault" : "edge"];
    g.globalAlpha = lost[i] > 0 ? 1 : 0.4;
    g.fillRect(x, HEIGHT - 4 - size, Math.max(pitch, lost[i] > 0 ? 1.5 : 0), size);
    g.globalAlpha = 1;
    const before = next;
    while (count > 0 && found[next] < (first[i] ?? 0) + count) next++;
    g.fillStyle = ink.ink;
    if (next > before) g.fillRect(x - 1, 1, 3, 5);
  });
}

function draw() {
  if (!state.open) return;
  const {
      head,
      overview: { start, end },
      moment,
      visible,
      table,
    } = state,
    width = strip.clientWidth;
  const g = prepare(strip, width, HEIGHT);
  /** @type {Scale} */
  const x = (t) => MARGIN + ((width - 2 * MARGIN) * (Math.min(t, end) - start)) / Math.max(1, end - start);
  g.fillStyle = ink["fault-wash"];
  for (const { from, to } of head.faults.filter(({ kind }) => kind !== "drop")) {
    g.fillRect(x(from), 2, x(to ?? end) - x(from), HEIGHT - 4);
  }
  drawLanes(g, x);
  drawBuckets(g, width);
  for (const { t, kind } of head.story) {
    g.strokeStyle = g.fillStyle = ink[kind === "violation" ? "violation" : "client"];
    if (kind === "note") circle(g, x(t), 4, 2.5);
    else if (kind === "violation") line(g, x(t), HEIGHT, x(t), 0, x(t) - 11, 5, x(t), 10);
    else continue;
    g.fill();
  }
  if (visible && !table) {
    const from = x(visible[0]),
      size = Math.max(8, x(visible[1]) - from);
    g.strokeStyle = ink.edge;
    g.lineWidth = 1.25;
    g.beginPath();
    g.roundRect(Math.min(from - 2, width - size - 5), 1, size + 4, HEIGHT - 2, 5);
    g.stroke();
  }
  if (!moment) return;
  const at = x(moment.step.t);
  g.strokeStyle = g.fillStyle = ink.ink;
  g.fillRect(at - 1, 0, 2, HEIGHT);
  line(g, at - 4, 0, at + 4, 0, at, 5);
  g.fill();
  strip.ariaValueMax = String(head.events - 1);
  strip.ariaValueNow = String(moment.step.e);
  strip.ariaValueText = `e${moment.step.e} at ${instant(head, moment.step.t)}`;
}

/**
 * The time that the pointer asked for last, while an earlier move is under way.
 * @type {number|null}
 */
let wanted = null;
let moving = false;

/** @param {PointerEvent} event */
async function scrub(event) {
  const { left, width } = strip.getBoundingClientRect(),
    { start, end } = state.overview;
  wanted = start + (end - start) * Math.max(0, Math.min(1, (event.clientX - left - MARGIN) / (width - 2 * MARGIN)));
  while (!moving && wanted !== null) {
    const t = wanted;
    [moving, wanted] = [true, null];
    await goToTime(t).finally(() => (moving = false));
  }
}

/** Starts the strip. */
export function startOverview() {
  watch(["overview", "moment", "visible", "found", "table"], draw);
  new ResizeObserver(draw).observe(strip);
  addEventListener("theme", draw);
  strip.addEventListener(
    "pointerdown",
    attempt((event) => (strip.setPointerCapture(event.pointerId), scrub(event))),
  );
  strip.addEventListener(
    "pointermove",
    attempt((event) => strip.hasPointerCapture(event.pointerId) && scrub(event)),
  );
}
