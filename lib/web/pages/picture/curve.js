// The kinds `curve` and `grid`: numbers over time, and a cell for each node.

import { duration, number } from "../lib/words.js";
import { nameIn } from "./film.js";
import { holds, match, pairsOf, slot, slots } from "./pattern.js";
import { HEIGHT, WIDTH } from "./sheet.js";

/** @import {Place, Sheet} from "./sheet.js" */
/** @import {Picture, Scene} from "./types.js" */

/**
 * `n` is the node, if the line has one.
 * @typedef {{name: string, n: number|null, points: [t: number, value: number][]}} Line
 */
/**
 * @typedef {{lines: Line[], top: number, from: number, to: number, unit?: string,
 *   isStepped?: boolean, isSigned?: boolean, level?: [value: number, word: string]}} Chart
 */

const [LEFT, RIGHT, BOTTOM] = [50, WIDTH - 10, HEIGHT - 24];

/**
 * The query for the series that a picture needs, if any.
 * @param {Picture} picture @returns {Record<string, string>|undefined}
 */
export function seriesQuery(picture) {
  const [count, value] = [slot(picture, "count"), slot(picture, "value")];
  return count ? { count: count[0] } : value && { entry: value[0] };
}

/** Round numbers from 0 to at least `most`. @param {number} most @param {number} count */
export function ticksTo(most, count) {
  const power = 10 ** Math.floor(Math.log10(most / count)), gap = power * ([1, 2, 5, 10].find((it) => it * power * count >= most) ?? 10);
  return Array.from({ length: Math.ceil(most / gap - 1e-9) + 1 }, (_, index) => Number((index * gap).toPrecision(12)));
}

/** @param {number} value */
const short = (value) => number(Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(2)));

/**
 * The value of a line at a time.
 * @param {Line} line @param {number} t @param {boolean} isStepped
 */
function valueAt({ points }, t, isStepped) {
  const index = points.findLastIndex(([time]) => time <= t), [here, next] = [points[index], points[index + 1]];
  return here && next && !isStepped ? here[1] + ((next[1] - here[1]) * (t - here[0])) / (next[0] - here[0]) : here?.[1];
}

/**
 * Lines that are solid up to the cursor.
 * @param {Sheet} sheet @param {Scene} scene @param {Chart} chart
 */
