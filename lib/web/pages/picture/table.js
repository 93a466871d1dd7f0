// The kind `table`: a row for each node, and columns from its entries.

import { count } from "../lib/words.js";
import { orderOf } from "../run/columns.js";
import { filled, listOf, match, pairsOf, slot, slots } from "./pattern.js";
import { HEIGHT, WIDTH, widthOf } from "./sheet.js";

/** @import {Sheet} from "./sheet.js" */
/** @import {Member, Picture, Scene} from "./types.js" */

/** @typedef {{text: string, tone?: string, kind?: string}} Cell */
/**
 * `name` is `group/title` or a title, and `foot` has the lines below the cells.
 * @typedef {{name: string, width: number, cells: Map<number, Cell>, foot: Cell[]}} Column
 */

const ROWS_MAX = 12;
const COLUMNS_MAX = 2048;
/** The most entries of a log that are shown. */
const LOG_ENTRIES = 8;
/** The most rows of a table that may have two bands. */
const BAND_ROWS_MAX = 3;
/** By this factor columns may be too wide, because a cut word is better than a missing column. */
const PRESSURE = 1.2;

/** @param {Column[]} columns */
const widthOfAll = (columns) => columns.reduce((total, { width }) => total + width, 0);

/** @param {string} name @returns {[group: string, title: string]} */
const split = (name) => (name.includes("/") ? [name.slice(0, name.indexOf("/")), name.slice(name.indexOf("/") + 1)] : ["", name]);

/**
 * The cells of one state, by column.
 * @param {Picture} picture @param {Record<string, string>} state
 */
function cellsOf(picture, state) {
  const pairs = picture.slots.flatMap(([kind, first, entry]) =>
    kind === "pairs" ? pairsOf(state[first]) : kind === "column" ? [/** @type {[string, string]} */ ([first, state[entry] ?? "none"])] : []);
  // The numbers of a vector need more than a space between them.
  return new Map(pairs.map(([name, text]) => [name, /^\d+( \d+)+$/.test(text) ? text.replaceAll(" ", "\u2003") : text]));
}

/**
 * The columns of the whole film, so that none moves.
 * @param {Picture} picture @param {Scene} scene @returns {Column[]}
 */
function columnsOf(picture, { start, steps, past, members, step }) {
  /** The longest text of each column. @type {Map<string, string>} */
  const longest = new Map();
  for (const { state } of [...start, ...steps])
    for (const [name, text] of cellsOf(picture, state))
      if (longest.has(name) ? text.length >= (longest.get(name) ?? "").length : longest.size < COLUMNS_MAX) longest.set(name, text);
  const fixed = slots(picture, "column").map(([title]) => title);
  const firstPairs = picture.slots.findIndex(([kind]) => kind === "pairs");
  const side = (/** @type {string} */ name) =>
    fixed.includes(name) ? Math.sign(picture.slots.findIndex(([, title]) => title === name) - firstPairs) : 0;
  const appearing = [...longest.keys()], groups = appearing.map((name) => split(name)[0]);
  const isNumbered = (/** @type {string} */ name) => /^\D{0,4}\d+$/.test(split(name)[1]);
  const names = appearing.toSorted((a, b) =>
    side(a) - side(b) || groups.indexOf(split(a)[0]) - groups.indexOf(split(b)[0])
      || (isNumbered(a) && isNumbered(b) ? a.localeCompare(b, "en", { numeric: true }) : 0));
  const columns = names.map((name) => {
    const natural = Math.max(slot(picture, "agreement") ? 44 : 0, widthOf(split(name)[1], { size: 11.5 }) + 8, Math.min(140, widthOf(longest.get(name) ?? "", { bold: true })) + 20);
    return { name, width: natural, cells: /** @type {Map<number, Cell>} */ (new Map()), foot: /** @type {Cell[]} */ ([]) };
  });
  const byName = new Map(columns.map((column) => [column.name, column]));
  const toneOf = (/** @type {string} */ name, /** @type {string} */ text) =>
    slots(picture, "tone").find(([pattern]) => match(pattern, `${name}=${text}`))?.[1];
  const put = (/** @type {number} */ n, /** @type {Record<string, string>} */ state, /** @type {boolean} */ isOld) => {
    for (const [name, text] of cellsOf(picture, state))
      if (text !== "none") byName.get(name)?.cells.set(n, { text, tone: isOld ? "quiet" : toneOf(name, text) });
  };
  if (slot(picture, "remember")) for (const { n, state } of past) put(n, state, true);
  for (const { id, state } of members) put(id, state, false);
  const before = cellsOf(picture, step.before);
  for (const [name, text] of cellsOf(picture, step.state))
    if (before.get(name) !== text && step.in !== "start") Object.assign(byName.get(name)?.cells.get(step.n) ?? {}, { kind: "changed" });
  return columns;
}

