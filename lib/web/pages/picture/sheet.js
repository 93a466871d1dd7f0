// The drawing of one picture. It knows where its words stand, so that further ones can avoid them.

import { svg } from "../lib/dom.js";

/** @import {Attributes} from "../lib/dom.js" */

export const WIDTH = 416;
export const HEIGHT = 300;
/** The size of the smallest letters. */
const SIZE_LEAST = 10;

/**
 * `y` of a text is its middle. `most` is the width at which it is cut.
 * @typedef {{tone?: string, size?: number, bold?: boolean, anchor?: string, most?: number,
 *   kind?: string}} Style
 */
/** @typedef {[x: number, y: number, anchor?: string]} Place */
/** @typedef {[x: number, y: number]} Point */

const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));

/** @param {string} text @param {Style} style */
export function widthOf(text, { size = 12, bold = false } = {}) {
  ruler.font = `${bold ? 650 : 400} ${size}px ${getComputedStyle(document.body).fontFamily}`;
  // The page has digits of equal width, which a canvas lacks.
  return ruler.measureText(text.replace(/\d/g, "0")).width + 1;
}

/**
 * The style, with smaller letters if that saves a cut.
 * @param {string} text @param {Style} style @returns {Style}
 */
function squeezed(text, style) {
  const { size = 12, most = WIDTH } = style, needed = Math.floor((4 * size * (most - 1)) / widthOf(text, style)) / 4;
  return needed < size && needed >= SIZE_LEAST ? { ...style, size: needed } : style;
}

/**
 * The lines of a text, which end at commas and where they would be too wide.
 * @param {string} text @param {Style} style
 */
export function linesOf(text, style) {
  return text.split(", ").flatMap((clause) => clause.split(" ").reduce((/** @type {string[]} */ lines, word) => {
    const joined = `${lines.at(-1)} ${word}`;
    return lines.length > 0 && widthOf(joined, style) <= (style.most ?? WIDTH) ? lines.with(-1, joined) : [...lines, word];
  }, []));
}

/** The text, or its beginning with an ellipsis. @param {string} text @param {Style} style */
function fitted(text, style) {
  const most = style.most ?? WIDTH;
  if (widthOf(text, style) <= most) return text;
  const letters = [...text].slice(0, most / 3);
  while (letters.length > 0 && widthOf(`${letters.join("")}…`, style) > most) letters.pop();
  return `${letters.join("").trimEnd()}…`;
}

export class Sheet {
  height = HEIGHT;
  /** Areas, lines, and words with their boxes, from back to front. @type {SVGElement[][]} */
  layers = [[], [], []];
  /** @type {{left: number, right: number, top: number, bottom: number}[]} */
  taken = [];

  /**
   * @param {0|1|2} layer @param {keyof SVGElementTagNameMap} tag @param {string} kind
   * @param {string|undefined} tone @param {Attributes} attributes
   */
  add(layer, tag, kind, tone, attributes) {
    const element = svg(tag, { class: kind, "data-tone": tone, ...attributes });
    this.layers[layer].push(element);
    return element;
  }

  /**
   * @param {number} x @param {number} y @param {number} width @param {number} height
   * @param {string} kind @param {string} [tone] @param {0|1|2} layer
   */
  box(x, y, width, height, kind, tone, layer = 1) {
    return this.add(layer, "rect", kind, tone, { x, y, width: Math.max(0, width), height: Math.max(0, height), rx: Math.min(6, height / 4) });
  }

  /** @param {string} d @param {string} kind @param {string} [tone] @param {0|1|2} layer */
  path(d, kind, tone, layer = 1) {
    return this.add(layer, "path", kind, tone, { d });
  }

  /** @param {Point} at @param {number} r @param {string} kind @param {string} [tone] */
  dot([cx, cy], r, kind, tone) {
    this.reserve(cx - r, cy - r, 2 * r, 2 * r);
    return this.add(2, "circle", kind, tone, { cx, cy, r });
  }

  /**
   * An arrow that ends `gap` before its target, and passes near `via`. Returns its middle.
   * @param {Point} from @param {Point} to @param {string} kind @param {string} tone
   * @param {{gap?: number, via?: Point}} options @returns {Point}
   */
  arrow(from, to, kind, tone, { gap = 0, via = [(from[0] + to[0]) / 2, (from[1] + to[1]) / 2] } = {}) {
    const angle = Math.atan2(to[1] - via[1], to[0] - via[0]);
    const back = (/** @type {number} */ by, turn = 0, [x, y] = to) =>
      /** @type {Point} */ ([x - by * Math.cos(angle + turn), y - by * Math.sin(angle + turn)]);
    const tip = back(gap);
    this.path(`M${from} Q${via} ${back(gap + 5)}`, `line ${kind}`, tone);
    this.path(`M${tip} L${back(8, 0.42, tip)} L${back(8, -0.42, tip)}z`, `tip ${kind}`, tone);
    return [(from[0] + 2 * via[0] + to[0]) / 4, (from[1] + 2 * via[1] + to[1]) / 4];
  }

