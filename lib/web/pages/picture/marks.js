// The kind `marks`: a close-up of the space-time diagram, with clocks, spans, cones and cuts.

import { duration } from "../lib/words.js";
import { causeOf, chainOf } from "./film.js";
import { filled, holds, match, pairsOf, slot, slots } from "./pattern.js";
import { beside, HEIGHT, linesOf, WIDTH } from "./sheet.js";

/** @import {Place, Point, Sheet} from "./sheet.js" */
/** @import {Message} from "../run/types.js" */
/** @import {Member, Picture, Scene, Step} from "./types.js" */

/**
 * `shown` are the steps that have a place. `y` gives the height of any event, also outside the
 * picture, and `now` is that of the cursor.
 * @typedef {{columns: Member[], shown: Step[], x: (n: number) => number|undefined,
 *   y: (e: number) => number, now: number, top: number, bottom: number,
 *   crashes: {n: number, e: number, y: number}[]}} Layout
 */

const COLUMNS_MAX = 7;
const TOP = 30;
/** The least and the greatest height of a row. */
const ROW_LEAST = 25, ROW_MOST = 44;
/** The width of the words beside a span. */
const SPAN_WORDS = 78;
/** How many messages of one kind get a label, besides the step's own. A broadcast gets one. */
const LABELS_OF_KIND = 2;

/**
 * The nodes that get a column: those nearest to the cursor in time.
 * @param {Scene} scene @param {Step[]} shown
 */
function columnsOf({ members, step }, shown) {
  if (members.length <= COLUMNS_MAX) return members;
  const near = new Set(shown.toSorted((a, b) => Math.abs(a.e - step.e) - Math.abs(b.e - step.e)).map(({ n }) => n));
  const chosen = [...new Set([step.n, ...near])].slice(0, COLUMNS_MAX);
  return members.filter(({ id }) => chosen.includes(id));
}

/** @param {Member[]} columns @param {number} margin the left one @param {number} right */
function placesOf(columns, margin, right = margin) {
  const gap = (WIDTH - margin - right) / Math.max(1, columns.length - 1);
  const xs = new Map(columns.map(({ id }, index) => [id, columns.length === 1 ? WIDTH / 2 : margin + index * gap]));
  return (/** @type {number} */ n) => xs.get(n);
}

/**
 * Rows in the order of time. Steps share a row unless one follows from another.
 * @param {Scene} scene @param {number} bottom @param {boolean} hasWords whether each line needs
 *   room on its right @returns {Layout}
 */
function inRows(scene, bottom, hasWords) {
  const { steps, step, world } = scene;
  const crashed = world.filter(({ w, n }) => (w === "crash" || w === "lost") && n !== null);
  const matters = (/** @type {Step} */ { e, n, weight, in: input }) =>
    weight === "focus" || (input === "start" ? crashed.some((crash) => crash.n === n && crash.e <= e) : weight !== "routine");
  const shown = steps.some(matters) ? steps.filter(matters) : steps;
  /** @type {Map<number, number>[]} */
  const [rows, lastOf] = [new Map(), new Map()];
  /** @type {{n: number, e: number, row: number}[]} */
  const crashes = [];
  let row = 0;
  const crashBefore = (/** @type {number} */ e) => {
    for (const crash of crashed.slice(crashes.length).filter((crash) => crash.e <= e)) {
      const n = crash.n ?? 0;
      lastOf.set(n, (row = Math.max(row, (lastOf.get(n) ?? -1) + 1)));
      crashes.push({ n, e: crash.e, row });
    }
  };
  for (const { e, n, cause } of shown) {
    crashBefore(e);
    row = Math.max(row, (lastOf.get(n) ?? -1) + 1, (rows.get(cause?.e ?? -1) ?? -1) + 1);
    (rows.set(e, row), lastOf.set(n, row));
  }
  crashBefore(Infinity);
  const rowOf = (/** @type {number} */ e) => rows.get(e) ?? (rows.get(shown.findLast((it) => it.e < e)?.e ?? -1) ?? -1) + 0.45;
  const fit = Math.floor((bottom - TOP - 8) / ROW_LEAST), height = Math.min(ROW_MOST, (bottom - TOP - 8) / Math.min(fit, row + 1));
  // The rows move by several at a time, so that most steps leave them in place.
  const first = Math.max(0, Math.min(row + 1 - fit, 3 * Math.floor((rowOf(step.e) - fit / 2 + 1) / 3)));
  const yOf = (/** @type {number} */ row) => TOP + 4 + (row - first + 0.5) * height;
  const columns = columnsOf(scene, shown), y = (/** @type {number} */ e) => Math.max(rowOf(e) < 0 ? TOP : -Infinity, yOf(rowOf(e)));
  const isEnd = !shown.some(({ e }) => e > step.e);
  const [left, right] = columns.length <= 2 ? [120] : columns.length > 4 ? [30] : hasWords ? [46, SPAN_WORDS + 14] : [72];
  return {
    columns, shown, x: placesOf(columns, left, right), y, top: TOP, bottom,
    now: isEnd ? bottom : y(step.e) + height * 0.4,
    crashes: crashes.filter(({ e }) => e <= step.e || isEnd).map(({ n, e, row }) => ({ n, e, y: yOf(row) })),
  };
}

