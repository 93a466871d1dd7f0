// The kind `ring`: nodes on a circle, with their arcs, links and keys, and the way of a request.

import { count } from "../lib/words.js";
import { chainOf } from "./film.js";
import { holds, listOf, match, pairsOf, slot, slots } from "./pattern.js";
import { HEIGHT, WIDTH } from "./sheet.js";

/** @import {Place, Point, Sheet} from "./sheet.js" */
/** @import {Member, Picture, Scene} from "./types.js" */

/**
 * `at` gives the point of a fraction of the circle, at a distance outside it.
 * @typedef {{middle: Point, radius: number, at: (turn: number, out?: number) => Point}} Circle
 */

/** The most nodes that get a disc with a name. */
const NAMED_MAX = 16;
/** The left edge of the list beside the ring. */
const SIDE = 296;

/** @param {number} x @param {number} radius @returns {Circle} */
function circleAt(x, radius) {
  const at = (/** @type {number} */ turn, out = 0) => /** @type {Point} */ (
    [x + (radius + out) * Math.sin(2 * Math.PI * turn), HEIGHT / 2 - (radius + out) * Math.cos(2 * Math.PI * turn)]);
  return { middle: [x, HEIGHT / 2], radius, at };
}

const wrapped = (/** @type {number} */ turn) => ((turn % 1) + 1) % 1;

/**
 * The arc from one turn to another, clockwise.
 * @param {Circle} circle @param {number} from @param {number} to
 */
function arcOf({ radius, at }, from, to) {
  const length = wrapped(to - from) || 0.9999;
  return `M${at(from)} A${radius} ${radius} 0 ${Number(length > 0.5)} 1 ${at(from + length)}`;
}

/**
 * Places outside the circle, the nearest first.
 * @param {Circle} circle @param {number} turn @param {number} out @returns {Place[]}
 */
const outside = ({ at }, turn, out) =>
  [[0, 0], [0.02, 0], [-0.02, 0], [0, 13]].map(([along, further]) => {
    const side = Math.sin(2 * Math.PI * turn);
    return [...at(turn + along, out + further + (Math.abs(side) < 0.45 ? 4 : 0)), side > 0.45 ? "start" : side < -0.45 ? "end" : "middle"];
  });

/**
 * Moves close points apart, and returns the function that moves all others with them. So the
 * order on the circle stays true.
 * @param {number[]} turns @param {number} least
 */
function spreading(turns, least) {
  const from = [...new Set(turns)].sort((a, b) => a - b), to = [...from], last = from.length - 1;
  if (from.length < 2 || from.length > NAMED_MAX) return (/** @type {number} */ turn) => turn;
  for (let round = 0; round < 200; round++)
    to.forEach((turn, index) => {
      const next = (index + 1) % to.length, lack = least - (to[next] + Number(index === last) - turn);
      if (lack > 0) [to[index], to[next]] = [turn - lack / 2, to[next] + lack / 2];
    });
  const [xs, ys] = [from, to].map((all) => [all[last] - 1, ...all, all[0] + 1]);
  return (/** @type {number} */ turn) => {
    const index = Math.min(xs.length - 2, Math.max(0, xs.findLastIndex((x) => x <= turn)));
    return ys[index] + ((turn - xs[index]) / (xs[index + 1] - xs[index])) * (ys[index + 1] - ys[index]);
  };
}

/**
 * The messages that led to the step, and those that it sends. Requests get numbers.
 * @param {Sheet} sheet @param {Scene} scene @param {Circle} circle
 * @param {Map<number, number>} turns
 * @param {number} most
 */