  /** A cross, for a loss or a crash. @param {Point} at @param {string} kind */
  cross([x, y], kind = "") {
    this.reserve(x - 5, y - 5, 10, 10);
    this.path(`M${x - 4.5} ${y - 4.5}l9 9m0-9-9 9`, `line strong ${kind}`, "fault", 2);
  }

  /**
   * A number in a disc, at the first free place.
   * @param {number} number @param {Point[]} places @param {string} tone
   */
  badge(number, places, tone) {
    const at = places.find(([x, y]) => this.isFree(x - 8, y - 8, 16, 16));
    if (!at) return;
    this.dot(at, 8, "solid", tone);
    this.text(String(number), ...at, { size: 10, bold: true, kind: "inverse" });
  }

  /** @param {number} left @param {number} top @param {number} width @param {number} height */
  reserve(left, top, width, height) {
    this.taken.push({ left, top, right: left + width, bottom: top + height });
  }

  /** @param {number} left @param {number} top @param {number} width @param {number} height */
  isFree(left, top, width, height) {
    const [right, bottom] = [left + width, top + height];
    if (left < 0 || top < 0 || right > WIDTH || bottom > this.height) return false;
    return !this.taken.some((it) => it.left < right && left < it.right && it.top < bottom && top < it.bottom);
  }

  /**
   * Writes a text, and returns its width.
   * @param {string} text @param {number} x @param {number} y @param {Style} style
   */
  text(text, x, y, style = {}) {
    style = squeezed(text, style);
    const { tone, size = 12, bold, anchor = "middle", kind = "" } = style;
    const shown = fitted(text, style), width = widthOf(shown, style);
    const attributes = { x, y: y + size * 0.35, "font-size": size, "font-weight": bold && 650, "text-anchor": anchor };
    const element = this.add(2, "text", kind, tone, attributes);
    element.append(shown, ...(shown === text ? [] : [svg("title", {}, text)]));
    this.reserve(leftOf(x, width, anchor), y - size * 0.6, width, size * 1.2);
    return width;
  }

  /**
   * Writes a text at the first free place, in a box if `box` names its kind. Without a free place
   * it is left out.
   * @param {string} text @param {Place[]} places @param {Style & {box?: string}} style
   */
  label(text, places, style = {}) {
    style = squeezed(text, style);
    const pad = style.box ? 6 : 1, height = (style.size ?? 12) * 1.2 + (style.box ? 5 : 1);
    const width = widthOf(fitted(text, style), style) + 2 * pad;
    for (const [x, y, anchor = "middle"] of places) {
      const left = leftOf(x, width, anchor);
      if (!this.isFree(left, y - height / 2, width, height)) continue;
      if (style.box) this.box(left, y - height / 2, width, height, `${style.box} ${style.kind ?? ""}`, style.tone, 2);
      const kind = `${style.kind ?? ""} ${style.box === "solid" ? "inverse" : style.box ? "" : "halo"}`;
      this.text(text, left + width / 2, y, { ...style, anchor: "middle", kind });
      this.reserve(left, y - height / 2, width, height);
      return true;
    }
    return false;
  }

  /**
   * Writes lines below each other, at the first place that is free for all.
   * @param {string[]} lines @param {Place[]} places @param {Style} style
   */
  paragraph(lines, places, style) {
    const pitch = (style.size ?? 12) * 1.2 + 1.2, height = pitch * lines.length;
    const width = Math.min(style.most ?? WIDTH, Math.max(...lines.map((line) => widthOf(line, style)))) + 2;
    const place = places.find(([x, y, anchor = "middle"]) => this.isFree(leftOf(x, width, anchor), y - height / 2, width, height));
    if (place) lines.forEach((line, index) => this.label(line, [[place[0], place[1] - height / 2 + pitch * (index + 0.5), place[2]]], style));
    return Boolean(place);
  }

  /**
   * Swatches with their words, from the left. Returns the place of the last line.
   * @param {[tone: string, word: string][]} items @param {number} y
   */
  legend(items, y) {
    let x = 4;
    for (const [tone, word] of items) {
      if (x > 4 && x + 16 + widthOf(word, { size: 11.5 }) > WIDTH) [x, y] = [4, y + 18];
      this.box(x, y - 5.5, 11, 11, "cell", tone);
      x += 30 + this.text(word, x + 16, y, { anchor: "start", tone: "quiet", size: 11.5, most: WIDTH - 24 });
    }
    return y;
  }

  /** A sentence in place of a picture. @param {string} text */
  empty(text) {
    this.text(text, WIDTH / 2, HEIGHT / 2, { tone: "quiet" });
  }

  /** @param {string} label the text for screen readers */
  finish(label) {
    return svg("svg", { class: "sheet", viewBox: `0 0 ${WIDTH} ${this.height}`, role: "img", "aria-label": label }, this.layers);
  }
}

/** @param {number} x @param {number} width @param {string} anchor */
const leftOf = (x, width, anchor) => (anchor === "start" ? x : anchor === "end" ? x - width : x - width / 2);

/**
 * Places to the right and to the left of a point, the nearest first.
 * @param {Point} at @param {number} by @returns {Place[]}
 */
export const beside = ([x, y], by) =>
  [0, -13, 13].flatMap((down) => /** @type {Place[]} */ ([[x + by, y + down, "start"], [x - by, y + down, "end"]]));