/** Reads `1-3@1 4@2`. @param {string|undefined} text */
const runsOf = (text) =>
  [...(text ?? "").matchAll(/(\d+)(?:-(\d+))?@(\d+)/g)].map((run) => ({ first: +run[1], last: +(run[2] ?? run[1]), term: +run[3] }));

/**
 * The newest entries of the logs, unless they disagree earlier.
 * @param {string[]} log @param {Scene} scene @returns {Column[]}
 */
function logColumns([entry, commit], { members, step }) {
  const termAt = (/** @type {Record<string, string>} */ state, /** @type {number} */ index) =>
    runsOf(state[entry]).find(({ first, last }) => first <= index && index <= last)?.term;
  const runs = members.flatMap(({ state }) => runsOf(state[entry]));
  const disputed = runs.map(({ first }) => first)
    .filter((index) => new Set(members.flatMap(({ state }) => termAt(state, index) ?? [])).size > 1);
  const newest = Math.max(0, ...runs.map(({ last }) => last)), size = newest < 1000 ? LOG_ENTRIES : newest < 1e5 ? 6 : 4;
  const first = Math.max(1, Math.min(newest - size + 1, ...disputed.map((index) => index - 2)));
  return Array.from({ length: size }, (_, place) => {
    const index = first + place, isCommitted = (/** @type {Record<string, string>} */ state) => index <= Number(state[commit] ?? 0);
    const cells = members.flatMap(({ id, state }) => {
      const term = termAt(state, index);
      const isChanged = id === step.n && (term !== termAt(step.before, index) || isCommitted(state) !== isCommitted(step.before));
      const cell = { text: String(term), tone: isCommitted(state) ? "settled" : "waiting", kind: isChanged ? "changed" : "" };
      return term === undefined ? [] : [/** @type {[number, Cell]} */ ([id, cell])];
    });
    return { name: `index of the entry/${index}`, width: 26, cells: new Map(cells), foot: [] };
  });
}

/**
 * The latest sets that belong to one column. A set ends with the last answer that it needs, so
 * the sender of that answer is its last member.
 * @param {Picture} picture @param {Scene} scene
 */
function setsOf(picture, { past, members, head }) {
  const declared = slots(picture, "set");
  /** @type {Map<string, number[]>} */
  const latest = new Map();
  let column = "";
  const idsOf = (/** @type {string|undefined} */ list) => listOf(list).map((name) => Number(name.slice(1)));
  for (const step of past) {
    // A command such as "read k0" that is answered at once has only its own node in its set.
    const isLocal = step.in === "command" && step.b?.split(" ").length === 2 && step.out.some(({ k }) => k === "reply");
    for (const [entry, value] of Object.entries(isLocal ? { [`_${step.b}`]: `n${step.n}`, ...step.set } : step.set)) {
      const names = declared.map(([, pattern]) => match(pattern, entry)).find(Boolean);
      if (!names) continue;
      const answers = step.in !== "fire";
      latest.set(entry, value === null ? [...idsOf(step.before[entry]), ...(answers ? [step.cause?.from ?? step.n] : [])] : idsOf(value));
      column = names.column ?? "";
    }
  }
  const number = (/** @type {string} */ entry) => Number(members.find(({ state }) => state[entry])?.state[entry]);
  const sets = declared.map(([title, pattern, enough]) =>
    ({ title, enough: number(enough), ids: new Set(latest.get(filled(pattern, { column }))) }));
  return { column, sets, among: number(slot(picture, "among")?.[0] ?? "") || head.nodes.length };
}

