// Draws the back of the diagram: the bands and walls of faults, the lifelines, and the folds.

import { count, duration } from "../lib/words.js";
import { font, ink, line, roleTone } from "./ink.js";

/** @import {Paint} from "./diagram.js" */

/**
 * Fills a column with slanted lines.
 * @param {Paint} paint
 * @param {number} x the middle
 * @param {number} half half of the width
 * @param {{top: number, bottom: number}} span
 */
function hatch({ g, top, bottom }, x, half, span) {
  const from = Math.max(span.top, top),
    to = Math.min(span.bottom, bottom);
  g.save();
  g.beginPath();
  g.rect(x - half, from, 2 * half, to - from);
  g.clip();
  g.fillStyle = ink.paper;
  g.fill();
  g.strokeStyle = ink.fault;
  g.lineWidth = 1.3;
  g.globalAlpha = 0.75;
  for (let y = from - (from % 6) - 24; y < to; y += 6) line(g, x - half - 1, y + 2 * half, x + half + 1, y);
  g.restore();
}

/** The band behind a lifeline shows the term, and the line itself the role. @param {Paint} paint */
function drawNodes({ g, scene, sees }) {
  const { columns, head } = scene,
    half = { wide: 11, narrow: 8, dense: 6 }[columns.form];
  for (const { n, top, bottom, value } of scene.terms.filter((term) => sees(term.top, term.bottom))) {
    g.fillStyle = ink[Number(value) % 2 ? "term-odd" : "term-even"];
    g.beginPath();
    g.roundRect(columns.x(n) - half, top, 2 * half, Math.max(0, bottom - top - 2), 5);
    g.fill();
  }
  for (const { n, top, bottom, value } of scene.roles.filter((role) => sees(role.top, role.bottom))) {
    const tone = value === "#" ? "edge" : roleTone(head, value);
    // Many lifelines in full ink would hide the messages.
    g.globalAlpha = columns.form === "dense" && tone === "follower" ? 0.3 : 1;
    g.strokeStyle = ink[tone];
    g.lineWidth = { leader: 5, candidate: 3, ok: 3, follower: 1.5, edge: 1 }[tone];
    g.setLineDash(tone === "candidate" ? [5, 3] : tone === "edge" ? [1, 5] : []);
    line(g, columns.x(n), top, columns.x(n), bottom);
  }
  g.globalAlpha = 1;
  g.setLineDash([]);
}

/** @param {Paint} paint */
function drawFolds({ g, scene, sees, left, width }) {
  const { columns, sheet } = scene;
  g.font = font(400, 12);
  g.textAlign = "center";
  g.lineWidth = 1;
  for (const fold of sheet.folds.filter(({ y, height }) => sees(y, y + height))) {
    g.fillStyle = ink.paper;
    g.globalAlpha = 0.78;
    g.fillRect(left, fold.y, width, fold.height);
    g.globalAlpha = 1;
    const text = duration(fold.lasts) + (fold.hidden > 0 ? `, ${count(fold.hidden, "routine step")}` : "");
    const y = Math.round(fold.y + fold.height / 2) + 0.5,
      x = left + (width + columns.gutter) / 2;
    const half = g.measureText(text).width / 2 + 10;
    g.strokeStyle = ink.line;
    line(g, left + columns.gutter, y, left + width - 12, y);
    g.fillRect(x - half, fold.y + 3, 2 * half, fold.height - 6);
    g.fillStyle = ink.faint;
    g.fillText(text, x, y);
  }
}

/** @param {Paint} paint */
export function drawLifelines(paint) {
  const { g, scene, sees } = paint,
    { columns } = scene;
  const bands = scene.bands.filter((band) => sees(band.top, band.bottom));
  g.fillStyle = ink["fault-wash"];
  g.globalAlpha = 0.55;
  // One path, so that bands which overlap do not add up.
  g.beginPath();
  for (const { fault, top, bottom } of bands) {
    const xs = (fault.nodes ?? []).map(columns.x),
      whole = (fault.groups ?? []).length > 0 || xs.length === 0;
    const from = whole ? 0 : Math.min(...xs) - columns.gap / 4;
    g.rect(from, top, whole ? columns.width : Math.max(...xs) + columns.gap / 4 - from, bottom - top);
  }
  g.fill();
  g.globalAlpha = 1;
  drawNodes(paint);
  for (const band of bands) {
    for (const x of band.walls) hatch(paint, x, columns.form === "dense" ? 3 : 5, band);
    if (band.fault.kind === "pause") for (const n of band.fault.nodes) hatch(paint, columns.x(n), 7, band);
  }
  drawFolds(paint);
}