function drawChart(sheet, scene, { lines, top, from, to, unit = "", isStepped = false, isSigned = false, level }) {
  const { head, step, go } = scene;
  const most = lines.reduce((most, { points }) => points.reduce((it, [, value]) => Math.max(it, Math.abs(value)), most), 1);
  // Errors of clocks span many powers of ten, on both sides of zero.
  const scale = (/** @type {number} */ value) => (isSigned ? Math.asinh(value * 5) : value);
  const powers = [1, 10, 100, 1e3, 1e4, 1e5].filter((power) => power < most * 1.5);
  const ticks = isSigned ? [0, ...powers, ...powers.map((power) => -power)]
    : level ? ticksTo(level[0] * 1.2, 5) : ticksTo(most, BOTTOM - top > 150 ? 4 : 2).filter(Number.isInteger);
  const high = scale(isSigned ? most * 1.5 : Math.max(...ticks)), low = isSigned ? -high : 0;
  const x = (/** @type {number} */ t) => LEFT + (Math.min(1, Math.max(0, (t - from) / Math.max(1, to - from)))) * (RIGHT - LEFT);
  const y = (/** @type {number} */ value) => BOTTOM - Math.min(1, Math.max(0, (scale(value) - low) / (high - low))) * (BOTTOM - top);
  for (const { n, t } of head.story.filter(({ kind, t }) => kind === "crash" && t <= Math.min(step.t, to)).slice(-4)) {
    const end = head.story.find((it) => it.kind === "start" && it.n === n && it.t >= t)?.t ?? to;
    if (end < from) continue;
    sheet.box(x(t), top, x(Math.min(end, step.t)) - x(t), BOTTOM - top, "wash", "fault", 0);
    sheet.label(`${nameIn(scene, n ?? 0)} is down`, [[x(t) + 4, top + 9, "start"], [x(t) - 4, top + 9, "end"]], { tone: "fault", bold: true, size: 11, kind: "bare" });
  }
  for (const tick of ticks) {
    sheet.path(`M${LEFT} ${y(tick)}H${RIGHT}`, "rule", undefined, 0);
    sheet.label(`${short(tick)}${tick === 0 ? unit : ""}`, [[LEFT - 5, y(tick), "end"]], { tone: "quiet", size: 11 });
  }
  sheet.path(`M${x(step.t)} ${top}V${BOTTOM + 4}`, "line dotted", "ink");
  sheet.label(duration(step.t), [[x(step.t), HEIGHT - 11], [x(step.t), HEIGHT - 11, "start"], [WIDTH, HEIGHT - 11, "end"]],
    { box: "solid", tone: "ink", bold: true, size: 11 });
  const gap = ticksTo(Math.max(1, to - from), 4)[1];
  for (const t of Array.from({ length: 12 }, (_, index) => (Math.ceil(from / gap) + index) * gap).filter((t) => t <= to))
    sheet.label(t >= 1e9 ? `${number(t / 1e9)} s` : `${number(t / 1e6)} ms`, [[x(t), HEIGHT - 11]], { tone: "quiet", size: 11 });
  if (level) {
    sheet.path(`M${LEFT} ${y(level[0])}H${RIGHT}`, "line dashed", "waiting");
    sheet.label(`${level[1]} ${level[0]}`, [[LEFT + 4, y(level[0]) - 9, "start"], [LEFT + 4, y(level[0]) + 9, "start"]], { tone: "waiting", bold: true, size: 11 });
  }
  const pathOf = (/** @type {Line["points"]} */ points) =>
    points.map(([t, value], index) => (index === 0 ? `M${x(t)} ${y(value)}` : isStepped ? `H${x(t)}V${y(value)}` : `L${x(t)} ${y(value)}`)).join("");
  const present = lines.flatMap((line) => {
    const value = valueAt(line, step.t, isStepped), last = line.points.at(-1);
    /** @type {Line["points"]} */
    const [now, end] = [[step.t, value ?? 0], [to, last?.[1] ?? 0]];
    const tone = lines.length === 1 || line.n === step.n ? "focus" : "quiet";
    const later = line.points.filter(([t]) => t > step.t && t <= to);
    if (last) sheet.path(pathOf([...(value === undefined ? [] : [now]), ...later, ...(isStepped ? [end] : [])]), "line faint", tone);
    if (value === undefined) return [];
    sheet.path(pathOf([...line.points.filter(([t], index) => t <= step.t && (line.points[index + 1]?.[0] ?? Infinity) >= from), now]), "line strong", tone);
    sheet.dot([x(step.t), y(value)], 3.5, "solid", tone);
    return [{ line, value, tone }];
  });
  const groups = Map.groupBy(present.toSorted((a, b) => Number(b.tone === "focus") - Number(a.tone === "focus")), ({ value }) => short(value));
  for (const [text, group] of groups) {
    const names = group.map(({ line }) => line.name).sort(), [at, height] = [x(step.t), y(group[0].value)];
    /** @type {Place[]} */
    const places = [-11, 11, -25, 25].flatMap((down) => [[at - 7, height + down, "end"], [at + 7, height + down, "start"]]);
    sheet.label(`${names.length > 3 ? `${names.length} nodes` : names.join(", ")}: ${text}${unit}`, places.filter(([left, , anchor]) => anchor === "start" || left > LEFT + 70),
      { tone: group[0].tone, bold: true, size: 11.5 });
  }
  sheet.box(LEFT, top, RIGHT - LEFT, BOTTOM - top, "glass pointer", undefined, 2).addEventListener("click", (/** @type {any} */ event) => {
    const { left, width } = event.target.getBoundingClientRect();
    go({ t: Math.max(0, Math.round(from + ((event.clientX - left) / width) * (to - from))) });
  });
}

/**
 * The lines of the series of a scene.
 * @param {Scene} scene @param {string} word @returns {Line[]}
 */
const linesOf = (scene, word) =>
  scene.series.map(({ n, points }) => ({
    n, name: n === null ? word : nameIn(scene, n),
    points: points.map(([, t, value]) => /** @type {[number, number]} */ ([t, parseFloat(value ?? "")])).filter(([, value]) => Number.isFinite(value)),
  }));

/**
 * The courses of the first node that stays up.
 * @param {Picture} picture @param {Scene} scene @returns {Chart}
 */