/**
 * One chain of causes, with heights in proportion to time.
 * @param {Scene} scene @param {number} bottom @returns {Layout}
 */
function toScale(scene, bottom) {
  const shown = chainOf(scene, scene.step);
  for (const next of scene.steps.filter(({ e }) => e > scene.step.e).slice(0, 40))
    if (causeOf(scene, next) === shown.at(-1)) shown.push(next);
  const [first, last] = [shown[0].t, shown[shown.length - 1].t];
  const y = (/** @type {number} */ e) =>
    TOP + 18 + (((shown.find((it) => it.e === e)?.t ?? (e < shown[0].e ? -Infinity : Infinity)) - first) / Math.max(1, last - first)) * (bottom - TOP - 36);
  const columns = [...new Set(shown.map(({ n }) => n))].flatMap((n) => scene.members.filter(({ id }) => id === n)).slice(0, COLUMNS_MAX);
  return { columns, shown, x: placesOf(columns, 112), y, now: y(scene.step.e), top: TOP, bottom, crashes: [] };
}

/**
 * The past and the future of the step.
 * @param {Sheet} sheet @param {Scene} scene @param {Layout} layout
 */
function drawCones(sheet, { steps, past, step }, { columns, x, y, top, bottom }) {
  const [before, after] = [new Map([[step.n, step.e]]), new Map([[step.n, step.e]])];
  for (const { e, n, cause } of past.toReversed())
    if (cause && e <= (before.get(n) ?? -1)) before.set(cause.from, Math.max(cause.e, before.get(cause.from) ?? -1));
  for (const { e, n, cause } of steps.filter(({ e }) => e > step.e))
    if (cause && cause.e >= (after.get(cause.from) ?? Infinity) && !after.has(n)) after.set(n, e);
  /** @type {[Map<number, number>, number, number, string, string][]} */
  const cones = [[before, top, 11, "focus", "Past"], [after, bottom, -11, "settled", "Future"]];
  const concurrent = () => columns.some(({ id }) => {
    const [past, future] = [before.get(id), after.get(id)], at = x(id) ?? 0;
    const [upper, lower] = [past === undefined ? top : Math.max(top, y(past) + 11), future === undefined ? bottom : Math.min(bottom, y(future) - 11)];
    const places = [0.5, 0.25, 0.75].map((share) => /** @type {Place} */ ([at + (at < WIDTH / 2 ? -3 : 3), upper + (lower - upper) * share, at < WIDTH / 2 ? "end" : "start"]));
    return id !== step.n && lower - upper > 34 && sheet.label("Concurrent", places, { tone: "quiet", size: 11, kind: "bare" });
  });
  return [concurrent, ...cones.map(([edges, end, margin, tone, word]) => {
    const heights = columns.map(({ id }) => {
      const e = edges.get(id);
      return e === undefined ? end : Math.max(top, Math.min(bottom, y(e) + (id === step.n ? 0 : margin)));
    });
    const edge = columns.map(({ id }, index) => `L${x(id)} ${heights[index]}`).join("");
    const sideOf = (/** @type {number} */ index) => (columns.at(index)?.id === step.n ? end : heights.at(index));
    sheet.path(`M0 ${end}V${sideOf(0)}${edge}L${WIDTH} ${sideOf(-1)}V${end}z`, "wash", tone, 0);
    const at = x(step.n) ?? 0, near = end + Math.sign(margin) * 9;
    return () => Math.abs(y(step.e) - end) > 30 && sheet.label(word, [[at + 8, near, "start"], [at - 8, near, "end"]], { tone, bold: true, size: 11.5, kind: "bare" });
  })];
}

/**
 * The bands along the nodes' lines.
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene @param {Layout} layout
 */