function drawMessages(sheet, scene, { at, middle }, turns, most) {
  const { step, messages } = scene;
  const arrived = chainOf(scene, step).flatMap(({ cause }) => cause ?? []).slice(-most);
  const answers = new Set();
  let number = 0;
  for (const [index, message] of [...arrived, ...messages.filter(({ e }) => e === step.e).slice(0, NAMED_MAX)].entries()) {
    const [from, to] = [turns.get(message.from), turns.get(message.to)];
    if (from === undefined || to === undefined || from === to) continue;
    const before = arrived[Math.min(index, arrived.length) - 1], [a, b] = [at(from), at(to)];
    const isAnswer = before?.from === message.to && !answers.has(before);
    if (isAnswer) answers.add(message);
    const pull = isAnswer ? 0.25 : 0.62;
    const via = /** @type {Point} */ ([0, 1].map((axis) => ((a[axis] + b[axis]) / 2) * (1 - pull) + middle[axis] * pull));
    // A message across the middle would lie on its answer.
    via[0] += (b[1] - a[1]) * 0.08;
    via[1] -= (b[0] - a[0]) * 0.08;
    const isLost = message.e === step.e && ["dropped", "blocked"].includes(message.fate);
    const kind = `${isAnswer ? "" : "strong"} ${message.e === step.e ? "dashed" : ""}`;
    const [x, y] = sheet.arrow(a, b, kind, isLost ? "fault" : isAnswer ? "settled" : "focus", { gap: 17, via });
    if (isLost) sheet.cross([x, y]);
    else if (!isAnswer && index < arrived.length + 1) sheet.badge(++number, [[x, y], [x + 17, y], [x - 17, y], [x, y + 17]], "focus");
  }
}

/**
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene @param {Circle} circle
 * @param {Map<number, number>} turns @param {(member: Member) => string} caption
 */
function drawNodes(sheet, picture, { members, step }, circle, turns, caption) {
  const placed = members.filter(({ id }) => turns.has(id)), isNamed = placed.length <= NAMED_MAX;
  const stateOf = (/** @type {Member} */ member) =>
    member.down ? ["", "fault", "down"] : slots(picture, "state").find(([when]) => holds(when, member));
  for (const member of placed) {
    const at = circle.at(turns.get(member.id) ?? 0), tone = stateOf(member)?.[1];
    if (member.id === step.n) sheet.add(1, "circle", "line strong", "ink", { cx: at[0], cy: at[1], r: isNamed ? 18.5 : 7 });
    sheet.dot(at, isNamed ? 15 : 4, tone === "focus" ? "solid" : "cell", tone ?? "plain");
    if (isNamed) sheet.text(member.name, ...at, { bold: true, size: 11.5, most: 29, tone, kind: tone === "focus" ? "inverse" : "" });
  }
  return () => {
    for (const member of placed.filter(({ id }) => isNamed || id === step.n)) {
      const [turn, state, token] = [turns.get(member.id) ?? 0, stateOf(member), slot(picture, "token")];
      const text = [caption(member), state?.[2]].filter(Boolean).join(", ");
      if (text) sheet.label(text, outside(circle, turn, 22), { size: 11.5, tone: state?.[1] ?? "quiet", bold: Boolean(state) });
      if (token && !member.down && holds(token[0], member))
        sheet.label(token[1], [-42, -58].map((out) => circle.at(turn, out)), { box: "solid", tone: "ink", bold: true, size: 11 });
    }
  };
}

/**
 * A ring on which the nodes are evenly spaced.
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene
 */
function drawEven(sheet, picture, scene) {
  const circle = circleAt(WIDTH / 2, 108), { length } = scene.members;
  const turns = new Map(scene.members.map(({ id }, index) => [id, index / length]));
  sheet.path(arcOf(circle, 0, 0), "line", "quiet", 0);
  if (length <= NAMED_MAX)
    for (const turn of turns.values()) sheet.arrow(circle.at(turn + 0.5 / length - 0.01), circle.at(turn + 0.5 / length + 0.005), "", "quiet");
  const drawWords = drawNodes(sheet, picture, scene, circle, turns, () => "");
  drawWords();
  drawMessages(sheet, scene, circle, turns, 1);
}

/**
 * A ring on which each node knows its arc and its links.
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene @param {number} size
 */
