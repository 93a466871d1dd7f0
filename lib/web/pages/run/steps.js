// Draws the front of the diagram: the steps, the lines about the world, the cursor and the time
// axis.

import { circle, cross, fit, font, ink, line, roleTone } from "./ink.js";
import { firstIndex } from "./layout.js";
import { arrowhead } from "./messages.js";
import { clock, isClient, worldSentence } from "./phrases.js";

/** @import {Paint} from "./diagram.js" */
/** @import {Row} from "./layout.js" */

/**
 * @param {CanvasRenderingContext2D} g
 * @param {number} x
 * @param {number} y
 * @param {number} radius
 * @param {string} colour
 * @param {number} width
 */
function ring(g, x, y, radius, colour, width) {
  circle(g, x, y, radius);
  g.strokeStyle = colour;
  g.lineWidth = width;
  g.stroke();
}

/** @param {Paint} paint @param {Row} row */
function drawStep({ g, scene, found }, { e, n, y, step }) {
  const x = scene.columns.x(n),
    turns = scene.turns.has(e),
    role = step?.role;
  if (step?.in === "command" && !isClient(scene.head, n) && scene.columns.form !== "dense") {
    g.strokeStyle = g.fillStyle = ink.client;
    g.lineWidth = 1.5;
    line(g, x - 24, y, x - 12, y);
    arrowhead(g, x - (turns ? 8 : 5), y, 0);
  }
  g.fillStyle = ink[roleTone(scene.head, role)];
  if (step?.in === "start") g.fillRect(x - 8, y - 1.5, 16, 3);
  if (turns || step?.in !== "start") {
    ring(g, x, y, turns ? 7.5 : step ? 3.6 : 2.4, ink.paper, 2);
    g.fill();
  }
  if (turns) {
    const letter = role === "·" ? (scene.head.roles[role]?.[0].toUpperCase() ?? role) : (role ?? "");
    g.fillStyle = ink.paper;
    g.font = font(700, 10);
    g.textAlign = "center";
    g.fillText(letter, x, y + 0.5);
  }
  if (scene.focus.has(e)) ring(g, x, y, turns ? 10.5 : 8, ink.violation, 2.5);
  if (found.has(e)) {
    g.strokeStyle = ink.ink;
    g.lineWidth = 1.5;
    g.strokeRect(x - 9.5, y - 9.5, 19, 19);
  }
}

/** @param {Paint} paint */
export function drawSteps(paint) {
  const { g, scene, sees, near } = paint;
  for (const row of scene.sheet.rows) {
    if (!sees(row.y, row.y)) continue;
    g.globalAlpha = near(row.e, row.n) ? 1 : 0.3;
    drawStep(paint, row);
  }
  g.globalAlpha = 1;
}

/**
 * Faults, crashes, notes and violations: each is a line across the diagram with its text.
 * @param {Paint} paint
 */
export function drawMarks({ g, scene, sees, left, width }) {
  const { columns, head } = scene,
    start = left + Math.max(8, columns.gutter - 4),
    end = left + width - 8;
  g.textAlign = "left";
  for (const { y, world } of scene.sheet.marks.filter((mark) => sees(mark.y, mark.y))) {
    const violated = world.w === "violation",
      colour = ink[violated ? "violation" : world.w === "note" ? "ink" : "fault"];
    g.font = font(violated ? 650 : world.w === "note" ? 500 : 550, 11.5);
    g.strokeStyle = colour;
    const ownsNode = world.n !== null && ["crash", "lost", "resume"].includes(world.w);
    const x = ownsNode ? columns.x(world.n ?? 0) : start - 14;
    const onLeft = ownsNode && x - start > end - x;
    const text = fit(g, (violated ? "⚑ " : "") + worldSentence(head, world), (onLeft ? x - start : end - x) - 30);
    const size = g.measureText(text).width + 14,
      at = onLeft ? x - 14 - size : x + 14;
    g.lineWidth = violated ? 2 : 1;
    if (!ownsNode) {
      g.globalAlpha = violated ? 1 : world.w === "note" ? 0.2 : 0.4;
      line(g, start, y + 0.5, left + width, y + 0.5);
      g.globalAlpha = 1;
    } else if (world.w !== "resume") {
      g.lineWidth = 3;
      cross(g, x, y, 6);
    }
    g.fillStyle = violated ? colour : ink[world.w === "note" ? "sunken" : "fault-wash"];
    g.beginPath();
    g.roundRect(at, y - 9, size, 19, 5);
    g.fill();
    g.fillStyle = violated ? ink.paper : colour;
    g.fillText(text, at + 7, y + 1);
  }
}