/**
 * @param {Picture} picture @param {Scene} scene @param {Column} column @param {Member[]} rows
 * @returns {Cell[]}
 */
function footOf(picture, { members }, { name, cells }, rows) {
  const enough = slots(picture, "enough").find(([pattern]) => match(pattern, name));
  if (enough && cells.size > 0) {
    const isEnough = cells.size >= Number(members.find(({ state }) => state[enough[1]])?.state[enough[1]]);
    const tone = isEnough ? "settled" : "quiet";
    return [{ text: `${cells.size} of ${rows.length}`, tone }, { text: isEnough ? enough[2] : "too few", tone }];
  }
  if (cells.size === 0 || !slots(picture, "agreement").some(([pattern]) => match(pattern, name))) return [];
  const values = new Set([...cells.values()].map(({ text }) => text)).size;
  if (values > 1) return [{ text: "differ", tone: "waiting" }];
  // A node that has never had a copy still lacks it.
  const keepers = members.filter((member) => rows.includes(member) || slots(picture, "pairs").some(([entry]) => entry in member.state)).length;
  return [cells.size < keepers ? { text: `${cells.size} of ${keepers}`, tone: "quiet" } : { text: "same", tone: "settled" }];
}

/**
 * The columns that fit, around the latest change, with their final widths.
 * @param {Column[]} columns @param {number} room
 */
function fitting(columns, room) {
  for (const [group, own] of Map.groupBy(columns, ({ name }) => split(name)[0])) {
    const least = Math.min(room, widthOf(group, { bold: true }) + 10) / own.length;
    own.forEach((column) => (column.width = Math.max(column.width, Math.min(least, 110))));
  }
  const changed = columns.findLastIndex(({ cells }) => [...cells.values()].some(({ kind }) => kind === "changed"));
  const focus = changed >= 0 ? changed : columns.findLastIndex(({ cells }) => cells.size > 0);
  let [first, end] = [0, columns.length];
  while (end - first > 1 && widthOfAll(columns.slice(first, end)) > room * PRESSURE) end - 1 > focus + 1 || first >= focus ? end-- : first++;
  const shown = columns.slice(first, end), scale = room / widthOfAll(shown);
  shown.forEach((column) => (column.width = Math.min(column.width * scale, Math.max(110, column.width))));
  return shown;
}

/**
 * The columns in two bands, if they are too many for one and two bands have room.
 * @param {Column[]} columns @param {number} room @param {number} rows
 */
function bandsOf(columns, room, rows) {
  const groups = [...Map.groupBy(columns, ({ name }) => split(name)[0]).values()], half = Math.ceil(groups.length / 2);
  const bands = [groups.slice(0, half).flat(), groups.slice(half).flat()];
  const helps = groups.length > 1 && widthOfAll(columns) > room * PRESSURE && bands.every((band) => widthOfAll(band) <= room * PRESSURE);
  return helps && rows <= BAND_ROWS_MAX ? bands : [columns];
}

/**
 * Some columns, with their titles and the names of the rows. The names begin at `margin`, the
 * cells at `left` and `top`, and `row` is the height of a row.
 * @param {Sheet} sheet @param {Scene} scene
 * @param {{columns: Column[], rows: Member[], overlap: number[], margin: number, left: number,
 *   top: number, row: number, hasFoot: boolean}} band
 */
