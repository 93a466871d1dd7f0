// A small picture for each mechanism: its typical messages, or the shape of its nodes.

import { svg } from "../lib/dom.js";

const [WIDTH, HEIGHT] = [200, 84];

/**
 * A picture is a layout, a number of nodes, and marks.
 * - `time`: a line for each node, time running right in twelve units. `0>1@2` is a message at 2
 *   that
 *   takes two units (`0>1@2+4`: four); `x` in place of `>` loses it,
 *   and `<` colours it as an answer.
 *   `0=2-5` is a bar, `0#7` a crash, and `0:3:text` a label.
 * - `ring`, `row`: nodes as dots. `0>1`, `0<1` and `0x1` are messages, `*0` is filled, `#0` is
 *   down.
 * @type {Record<string, string>}
 */
const PICTURES = {
  flp: "time 3 0>1@0 1<0@2.5 0>1@5 1<0@7.5 2>1@1+10.5 0:11:?",
  "ben-or": "time 3 0>1@0 2>1@0 1<0@2.5 1<2@2.5 0:5.7:0 1:5.7:1 2:5.7:1 1>0@7 1>2@7 0:11:1 1:11:1 2:11:1",
  "two-generals": "time 2 0>1@0 1<0@2.3 0>1@4.6 1<0@6.9 0x1@9.2+3",
  paxos: "time 3 0>1@0 0>2@0 1<0@2.5 2<0@3 0>1@6.5 0>2@6.5 1<0@9 2<0@9.5",
  "multi-paxos": "time 3 0=3-12 0>2@0+1.5 2<0@1.5+1.5 0>1@4 0>2@4 0>1@6.5 0>2@6.5 0>1@9 0>2@9",
  raft: "time 3 0=0-3.5 0>1@.5 0>2@.5 0#4 1>2@5+1.3 2<1@6.4+1.3 1=7.7-12 1>2@9 1x0@9+3",
  clocks: "time 3 0:.5:1 0>1@1.5 1:4.5:3 1>2@5.5 2:8.3:5 2<0@9.3 0:12:7",
  "differential-clock": "time 3 0>1@0 1:4.3:+n1:2 1>2@6.5 2:11:+n2:3",
  "matrix-clock": "ring 3 0>1 1>2 2>0 1<0 2<1 0<2 *0",
  "chandy-lamport": "time 3 0:.5:S 0>1@1.3 1:4:S 1>2@4.8 2:7.6:S 2<1@.5+8.5 2>1@8.4+2.6",
  "lai-yang": "time 3 0:2:S 0=3-12 0>1@3 1=5-12 1>2@7 2=9-12 2<1@1+9.5",
  central: "time 3 0>1@0+1.5 1<0@1.7+1.5 0=3.2-6 2>1@3+1.5 0>1@6+1.5 1<2@7.7+1.5 2=9.2-12",
  "lamport-mutex": "time 3 0>1@0 0>2@0 1<0@2.4 2<0@3 0=5-9 0>1@9 0>2@9",
  "token-ring": "ring 6 *0 0>1 1>2 2>3 3>4 4>5 5>0",
  "ricart-agrawala": "time 3 0>2@0 2>0@.6 2<0@2.6 0=4.6-7.4 0<2@7.4 2=9.4-12",
  maekawa: "ring 7 *0 *1 *3 0>1 0>3 2<1 4<1",
  "two-phase-commit": "time 3 1>0@0 1>2@0 0<1@2.6 2<1@2.6 1:5.6:✓ 1>0@6.7 1>2@6.7 0<1@9.4 2<1@9.4",
  "three-phase-commit":
    "time 3 1>0@0+1.6 1>2@0+1.6 0<1@2+1.6 2<1@2+1.6 1>0@4.4+1.6 1>2@4.4+1.6 0<1@6.4+1.6 2<1@6.4+1.6 1>0@9+1.6 1>2@9+1.6",
  "paxos-commit": "time 4 0>1@0 0>2@0 0>3@0 0#3.5 2<1@4 3<1@4.5 1>2@8.5 1>3@8.5",
  "primary-backup": "time 3 0=0-12 0>1@1.5 0>2@1.5 1<0@4.5 2<0@5.5 0:9.5:ok",
  chain: "row 4 *0 0>1 1>2 2>3",
  consistency: "time 3 0:1.2:x=1 0>1@3 0>2@3+8 1:7.2:1 2:7.2:0",
  cap: "time 2 0>1@0 1<0@2.3 0x1@5+3 1x0@7+3 0:11:1 1:11:0",
  quorum: "ring 5 *0 *1 *2 0>1 0>2 2<3 4<3",
  chord: "ring 8 *6 6>7 6>0 6>2 2<3",
  heartbeat: "time 2 0>1@0+1.2 0>1@2.2+1.2 0>1@4.4+1.2 0#6.6 1:10:?",
  "phi-accrual": "time 2 0>1@0+1 0>1@1.6+1 0>1@3.6+1 0#5 1:6.4:1 1:8.6:3 1:11.2:φ8",
  swim: "ring 4 *3 3x1 3>0 3>2 0<1 2<1",
  cristian: "time 2 1>0@1+3 0:5.5:t 0<1@7+3",
  berkeley: "time 3 1>0@0 1>2@0 0<1@2.6 2<1@2.6 1>0@6.5 1>2@6.5 0:10.7:−20 2:10.7:+15",
  ntp: "time 2 1:.3:T1 1>0@1.6+2.2 0:5:T2 0:7.2:T3 0<1@8.3+2.2 1:11.8:T4",
  rpc: "time 2 0>1@0 1=2-3.4 1x0@3.4+3 0>1@7 1<0@9.6",
  lrpc: "time 2 0=0-3 0>1@3+.5 1=3.5-8 1<0@8+.5 0=8.5-12",
  kerberos: "time 3 1>0@0+1.6 0<1@1.9+1.6 1>0@4+1.6 0<1@5.9+1.6 1>2@8+1.6 2<1@9.9+1.6",
  rumor: "ring 8 *6 *0 *1 *4 *3 6>0 6>4 0>1 4>3",
  database: "time 4 0>1@0+1.5 1=0-12 1>2@2.6+1.5 1>3@2.6+2 2<1@4.8+1.5 3#5.6 1<0@7.2+1.5 0:10.5:ok",
};

/** @param {string} name a mechanism */
export function thumbnail(name) {
  const [layout, nodes, ...marks] = (PICTURES[name] ?? "ring 3 0>1 1>2 2>0").split(" ");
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