/** The line at which a branch begins to differ from its parent. @param {Paint} paint */
export function drawParting({ g, scene, left, width }) {
  const {
      head,
      sheet: { rows, marks },
    } = scene,
    own = head.branches.find(({ run, parent }) => run === head.run && parent);
  const index = firstIndex(rows, (row) => row.e >= (own?.same_to ?? 0)),
    [above, below] = [rows[index - 1], rows[index]];
  if (!above || !below) return;
  // The fault that makes the difference usually has a line here already.
  const mark = marks.find((each) => each.y > above.y && each.y < below.y),
    y = mark?.y ?? above.y + 6;
  const text = scene.columns.form === "wide" ? "The branch begins" : "Branch";
  g.font = font(550, 11.5);
  const size = g.measureText(text).width + 14,
    at = left + width - size - 8;
  g.strokeStyle = ink.edge;
  g.lineWidth = 1;
  g.setLineDash([8, 4]);
  if (!mark) line(g, left + scene.columns.gutter, y + 0.5, at, y + 0.5);
  g.setLineDash([]);
  g.fillStyle = ink.sunken;
  g.beginPath();
  g.roundRect(at, y - 9, size, 19, 5);
  g.fill();
  g.fillStyle = ink.quiet;
  g.textAlign = "left";
  g.fillText(text, at + 7, y + 1);
}

/** @param {Paint} paint @param {Row|undefined} cursor @param {Row|undefined} other */
export function drawCursor({ g, scene, left, width }, cursor, other) {
  const { x, gutter } = scene.columns;
  if (cursor) {
    g.strokeStyle = ink.edge;
    g.lineWidth = 1;
    g.setLineDash([2, 4]);
    line(g, left + gutter - 8, cursor.y + 0.5, left + width, cursor.y + 0.5);
    g.setLineDash([]);
    ring(g, x(cursor.n), cursor.y, 11.5, ink.paper, 5.5);
    ring(g, x(cursor.n), cursor.y, 11.5, ink[scene.focus.has(cursor.e) ? "violation" : "ink"], 2.5);
  }
  if (other) {
    g.setLineDash([4, 3]);
    ring(g, x(other.n), other.y, 11.5, ink.ink, 2);
    g.setLineDash([]);
  }
}

/** @param {Paint} paint @param {Row|undefined} cursor */
export function drawAxis({ g, scene, left, top, bottom }, cursor) {
  const { gutter } = scene.columns;
  if (gutter === 0) return;
  if (left > 0) {
    g.fillStyle = ink.paper;
    g.fillRect(left, top, gutter - 6, bottom - top);
  }
  g.textAlign = "right";
  g.font = font(400, 12);
  g.fillStyle = ink.faint;
  let last = -Infinity;
  for (const { y, t } of scene.sheet.rows) {
    if (y - last < 44) continue;
    last = y;
    const covered = cursor && Math.abs(y - cursor.y) < 18;
    if (y > top + 6 && y < bottom - 6 && !covered) g.fillText(clock(scene.head, t), left + gutter - 14, y + 0.5);
  }
  if (!cursor) return;
  g.fillStyle = ink.ink;
  g.beginPath();
  g.roundRect(left + 4, cursor.y - 10, gutter - 12, 21, 5);
  g.fill();
  g.fillStyle = ink.paper;
  g.font = font(600, 12);
  g.fillText(clock(scene.head, cursor.t), left + gutter - 14, cursor.y + 1, gutter - 22);
}
