// Draws the messages. The end of each line shows the fate: an arrowhead, a bar, a cross or a ring.

import { circle, cross, ink, line, messageTone } from "./ink.js";

/** @import {Paint} from "./diagram.js" */
/** @import {Path} from "./scene.js" */

/**
 * An arrowhead with its tip at a point.
 * @param {CanvasRenderingContext2D} g
 * @param {number} x
 * @param {number} y
 * @param {number} angle
 */
export function arrowhead(g, x, y, angle) {
  g.save();
  g.translate(x, y);
  g.rotate(angle);
  g.beginPath();
  g.moveTo(0, 0);
  g.lineTo(-8.5, -3.9);
  g.lineTo(-8.5, 3.9);
  g.fill();
  g.restore();
}

/**
 * @param {CanvasRenderingContext2D} g
 * @param {Path} path
 * @param {number} radius of the receiving step
 */
function drawArrival(g, { x1, y1, x2, y2, message, receive }, radius) {
  if (x1 === x2) {
    g.beginPath();
    g.moveTo(x1, y1);
    g.bezierCurveTo(x1 + 26, y1 + 2, x1 + 30, y2 - 2, x1 + 12, y2);
    g.stroke();
    arrowhead(g, x1 + 5, y2, Math.PI);
    return;
  }
  const angle = Math.atan2(y2 - y1, x2 - x1),
    [dx, dy] = [Math.cos(angle), Math.sin(angle)];
  if (receive !== message.received[0]) g.setLineDash([6, 3]);
  line(g, x1, y1, x2 - (radius + 7) * dx, y2 - (radius + 7) * dy);
  g.setLineDash([]);
  arrowhead(g, x2 - radius * dx, y2 - radius * dy, angle);
}

/** @param {CanvasRenderingContext2D} g @param {Path} path */
function drawLoss(g, { x1, y1, x2, y2, message }) {
  line(g, x1, y1, x2, y2);
  if (message.fate === "blocked") {
    g.fillStyle = ink.fault;
    g.fillRect(x2 - 2, y2 - 7, 4, 14);
  } else if (message.fate === "dropped") {
    g.lineWidth = 2.4;
    g.lineCap = "round";
    cross(g, x2, y2, 4.5);
    g.lineCap = "butt";
  } else {
    circle(g, x2, y2, 3.5);
    g.fillStyle = ink.paper;
    g.fill();
    g.stroke();
  }
}

/** @param {Paint} paint */
export function drawMessages({ g, scene, sees, lights, picked }) {
  for (const path of scene.paths) {
    if (!sees(path.y1, path.y2)) continue;
    const { message } = path,
      tone = messageTone(scene.head, message);
    const decisive = path.receive !== null && scene.focus.has(path.receive);
    g.globalAlpha = lights(path) ? 1 : 0.22;
    g.strokeStyle = g.fillStyle = ink[message.fate === "dropped" ? "fault" : tone];
    const thin = tone === "heartbeat";
    g.lineWidth = message.m === picked ? 3.5 : decisive ? 2.6 : thin ? 1 : 1.5;
    if (path.receive === null) drawLoss(g, path);
    else drawArrival(g, path, decisive || scene.turns.has(path.receive) ? 9 : 5);
  }
  g.globalAlpha = 1;
}