function drawSpans(sheet, picture, { start, past }, { columns, x, y, now, top, bottom, crashes }) {
  /** @type {(() => unknown)[]} */
  const words = [];
  const band = (/** @type {number} */ n, /** @type {number} */ from, /** @type {number} */ to, /** @type {string} */ tone, /** @type {string} */ text) => {
    const [at, upper, lower] = [x(n) ?? 0, Math.max(top, from), Math.min(bottom, to)];
    if (lower <= upper) return;
    sheet.box(at - 6, upper, 12, lower - upper, "cell", tone, 0);
    const heights = [0.5, 0.75, 0.25].map((share) => upper + (lower - upper) * share);
    const places = [0, 1].flatMap((side) => heights.map((middle) => beside([at, middle], 10)[side]));
    const style = { tone, bold: true, size: 11.5, most: columns.length <= 2 ? 108 : SPAN_WORDS }, lines = linesOf(text, style);
    words.push(() => sheet.paragraph(lines, places, style) || sheet.paragraph(linesOf(text.split(",")[0], style), places, style));
  };
  for (const { id } of columns) {
    const own = past.filter(({ n }) => n === id), downs = crashes.filter(({ n }) => n === id);
    for (const { e, y: from } of downs) {
      const restart = own.find((it) => it.e >= e);
      band(id, from, restart ? y(restart.e) : Math.max(now, from + 14), "fault", "down");
    }
    for (const [when, tone, text] of slots(picture, "span")) {
      const first = start.find((member) => member.id === id);
      const textOf = (/** @type {Step|Member|undefined} */ it) => {
        const names = it && holds(when, it);
        return names ? filled(text, names) : null;
      };
      let open = { text: first?.down ? null : textOf(first), from: top, e: -1 };
      const close = (/** @type {number} */ to, /** @type {number} */ e) =>
        open.text !== null && band(id, open.from, downs.find((crash) => crash.e > open.e && crash.e <= e)?.y ?? to, tone, open.text);
      for (const step of own.filter((step, index) => step.in === "start" || textOf(step) !== (index > 0 ? textOf(own[index - 1]) : open.text))) {
        close(y(step.e), step.e);
        open = { text: textOf(step), from: y(step.e), e: step.e };
      }
      close(now, Infinity);
    }
  }
  return words;
}

/**
 * The latest cut, with its sum. Returns the tone and the text of each message that crosses it.
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene @param {Layout} layout
 */
function drawCut(sheet, picture, { past, messages, members, step }, { columns, x, y, now, top, bottom }) {
  const [pattern, entry] = slot(picture, "cut") ?? [];
  /** @type {Map<Message, [tone: string, text: string]>} */
  const crossing = new Map();
  const idOf = (/** @type {Step} */ { out }) => out.flatMap(({ k, b }) => (k === "event" && match(pattern, b ?? "")?.id) || [])[0];
  const id = pattern && past.map(idOf).findLast(Boolean);
  if (!id) return crossing;
  const cuts = new Map(past.filter((it) => idOf(it) === id).map((it) => [it.n, it]));
  const heightOf = (/** @type {number} */ n) => Math.max(top, Math.min(bottom, cuts.has(n) ? y(cuts.get(n)?.e ?? 0) : now));
  const points = columns.map(({ id }) => `${x(id)} ${heightOf(id)}`);
  const line = `0 ${heightOf(columns[0].id)}L${points.join("L")}H${WIDTH}`;
  sheet.path(`M0 ${top}L${line}V${top}z`, "wash", "quiet", 0);
  sheet.path(`M${line}`, `line strong ${cuts.size < members.length ? "dashed" : ""}`, "ink");
  for (const { n, e, before } of cuts.values())
    if (x(n) !== undefined && y(e) >= top && y(e) <= bottom)
      sheet.label(before[entry] ?? "", [[x(n) ?? 0, y(e)]], { box: "solid", tone: "ink", bold: true, size: 11.5 });
  sheet.label("the cut", [[0, heightOf(columns[0].id) + 11, "start"]], { bold: true, size: 11, kind: "bare" });
  for (const message of messages.filter(({ e }) => e <= step.e)) {
    const amount = slots(picture, "carries").map(([carried]) => match(carried, message.b)?.amount).find(Boolean);
    const [sender, receiver] = [cuts.get(message.from), cuts.get(message.to)];
    if (!amount || !sender || !receiver) continue;
    const [leftBefore, cameBefore] = [message.e < sender.e, (message.received[0] ?? Infinity) < receiver.e];
    // A channel is recorded only up to its marker.
    const marker = messages.find(({ e, to, kind }) => e === sender.e && to === message.to && kind === "marker")?.received[0] ?? Infinity;
    const isMissed = marker <= step.e && marker < (message.received[0] ?? Infinity);
    if (leftBefore !== cameBefore) crossing.set(message, [leftBefore && !isMissed ? "focus" : "violation", String(parseFloat(amount))]);
  }
  if (cuts.size === members.length) {
    const parts = [...members.map(({ id }) => cuts.get(id)?.before[entry] ?? ""), ...[...crossing.values()].flatMap(([tone, text]) => (tone === "focus" ? [text] : []))];
    const sum = parts.reduce((total, part) => total + Number(part), 0), transit = parts.length > members.length ? " in transit" : "";
    const isWrong = [...crossing.values()].some(([tone]) => tone === "violation");
    const text = parts.length > 7 ? `The cut has ${sum} in all` : `${parts.join(" + ")}${transit} = ${sum}`;
    sheet.text(isWrong ? `${text}, which is wrong` : text, WIDTH / 2, HEIGHT - 12, { bold: true, size: 13, tone: isWrong ? "violation" : undefined });
  }
  return crossing;
}