function coursesOf(picture, { head, start, steps, step, members }) {
  const [pattern] = slot(picture, "course") ?? [""], [entry, word] = slot(picture, "threshold") ?? [];
  const observer = members.find(({ id }) => !head.story.some(({ kind, n }) => kind === "crash" && n === id)) ?? start[0];
  /** @type {Map<string, Line>} */
  const lines = new Map();
  let longest = 1;
  for (const { t, set } of steps.filter(({ n }) => n === observer?.id))
    for (const [name, text] of Object.entries(set).filter(([name]) => match(pattern, name))) {
      const line = lines.get(name) ?? { name: `${name.replace(/^_/, "")} at ${observer.name}`, n: null, points: [] };
      const points = pairsOf(text).map(([after, value]) => /** @type {[number, number]} */ ([t + parseFloat(after) * 1e6, Number(value)]))
        .filter(([time, value]) => Number.isFinite(time + value));
      const reached = valueAt(line, t, false);
      line.points = line.points.filter(([time]) => time < t);
      line.points.push(...(reached === undefined ? [] : [/** @type {[number, number]} */ ([t, reached])]), ...points);
      longest = Math.max(longest, (points.at(-1)?.[0] ?? t) - t);
      lines.set(name, line);
    }
  const peak = (/** @type {Line} */ line) => valueAt(line, step.t, false) ?? 0;
  const highest = [...lines.values()].sort((a, b) => peak(b) - peak(a))[0];
  if (highest) highest.n = step.n;
  const level = Number(observer?.state[entry]), to = Math.min(head.end + longest / 8, Math.max(step.t + longest / 2, head.start + 3 * longest));
  return { lines: [...lines.values()], top: 12, from: Math.max(head.start, to - 3 * longest), to, level: level > 0 ? [level, word] : undefined };
}

/** @param {Sheet} sheet @param {Picture} picture @param {Scene} scene */
export function drawCurve(sheet, picture, scene) {
  if (slot(picture, "course")) return drawChart(sheet, scene, coursesOf(picture, scene));
  const { start: from, end: to } = scene.head, lines = linesOf(scene, slot(picture, "count")?.[1] ?? "");
  if (!lines.some(({ points }) => points.length > 0)) return sheet.empty("No node has a number for this curve.");
  if (!slot(picture, "clocks")) return drawChart(sheet, scene, { lines, top: 12, from, to, isStepped: true });
  const offsets = lines.flatMap(({ points }) => points.slice(-1).map(([t, clock]) => clock - t / 1e6)).sort((a, b) => a - b);
  for (const line of lines) line.points = line.points.map(([t, clock]) => [t, clock - t / 1e6 - offsets[offsets.length >> 1]]);
  drawChart(sheet, scene, { lines, top: 12, from, to, unit: " ms", isSigned: true, isStepped: true });
}

/** @param {Sheet} sheet @param {Picture} picture @param {Scene} scene */
export function drawGrid(sheet, picture, scene) {
  const { members, step, head } = scene, count = slot(picture, "count"), states = slots(picture, "state");
  const room = count ? 128 : HEIGHT - 44, across = Math.min(members.length, Math.ceil(Math.sqrt((members.length * WIDTH) / room)) + Number(members.length <= 8) * 8);
  const down = Math.ceil(members.length / across), size = Math.min(52, WIDTH / across, room / down), gap = size > 20 ? 5 : 1.5;
  const [left, top] = [(WIDTH - across * size) / 2, Math.min(8, (room - down * size) / 2)];
  const kinds = [...states.map(([, tone, word]) => ({ tone, word, cells: "", nodes: 0 })), { tone: "fault", word: "down", cells: "", nodes: 0 }];
  members.forEach((member, index) => {
    const kind = kinds.at(member.down ? -1 : states.findIndex(([when]) => holds(when, member)));
    if (Object.keys(member.state).length === 0 || !kind || (kind === kinds.at(-1) && !member.down)) return;
    const [x, y] = [left + (index % across) * size + gap / 2, top + Math.floor(index / across) * size + gap / 2], side = size - gap;
    kind.nodes++;
    if (size <= 20) kind.cells += `M${x.toFixed(1)} ${y.toFixed(1)}h${side}v${side}h${-side}z`;
    else sheet.box(x, y, side, side, "cell", kind.tone);
    if (size > 30) sheet.text(member.name, x + side / 2, y + side / 2, { bold: true, tone: kind.tone, most: side - 2 });
    if (member.id === step.n) sheet.box(x - 1.5, y - 1.5, side + 3, side + 3, "line strong", "ink", 2);
  });
  for (const { tone, cells } of kinds) if (cells) sheet.path(cells, `solid ${tone === "quiet" ? "faint" : ""}`, tone);
  const shown = kinds.filter(({ nodes }, index) => nodes > 0 || index < states.length);
  const y = sheet.legend(shown.map(({ tone, word, nodes }) => [tone, `${word}: ${number(nodes)}`]), top + down * size + 16);
  if (count) drawChart(sheet, scene, { lines: linesOf(scene, count[1]), top: y + 30, from: head.start, to: head.end, isStepped: true });
}