function drawBand(sheet, { step, faults }, { columns, rows, overlap, margin, left, top, row, hasFoot }) {
  const xs = columns.map((_, index) => left + widthOfAll(columns.slice(0, index)));
  const [end, bottom] = [left + widthOfAll(columns), top + row * rows.length];
  columns.forEach(({ name, width, foot }, index) => {
    const [group, title] = split(name), x = xs[index];
    sheet.text(title, x + width / 2, top - 12, { tone: "quiet", size: 11.5, most: width - 2 });
    foot.forEach(({ text, tone }, line) =>
      sheet.text(text, x + width / 2, bottom + 14 + 16 * line, { tone, size: 11.5, bold: tone !== "quiet", most: width - 2 }));
    if (!group || (index > 0 && split(columns[index - 1].name)[0] === group)) return;
    const span = widthOfAll(columns.filter((other) => split(other.name)[0] === group));
    sheet.text(group, x + span / 2, top - 34, { bold: true, most: span - 6 });
    sheet.path(`M${x + 4} ${top - 23}H${x + span - 4}`, "rule");
  });
  if (hasFoot) sheet.path(`M${left} ${bottom + 2}H${end}`, "rule");
  // A node that a partition does not name reaches both sides.
  const areApart = (/** @type {number[]} */ pair) => faults.some(({ groups }) => groups.filter((group) => pair.some((n) => group.includes(n))).length > 1);
  rows.forEach(({ id, name, roleName, down }, index) => {
    const y = top + row * (index + 0.5), height = Math.min(32, row - 5), fade = down ? "faint" : "";
    if (overlap.includes(id)) sheet.box(0, y - row / 2 + 1, WIDTH, row - 2, "wash", "focus", 0);
    if (index > 0 && areApart([id, rows[index - 1].id])) {
      sheet.path(`M0 ${y - row / 2}H${WIDTH}`, "wall", "fault");
      if (row > 40) sheet.label("partition", [[WIDTH - 1, y - row / 2, "end"]], { box: "cell", tone: "fault", bold: true, size: 11 });
    }
    sheet.text(name, margin + 4, y, { anchor: "start", bold: true, most: left - margin - 10, tone: id === step.n ? "focus" : undefined });
    const status = down ? "down" : overlap.includes(id) ? "in both" : roleName;
    const tone = down ? "fault" : status === "in both" ? "focus" : "quiet";
    if (status) sheet.text(status, end + 8, y, { anchor: "start", size: 11.5, tone, bold: tone !== "quiet", most: WIDTH - end - 8 });
    columns.forEach(({ width, cells }, place) => {
      const cell = cells.get(id), middle = xs[place] + width / 2;
      if (!cell) return void sheet.path(`M${middle - 5} ${y}h10`, "rule");
      const box = Math.min(width - 5, Math.max(52, widthOf(cell.text, { bold: true }) + 20));
      sheet.box(middle - box / 2, y - height / 2, box, height, `cell ${cell.kind ?? ""} ${fade}`, cell.tone ?? "plain");
      sheet.text(cell.text, middle, y, { tone: cell.tone, bold: true, most: box - 4, kind: fade });
    });
  });
}