function drawRouting(sheet, picture, scene, size) {
  const { members, step } = scene;
  const [[place], [arc], [keys], [title, links]] = ["place", "arc", "keys", "links"].map((name) => slot(picture, name) ?? [""]);
  const circle = circleAt(links ? 146 : WIDTH / 2, 94);
  const everybody = [...scene.start, ...scene.steps].flatMap(({ state }) => listOf(state[place]));
  const spread = spreading(everybody.map((position) => Number(position) / size), 0.062);
  const turnOf = (/** @type {string} */ position) => spread(Number(position) / size);
  const placed = members.filter(({ state }) => Number.isFinite(Number(state[place])));
  const turns = new Map(placed.map(({ id, state }) => [id, turnOf(state[place])]));
  const chain = chainOf(scene, step), origin = members.find(({ id }) => id === chain[0].n);
  const texts = chain.flatMap(({ b, out }) => [b ?? "", ...out.map((effect) => effect.b ?? "")]);
  const sought = slots(picture, "sought").flatMap(([pattern]) => texts.flatMap((text) => match(pattern, text)?.key ?? []))[0];
  const owns = (/** @type {Member} */ { state, down }) => {
    const [after, last] = [Number(state[arc]) / size, Number(state[place]) / size];
    return !down && wrapped(last - Number(sought) / size) < (wrapped(last - after) || 1) && Number.isFinite(after);
  };
  const owner = sought === undefined ? placed.find(({ id }) => id === step.n) : placed.find(owns);
  const hasArc = owner && Number.isFinite(Number(owner.state[arc]));
  if (hasArc) sheet.path(arcOf(circle, turnOf(owner.state[arc]), turnOf(owner.state[place])), "band", "settled", 0);
  sheet.path(arcOf(circle, 0, 0), "line", "quiet", 0);
  const drawWords = drawNodes(sheet, picture, scene, circle, turns, ({ name, state }) => (name === `n${state[place]}` ? "" : state[place]));
  const fingers = pairsOf(origin?.state[links]);
  for (const position of new Set(fingers.map(([, position]) => position)))
    if (origin && position !== origin.state[place] && turns.has(origin.id))
      sheet.arrow(circle.at(turns.get(origin.id) ?? 0), circle.at(turnOf(position)), "thin", "quiet", { gap: 17, via: circle.middle });
  if (links && origin) {
    sheet.text(`${title} of ${origin.name}`, SIDE, 34, { anchor: "start", bold: true, most: WIDTH - SIDE });
    const asked = chain[1]?.n ?? step.out.find(({ k }) => k === "send")?.to;
    const nodeAt = (/** @type {string} */ position) => placed.find(({ state }) => state[place] === position);
    const shown = fingers.slice(-8), used = sought === undefined ? -1 : shown.findLastIndex(([, position]) => nodeAt(position)?.id === asked);
    if (shown.length === 0) sheet.text("none yet", SIDE, 60, { anchor: "start", tone: "quiet", size: 11.5 });
    shown.forEach(([name, position], index) => {
      const y = 60 + 22 * index, tone = index === used ? "focus" : undefined;
      if (tone) sheet.box(SIDE - 4, y - 10, WIDTH - SIDE + 4, 20, "wash", tone, 0);
      sheet.text(name, SIDE, y, { anchor: "start", tone: "quiet", size: 11.5, most: 52 });
      const node = nodeAt(position)?.name ?? "", isNamedSo = node === `n${position}`;
      if (!isNamedSo) sheet.text(position, WIDTH - 28, y, { anchor: "end", tone: "quiet", size: 11.5, most: 39 });
      sheet.text(node, WIDTH - 3, y, { anchor: "end", bold: true, tone, most: isNamedSo ? 60 : 24 });
    });
    if (hasArc) {
      sheet.text(`${owner.name} owns the keys`, SIDE, 248, { anchor: "start", tone: "settled", bold: true, size: 11.5, most: WIDTH - SIDE });
      sheet.text(`(${owner.state[arc]}, ${owner.state[place]}]`, SIDE, 264, { anchor: "start", tone: "settled", size: 11.5, most: WIDTH - SIDE });
    }
    sheet.reserve(SIDE - 4, 20, WIDTH, 256);
  }
  for (const { id, state } of placed)
    for (const key of listOf(state[keys])) {
      const isNew = id === step.n && !listOf(step.before[keys]).includes(key);
      sheet.dot(circle.at(turnOf(key), -22), isNew ? 4.5 : 3, "solid", isNew ? "focus" : "quiet");
    }
  drawWords();
  if (sought !== undefined) {
    const [onRing, inside] = [circle.at(turnOf(sought)), circle.at(turnOf(sought), -25)];
    const [x, y] = sheet.isFree(onRing[0] - 3, onRing[1] - 3, 6, 6) ? onRing : inside;
    sheet.path(`M${x} ${y - 6}l6 6-6 6-6-6z`, "solid", "ink", 2);
    sheet.label(`key ${sought}`, [...outside(circle, turnOf(sought), 10), ...outside(circle, turnOf(sought), 36), circle.at(turnOf(sought), -48)], { bold: true, size: 11.5 });
  }
  drawMessages(sheet, scene, circle, turns, 12);
}

