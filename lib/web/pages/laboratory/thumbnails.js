// A small picture for each mechanism: its typical messages, or the shape of its nodes.

import { svg } from "../lib/dom.js";

const [WIDTH, HEIGHT] = [200, 84];

/**
 * A picture is a layout, a number of nodes, and marks.
 * - `time`: a line for each node, time running right in twelve units. `0>1@2` is a message at 2
 *   that takes two units (`0>1@2+4`: four); `x` in place of `>` loses it, and `<` colours it as an
 *   answer. `0=2-5` is a bar, `0#7` a crash, and `0:3:text` a label.
 * - `ring`, `row`: nodes as dots. `0>1`, `0<1` and `0x1` are messages, `*0` is filled, `#0` is
 *   down.
 * @param {string} picture
 */
export function thumbnail(picture) {
  const [layout, nodes, ...marks] = picture.split(" ");
  return svg("svg", { class: "thumbnail", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, "aria-hidden": "true" },
    layout === "time" ? overTime(Number(nodes), marks) : inSpace(layout, Number(nodes), marks));
}

/**
 * A line with its end: an arrowhead, or a cross if it is `lost`.
 * @param {number[]} from @param {number[]} to @param {string} kind its classes
 * @param {number} [bend] lifts the middle of the line by this many pixels
 */
export function arrow([x1, y1], [x2, y2], kind, bend = 0) {
  const [x, y] = [(x1 + x2) / 2, Math.max(Math.min(y1, y2), (y1 + y2) / 2 - 2 * bend)];
  const angle = Math.atan2(y2 - y, x2 - x);
  const wing = (/** @type {number} */ turn) => `${x2 - 6 * Math.cos(angle + turn)} ${y2 - 6 * Math.sin(angle + turn)}`;
  const end = kind.includes("lost") ? cross(x2, y2) : `M${wing(0.45)} L${x2} ${y2} L${wing(-0.45)}`;
  return svg("path", { class: `arrow ${kind}`, d: `M${x1} ${y1} Q${x} ${y} ${x2} ${y2} ${end}` });
}

/** @param {number} x @param {number} y */
export const cross = (x, y) => `M${x - 3.5} ${y - 3.5} l7 7 m0 -7 l-7 7`;

/** @param {number[]} from @param {number[]} to @param {string} sign */
function message(from, to, sign) {
  if (sign !== "x") return arrow(from, to, sign === "<" ? "answer" : "");
  return arrow(from, to.map((end, axis) => from[axis] + (end - from[axis]) * 0.58), "lost");
}

/** @param {number} nodes @param {string[]} marks */
function overTime(nodes, marks) {
  const margin = nodes === 2 ? 22 : 16;
  const at = (/** @type {string | number} */ node, /** @type {string | number} */ time) =>
    [18 + Number(time) * 13.6, margin + (Number(node) * (HEIGHT - 2 * margin)) / (nodes - 1)];
  const lines = Array.from({ length: nodes }, (_, node) => {
    const crash = marks.find((mark) => mark.startsWith(`${node}#`))?.slice(2);
    return svg("path", { class: "life", d: `M${at(node, -0.5)} L${at(node, crash ?? 12.5)}` });
  });
  return [...lines, ...marks.map((mark) => {
    const [node, sign, rest] = [mark[0], mark[1], mark.slice(2)];
    if (sign === "=") return svg("path", { class: "bar", d: `M${rest.split("-").map((time) => at(node, time)).join(" L")}` });
    if (sign === "#") return svg("path", { class: "arrow lost", d: cross(at(node, rest)[0], at(node, rest)[1]) });
    if (sign === ":") {
      const [time, ...text] = rest.split(":");
      return svg("text", { x: at(node, time)[0], y: at(node, time)[1] + 4 }, text.join(":"));
    }
    const [to, time, length = 2] = rest.split(/[@+]/).map(Number);
    return message(at(node, time), at(to, time + length), sign);
  })];
}

/** @param {string} layout @param {number} nodes @param {string[]} marks */
function inSpace(layout, nodes, marks) {
  const places = Array.from({ length: nodes }, (_, node) => {
    const angle = (2 * Math.PI * node) / nodes;
    if (layout === "row") return [28 + (node * (WIDTH - 56)) / (nodes - 1), HEIGHT / 2];
    return [WIDTH / 2 + 58 * Math.sin(angle), HEIGHT / 2 + (nodes % 2 ? 6 / (nodes - 2) : 0) - 30 * Math.cos(angle)];
  });
  const arrows = marks.filter((mark) => /^\d[<>x]/.test(mark)).map(([from, sign, to]) => {
    const [[x1, y1], [x2, y2]] = [places[Number(from)], places[Number(to)]];
    const [dx, dy] = [x2 - x1, y2 - y1].map((side) => side / Math.hypot(x2 - x1, y2 - y1));
    // Two messages between the same nodes run side by side.
    const shift = marks.some((mark) => mark[0] === to && mark[2] === from) ? 3 : 0;
    return message([x1 + 8 * dx + shift * dy, y1 + 8 * dy - shift * dx], [x2 - 8 * dx + shift * dy, y2 - 8 * dy - shift * dx],
      sign);
  });
  return [...arrows, ...places.map(([cx, cy], node) =>
    svg("circle", { class: marks.includes(`*${node}`) && "full", cx, cy, r: 5 }))];
}