/**
 * An estimate within its bound.
 * @param {Sheet} sheet @param {string[]} entries @param {Scene} scene
 */
function drawBand(sheet, entries, { step }) {
  const [estimate, bound, truth] = entries.map((entry) => parseFloat(step.state[entry])), y = HEIGHT - 30;
  if (!Number.isFinite(estimate + bound)) return;
  const reach = Math.max(bound, Math.abs(truth - estimate) || 0, 1e-9), x = (/** @type {number} */ value) => WIDTH / 2 + ((value - estimate) / reach) * 130;
  sheet.path(`M0 ${y}H${WIDTH}`, "line", "quiet");
  sheet.box(x(estimate - bound), y - 7, x(estimate + bound) - x(estimate - bound), 14, "cell", "focus");
  sheet.path(`M${x(estimate)} ${y - 10}v20`, "line strong", "focus");
  sheet.text(`estimate ${step.state[entries[0]]} ± ${step.state[entries[1]]}`, WIDTH / 2, y + 20, { tone: "focus", bold: true });
  if (!Number.isFinite(truth)) return;
  sheet.dot([x(truth), y], 4.5, "solid", "settled");
  sheet.text(`true ${step.state[entries[2]]}`, x(truth), y - 19, { tone: "settled", bold: true });
}

/**
 * An entry as a label. Pairs that are named after nodes become a vector.
 * @param {Scene} scene @param {string} value
 */
function labelOf({ head }, value) {
  const pairs = new Map(pairsOf(value));
  const isVector = pairs.size > 0 && [...pairs.keys()].every((key) => head.nodes.some(({ name }) => name === key));
  return isVector ? head.nodes.map(({ name }) => pairs.get(name) ?? "0").join("\u2003") : value;
}