/**
 * A ring on which each node has several points, and owns the arc before each.
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene @param {number} size
 */
function drawShares(sheet, picture, { members, step }, size) {
  const [[place], [keys]] = ["place", "keys"].map((name) => slot(picture, name) ?? [""]);
  const circle = circleAt(146, 96);
  const pointsOf = (/** @type {(member: Member) => Record<string, string>} */ stateOf) =>
    members.flatMap((member) => listOf(stateOf(member)[place]).map((position) => ({ member, turn: Number(position) / size })))
      .sort((a, b) => a.turn - b.turn);
  const [points, earlier] = [pointsOf(({ state }) => state), pointsOf(({ id, state }) => (id === step.n ? step.before : state))];
  const ownerOf = (/** @type {typeof points} */ all, /** @type {number} */ turn) => (all.find((point) => point.turn >= turn) ?? all[0])?.member;
  const shares = new Map(members.map(({ id }) => [id, 0]));
  points.forEach(({ member, turn }, index) => {
    const from = points.at(index - 1)?.turn ?? 0, isOwn = member.id === step.n;
    shares.set(member.id, (shares.get(member.id) ?? 0) + (wrapped(turn - from) || Number(points.length === 1)));
    const gap = points.length > NAMED_MAX ? 0 : Math.min(0.003, wrapped(turn - from) / 3);
    sheet.path(arcOf(circle, from + gap, turn - gap), `arc ${isOwn ? "" : "faint"}`, isOwn ? "focus" : "quiet");
    if (points.length > NAMED_MAX) return;
    sheet.path(`M${circle.at(turn, -6)} L${circle.at(turn, 14)}`, "line", "quiet");
    const places = [0, 0.018, -0.018].map((along) => circle.at(turn + along, 26));
    sheet.label(member.name, places, { box: isOwn ? "solid" : "cell", tone: isOwn ? "focus" : "plain", bold: true, size: 11 });
  });
  const all = [...new Set(members.flatMap(({ state }) => listOf(state[keys])))].map((key) => Number(key) / size);
  const moved = all.filter((turn) => earlier.length > 0 && ownerOf(points, turn) !== ownerOf(earlier, turn));
  all.forEach((turn, index) => sheet.dot(circle.at(turn, -15 - 6 * (index % 3)), moved.includes(turn) ? 3 : 2, "solid", moved.includes(turn) ? "focus" : "quiet"));
  if (all.length > 0) {
    sheet.text(moved.length > 0 ? `${moved.length} of ${all.length}` : count(all.length, "key"), 146, 140, { size: 20, bold: true, tone: "focus" });
    if (moved.length > 0) sheet.text("keys move", 146, 163, { tone: "quiet" });
  }
  sheet.text("Share of the ring", SIDE, 60, { anchor: "start", bold: true });
  members.slice(0, 8).forEach(({ id, name }, index) => {
    const y = 86 + 24 * index, share = shares.get(id) ?? 0, tone = id === step.n ? "focus" : "quiet";
    sheet.text(name, SIDE, y, { anchor: "start", bold: true, most: 22 });
    sheet.box(SIDE + 24, y - 5, 56 * share, 10, "solid", tone);
    sheet.text(`${Math.round(100 * share)} %`, WIDTH - 2, y, { anchor: "end", tone, size: 11.5 });
  });
}

/** @param {Sheet} sheet @param {Picture} picture @param {Scene} scene */
export function drawRing(sheet, picture, scene) {
  if (!slot(picture, "place")) return drawEven(sheet, picture, scene);
  const [entry] = slot(picture, "size") ?? [""];
  const size = Number(scene.members.find(({ state }) => state[entry])?.state[entry]);
  if (!(size > 0)) return sheet.empty(`No node has the entry “${entry}” yet.`);
  (slot(picture, "arc") || slot(picture, "links") ? drawRouting : drawShares)(sheet, picture, scene, size);
}