/** @param {Sheet} sheet @param {Picture} picture @param {Scene} scene */
export function drawTable(sheet, picture, scene) {
  const { head, members, step } = scene;
  const log = slot(picture, "log"), hasSets = slots(picture, "set").length > 0;
  let columns = log ? logColumns(log, scene) : columnsOf(picture, scene);
  const order = orderOf(head);
  const all = members.toSorted((a, b) => order.indexOf(a.id) - order.indexOf(b.id));
  const rows = all.filter(({ id }, index) => id === step.n || index < ROWS_MAX - 1 || all.length === ROWS_MAX);
  /** @type {number[]} */
  let overlap = [];
  let moral = "";
  const withCells = new Set([...scene.start, ...scene.steps].flatMap((it) =>
    ([...cellsOf(picture, it.state).values()].some((text) => text !== "none") ? ["n" in it ? it.n : it.id] : [])));
  const counted = all.filter(({ id }) => withCells.has(id));
  for (const column of columns) column.foot = footOf(picture, scene, column, counted);
  if (hasSets) {
    const { column, sets, among } = setsOf(picture, scene);
    const beside = columns.find(({ name }) => name === column) ?? { name: column, width: 60, cells: new Map(), foot: [] };
    columns = [...(column ? [beside] : columns.slice(0, 2)), ...sets.map(({ title, ids, enough }) => ({
      name: `the latest/${title}`, width: 56,
      cells: new Map([...ids].map((id) => [id, { text: "✓", tone: title === sets[0].title ? "settled" : "focus" }])),
      foot: [{ text: enough ? `${ids.size} of ${enough}` : "", tone: ids.size >= enough ? "settled" : "quiet" }],
    }))];
    overlap = rows.map(({ id }) => id).filter((id) => sets.length > 1 && sets.every(({ ids }) => ids.has(id)));
    const sum = sets.map(({ enough }) => enough).join(" + "), meet = sets.reduce((total, { enough }) => total + enough, 0) > among;
    if (sets.length === 2 && sets.every(({ enough }) => enough))
      moral = meet ? `${sum} > ${among}, so the two sets always meet` : `${sum} ≤ ${among}, so the two sets can miss each other`;
  }
  if (columns.length === 0) return sheet.empty("The nodes have nothing to show yet.");

  const left = Math.min(96, Math.max(...rows.map(({ name }) => widthOf(name, { bold: true })))) + 14;
  const words = [...Object.values(head.roles), ...(head.faults.length > 0 ? ["down"] : []), ...(hasSets ? ["in both"] : [])];
  const right = words.length > 0 ? Math.min(92, Math.max(...words.map((word) => widthOf(word, { size: 11.5 })))) + 12 : 4;
  const room = WIDTH - left - right, bands = bandsOf(columns, room, rows.length).map((band) => fitting(band, room));
  const omitted = columns.length - bands.flat().length;
  /** @type {[string, string][]} */
  const legend = log ? [["settled", "committed; the number is the term"], ["waiting", "not known to be committed"]]
    : slots(picture, "tone").filter(([, , word]) => word).map(([, tone, word]) => [tone, word]);
  const footLines = slot(picture, "enough") ? 2 : slot(picture, "agreement") || hasSets ? 1 : 0;
  const header = columns.some(({ name }) => split(name)[0]) ? 46 : 28, foot = footLines * 16 + 10;
  const height = HEIGHT - (legend.length > 0 || moral ? 28 : 0);
  const row = Math.max(24, Math.min(52, (height / bands.length - header - foot) / rows.length)), pitch = header + row * rows.length + foot;
  const margin = Math.max(0, (room - Math.max(...bands.map(widthOfAll))) / 2), first = Math.max(0, (height - pitch * bands.length) / 3);
  bands.forEach((band, index) =>
    drawBand(sheet, scene, { columns: band, rows, overlap, margin, left: margin + left, top: first + pitch * index + header, row, hasFoot: footLines > 0 }));
  let y = first + pitch * bands.length + 14;
  const tones = new Set(columns.flatMap(({ cells }) => [...cells.values()].map(({ tone }) => tone)));
  if (moral) sheet.text(moral, WIDTH / 2, y, { bold: true });
  else if (legend.length > 0) y = sheet.legend(legend.filter(([tone]) => log || tones.has(tone)), y);
  const hidden = [all.length > rows.length && count(all.length - rows.length, "more node"), omitted > 0 && "further columns"].filter(Boolean);
  if (hidden.length > 0) sheet.text(`Not shown: ${hidden.join(" and ")}.`, 4, (y += 18), { anchor: "start", tone: "quiet", size: 11 });
  sheet.height = Math.max(HEIGHT, y + 12);
}