/** @param {Sheet} sheet @param {Picture} picture @param {Scene} scene */
export function drawMarks(sheet, picture, scene) {
  const { step, messages, steps, go } = scene;
  const [band, hasCones, isToScale] = [slot(picture, "band"), slot(picture, "cones"), slot(picture, "to_scale")];
  const bottom = HEIGHT - (band ? 66 : slot(picture, "cut") ? 28 : 2);
  const layout = isToScale ? toScale(scene, bottom) : inRows(scene, bottom, Boolean(slot(picture, "span")));
  const { columns, shown, x, y, top } = layout;
  if (columns.length === 0) return sheet.empty("No node has taken a step yet.");
  const isInside = (/** @type {number} */ height) => height >= top && height <= bottom;
  const ink = (/** @type {number} */ e) => (e > step.e && !hasCones ? "faint" : "");
  for (const { id, name } of columns) {
    sheet.text(name, x(id) ?? 0, 12, { bold: true, size: 13, most: Math.min(120, WIDTH / columns.length - 4), tone: id === step.n ? "focus" : undefined });
    sheet.path(`M${x(id)} ${top - 4}V${bottom}`, "line", "quiet");
  }
  sheet.reserve(0, 0, WIDTH, top - 6);
  const words = [...(hasCones ? drawCones(sheet, scene, layout) : []), ...drawSpans(sheet, picture, scene, layout)];
  const crossing = drawCut(sheet, picture, scene, layout);
  if (band) drawBand(sheet, band, scene);
  for (const crash of layout.crashes) if (x(crash.n) !== undefined && isInside(crash.y)) sheet.cross([x(crash.n) ?? 0, crash.y]);
  const visible = [...new Set([step, ...shown])].filter(({ e, n }) => x(n) !== undefined && isInside(y(e)));
  const at = (/** @type {Step} */ { e, n }) => /** @type {Point} */ ([x(n) ?? 0, y(e)]);
  for (const it of visible.filter((it) => sheet.isFree(at(it)[0] - 1, at(it)[1] - 1, 2, 2) || isToScale)) {
    if (it === step) sheet.dot(at(it), 8, "ring", "ink");
    sheet.dot(at(it), it === step ? 4.5 : 3.5, `solid pointer ${ink(it.e)}`, "ink").addEventListener("click", () => go({ e: it.e }));
  }
  for (const it of visible) {
    for (const [when, tone, text] of slots(picture, "chip")) {
      const names = it.e <= step.e && holds(when, it);
      // A step of a violation must not look like a success.
      const style = { box: "cell", tone: scene.head.focus.includes(it.e) ? "violation" : tone, bold: true, size: 11 };
      if (names) sheet.label(filled(text, names), beside(at(it), 11), style);
    }
    for (const [entry] of slots(picture, "label")) {
      const value = it.state[entry], tone = it === step ? "focus" : "plain";
      const places = beside(at(it), 11).toSorted((a, b) => (at(it)[0] < WIDTH / 2 ? Number(b[2] === "end") - Number(a[2] === "end") : 0));
      if (value && value !== "none" && (entry in it.set || isToScale))
        sheet.label(labelOf(scene, value), places, { box: "cell", tone, bold: it === step, size: 11, most: 110, kind: ink(it.e) });
    }
  }
  words.forEach((write) => write());
  /** @type {Message[]} */
  const labelled = [];
  const isShown = new Set(shown.map(({ e }) => e));
  const drawn = messages.filter(({ e, routine }) => (isShown.has(e) && (!routine || isToScale)) || e === step.e);
  for (const message of drawn.toSorted((a, b) => Number(crossing.has(b)) - Number(crossing.has(a)) || Math.abs(a.e - step.e) - Math.abs(b.e - step.e))) {
    const [from, to, end] = [x(message.from), x(message.to), message.received[0]];
    if (from === undefined || to === undefined || from === to) continue;
    const isLost = ["dropped", "blocked"].includes(message.fate);
    const [y1, y2] = [y(message.e), end === undefined ? y(message.e) + 22 : Math.max(y(message.e), y(end))];
    if (y2 < top || y1 > bottom || !Number.isFinite(y2)) continue;
    const along = (/** @type {number} */ share) => /** @type {Point} */ ([from + (to - from) * share, y1 + (y2 - y1) * share]);
    const shareAt = (/** @type {number} */ height) => (height - y1) / (y2 - y1);
    const [first, last] = [y1 < top ? shareAt(top) : 0, Math.min(end === undefined ? 0.75 : 1, y2 > bottom ? shareAt(bottom) : 1)];
    if (last <= first) continue;
    const isOwn = message.e === step.e || end === step.e;
    const tone = crossing.get(message)?.[0] ?? (isLost ? "fault" : isOwn ? "focus" : "quiet");
    const kind = `${ink(message.e)} ${crossing.has(message) || isOwn ? "strong" : ""} ${(end ?? Infinity) > step.e && !isLost && !hasCones ? "dashed" : ""}`;
    if (last === 1) sheet.arrow(along(first), along(1), kind, tone, { gap: end === step.e ? 9 : 5 });
    else sheet.path(`M${along(first)} L${along(last)}`, `line ${kind}`, tone);
    if (isLost && last === 0.75) sheet.cross(along(last), ink(message.e));
    /** @type {(up: number) => Place[]} */
    const places = (up) => [0.5, 0.3, 0.7].map((share) => along(first + (last - first) * share)).map(([left, middle]) => [left, middle - up]);
    const arrival = steps.find(({ e }) => e === end), alike = labelled.filter(({ kind }) => kind === message.kind);
    if (crossing.has(message)) sheet.label(crossing.get(message)?.[1] ?? "", places(0), { box: "solid", tone, bold: true, size: 11 });
    else if (isToScale && arrival) sheet.label(duration(arrival.t - message.t), places(11), { tone, bold: true, kind: ink(message.e) });
    else if (message.e <= step.e && !hasCones && alike.length < LABELS_OF_KIND + Number(isOwn) && !alike.some(({ e }) => e === message.e))
      if (sheet.label(message.kind, places(8), { tone, size: 11 })) labelled.push(message);
  }
}
