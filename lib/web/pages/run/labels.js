// Places the texts of messages and steps so that none covers another, and draws them. A text that
// finds no free place is left out; the texts of lost messages choose first.

import { fit, font, ink, line, messageTone } from "./ink.js";
import { bare, isClient } from "./phrases.js";

/** @import {Paint} from "./diagram.js" */
/** @import {Path, Scene} from "./scene.js" */
/** @import {Row} from "./layout.js" */

/** `x` is the left edge and `y` the middle. @typedef {{x: number, y: number, width: number}} Box */
/** @typedef {Box & {text: string, tone: string, path?: Path, row?: Row}} Label */

const HEIGHT = 13;
const SLICE = 32;

/** Keeps things by slices of the height, to find the neighbours of a place quickly. @template T */
class Slices {
  /** @type {Map<number, T[]>} */
  #slices = new Map();

  /** @param {T} item @param {number} top @param {number} bottom */
  add(item, top, bottom) {
    for (let i = Math.floor((top - HEIGHT) / SLICE); i <= Math.floor((bottom + HEIGHT) / SLICE); i++) {
      const slice = this.#slices.get(i) ?? [];
      slice.push(item);
      this.#slices.set(i, slice);
    }
  }

  /** @param {number} y */
  at(y) {
    return this.#slices.get(Math.floor(y / SLICE)) ?? [];
  }
}

/** @param {Path} path @param {number} x */
const heightAt = ({ x1, y1, x2, y2 }, x) => y1 + ((y2 - y1) * (x - x1)) / (x2 - x1 || 1);

/** @param {Path} path @param {Box} box */
function crosses(path, box) {
  const from = Math.max(box.x, Math.min(path.x1, path.x2)),
    to = Math.min(box.x + box.width, Math.max(path.x1, path.x2));
  if (from > to) return false;
  const a = heightAt(path, from),
    b = heightAt(path, to);
  return Math.min(a, b) < box.y + 4 && Math.max(a, b) > box.y - 4;
}

/**
 * The places for the text of a message, the best first: between two lifelines, near the end of the
 * line, and above it or in it.
 * @param {Scene} scene
 * @param {Path} path
 * @param {number} width
 * @returns {Box[]}
 */
function placesOf({ columns }, path, width) {
  const { x1, x2, y1, y2 } = path,
    way = Math.sign(x2 - x1);
  // Between dense lifelines there is no room, so the text may cover some.
  const gap = columns.form === "dense" ? Math.abs(x2 - x1) : columns.gap;
  if (way === 0) return [{ x: x1 + 26, y: (y1 + y2) / 2, width }];
  const span = Math.abs(x2 - x1),
    steep = Math.abs((y2 - y1) / span),
    places = [];
  for (let from = Math.floor((span - 1) / gap) * gap; from >= 0 && places.length < 18; from -= gap) {
    const room = Math.min(gap, span - from),
      slack = Math.max(0, (room - width) / 2 - 16);
    if (room < width + 10) continue;
    for (const shift of [0, slack, -slack]) {
      const x = x1 + way * (from + room / 2 + shift),
        y = heightAt(path, x);
      if (steep < 0.3) places.push({ x: x - width / 2, y: y - 7 - (steep * width) / 5, width });
      places.push({ x: x - width / 2, y, width });
    }
  }
  if (path.message.fate !== "dropped") return places;
  const beside = way > 0 ? x2 + 10 - width : x2 - 10;
  return [14, -14].map((dy) => ({ x: beside, y: y2 + dy, width })).concat(places);
}

/**
 * A text beside a step, its short form, and its distance from the lifeline.
 * @typedef {{text: string, brief: string, tone: string, away: number}} SideText
 */

/** The command or the timer, on the left of a step. @param {Row} row @returns {SideText|null} */
function inputOf({ step }) {
  const text = step?.b ?? "";
  if (step?.in === "command") return { text, brief: text.split(" ")[0], tone: "client", away: 26 };
  return step?.in === "fire"
    ? { text: `${text.replace("()", "")} timer`, brief: "timer", tone: "quiet", away: 14 }
    : null;
}

/**
 * The answer or the report, on the right of a step.
 * @param {Row} row
 * @param {Scene} scene
 * @returns {SideText|null}
 */
function outputOf({ step, e }, scene) {
  const effect = (/** @type {string} */ kind) => step?.out.find((out) => out.k === kind)?.b;
  const reply = effect("reply"),
    event = effect("event");
  if (reply) return { text: `⇒ ${bare(reply)}`, brief: `⇒ ${reply.split(/[,:] /)[0]}`, tone: "client", away: 14 };
  // The disc already shows a new role, and the band a new term.
  const known =
    scene.turns.has(e) ||
    step?.in === "start" ||
    step?.set.term !== undefined ||
    step?.set.leader !== undefined ||
    step?.set.commit !== undefined;
  return event && !known ? { text: event, brief: "", tone: "quiet", away: 14 } : null;
}

/**
 * @param {CanvasRenderingContext2D} g measures the texts
 * @param {Scene} scene
 * @returns {Label[]}
 */
export function placeLabels(g, scene) {
  const { columns, sheet, head } = scene;
  g.font = font(500, columns.form === "wide" ? 11.5 : 10);
  /** @type {Slices<Box>} */
  const taken = new Slices();
  /** @type {Slices<Path>} */
  const lines = new Slices();
  /** @type {Label[]} */
  const labels = [];
  const take = (/** @type {Box} */ box) => taken.add(box, box.y, box.y);
  const onWall = (/** @type {Box} */ box) =>
    scene.bands.some(
      ({ top, bottom, walls }) =>
        box.y > top && box.y < bottom && walls.some((x) => x > box.x - 5 && x < box.x + box.width + 5),
    );
  const free = (/** @type {Box} */ box) =>
    box.x >= Math.max(2, columns.gutter - 10) &&
    box.x + box.width <= columns.width - 2 &&
    !taken
      .at(box.y)
      .some((o) => Math.abs(o.y - box.y) < HEIGHT && box.x < o.x + o.width + 4 && o.x < box.x + box.width + 4);
  const place = (
    /** @type {Box[]} */ boxes,
    /** @type {Omit<Label, keyof Box>} */ label,
    /** @type {number} */ limit,
  ) => {
    const cost = (/** @type {Box} */ box) =>
      lines.at(box.y).filter((path) => path !== label.path && crosses(path, box)).length + 2 * Number(onWall(box));
    const [best] = boxes
      .filter(free)
      .map((box) => ({ box, cost: cost(box) }))
      .sort((a, b) => a.cost - b.cost);
    if (!best || best.cost > limit) return false;
    take(best.box);
    return labels.push({ ...best.box, ...label }) > 0;
  };
  const labelMessage = (/** @type {Path} */ path) => {
    const { message } = path,
      dropped = message.fate === "dropped";
    const room = { wide: columns.gap - 28, narrow: columns.gap - 12, dense: 90 }[columns.form];
    const whole = message.routine && !dropped ? message.kind : bare(message.b),
      brief = whole.split(/[,:] | ?[[({]/)[0];
    // The beginning of a long text says more than its kind, but a whole word reads better than a
    // part.
    const fitting = [whole, brief, message.kind].filter((text) => text && g.measureText(text).width <= room);
    if (dropped && columns.form === "wide" && fitting[0]) fitting.unshift(`${fitting[0]}, dropped`);
    const tone = dropped ? "fault" : messageTone(head, message).replace("heartbeat", "quiet");
    const decisive = dropped || scene.focus.has(path.receive ?? -1);
    [...new Set(fitting.length > 0 ? fitting : [fit(g, whole, room)])].some((text) =>
      place(
        placesOf(scene, path, g.measureText(text).width),
        { text, tone, path },
        decisive ? Infinity : Number(columns.form !== "dense"),
      ),
    );
  };
  const labelStep = (/** @type {Row} */ row, /** @type {SideText|null} */ side, /** @type {number} */ way) => {
    if (!side) return;
    const x = columns.x(row.n) + way * side.away;
    const room = Math.min(columns.gap - side.away - 14, way < 0 ? x - columns.gutter + 10 : columns.width - x - 4);
    const cut = fit(g, side.text, room),
      texts = [cut === side.text || cut.length > 12 ? cut : "", side.brief];
    const fits = (/** @type {string} */ text, /** @type {number} */ limit) => {
      const { width } = g.measureText(text);
      const boxes = [0, -8].map((dy) => ({ x: way < 0 ? x - width : x, y: row.y + dy, width }));
      return text && width <= room && place(boxes, { text, tone: side.tone, row }, limit);
    };
    // An arrow without its command says nothing, so a command may cross lines.
    const limits = side.tone === "client" && way < 0 ? [1, 3] : [0];
    limits.some((limit) => texts.some((text) => fits(text, limit)));
  };

  for (const path of scene.paths) lines.add(path, path.y1, path.y2);
  for (const { y } of sheet.marks) for (const dy of [-3, 3]) take({ x: 0, y: y + dy, width: columns.width });
  for (const { y, height } of sheet.folds) take({ x: 0, y: y + height / 2, width: columns.width });
  for (const row of sheet.rows) take({ x: columns.x(row.n) - 4, y: row.y, width: 8 });
  const urgent = (/** @type {Path} */ path) => path.message.fate === "dropped" || scene.focus.has(path.receive ?? -1);
  scene.paths.filter(urgent).forEach(labelMessage);
  // The message of a client has the text of its command.
  for (const row of sheet.rows) if (!isClient(head, row.n)) labelStep(row, inputOf(row), -1);
  scene.paths.filter((path) => !urgent(path)).forEach(labelMessage);
  for (const row of sheet.rows) labelStep(row, outputOf(row, scene), 1);
  return labels;
}

/** @param {Paint} paint @param {Label[]} labels */
export function drawLabels({ g, scene, top, bottom, near, lights }, labels) {
  g.font = font(500, scene.columns.form === "wide" ? 11.5 : 10);
  g.textAlign = "left";
  g.lineJoin = "round";
  g.lineWidth = 4;
  g.strokeStyle = ink.paper;
  for (const { text, tone, x, y, width, path, row } of labels) {
    if (y < top + 6 || y > bottom - 6 || (path && !lights(path)) || (row && !near(row.e, row.n))) continue;
    // The bar keeps lines out of the spaces between words.
    line(g, x, y - 1, x + width, y - 1, x + width, y + 2, x, y + 2);
    g.strokeText(text, x, y);
    g.fillStyle = ink[tone];
    g.fillText(text, x, y);
  }
}
