// Draws a history: operations as bars, with one lane for each client and time to the right.
//
// The Check page imports this module, and `synod check --html` copies it into its file, so it
// imports nothing itself. Positions come laid out; `zoom` scales them and `scroll` moves them. Only
// the visible bars are drawn. A canvas has a greatest height, so the chart is no taller than the
// window and moves down with the reader.

/**
 * A picture by columns, as `page::json` writes it. Times are in microseconds, and -1 means none.
 * @typedef {object} Picture
 * @property {string[]} lanes
 * @property {number} width
 * @property {number[]} lane
 * @property {number[]} from
 * @property {number[]} to
 * @property {number[]} point where each operation takes effect
 * @property {number[]} line
 * @property {number[]} kind an index of KINDS
 * @property {number[]} invoked
 * @property {number[]} took
 * @property {string[]} client
 * @property {string[]} label
 * @property {number[]} problems
 * @property {string[]} why
 * @property {string} mark
 * @property {number[]} core
 * @property {number[][]} orders
 * @property {number[]} bandFrom
 * @property {number[]} bandTo
 * @property {string[]} bandWhat
 */
/** @typedef {CanvasRenderingContext2D} Pen */

const BAR = 24;
const OVERVIEW = 28;
/** A short history is stretched up to this factor to fill the width. */
const STRETCH_MAX = 4;
const ZOOM_MAX = 8;
const ROOMY_LANES_MAX = 12;
const CHARACTER = 7.25;
const FONT = '12px ui-monospace, "DejaVu Sans Mono", Menlo, Consolas, monospace';
const KINDS = ["returned", "failed", "open"];
const DASHES = [[], [3, 3], [6, 3]];
const ENDS = ["", ", failed: it did not happen", ", never answered: it may take effect at any time, or never"];
const COLOURS = ["paper", "ink", "quiet", "line", "edge", "focus", "returned", "returned-edge", "failed", "failed-edge",
  "open", "open-edge", "problem", "problem-edge", "core-edge", "point", "band", "band-text"];
const KEYS = [["← →", "previous and next operation"], ["↑ ↓", "lane above and below"], ["Home End", "first and last"],
  ["P", "next problem"], ["C", "next operation that conflicts with it"], ["+ −", "zoom"], ["F", "show everything"]];

export class Timeline {
  /**
   * Fills an element with the timeline and its controls.
   * @param {HTMLElement} root @param {Picture} data
   * @param {DOMStringMap} state receives `ready`, `count`, `visible`,
   *   `chosen` and `zoom` after each drawing
   */
  constructor(root, data, state) {
    this.data = data;
    this.state = state;
    this.count = data.from.length;
    // The bars of a lane do not overlap, so the visible ones are found by bisection.
    /** @type {number[][]} */
    this.lanes = data.lanes.map(() => []);
    data.lane.forEach((lane, bar) => this.lanes[lane].push(bar));
    this.core = new Set(data.core);
    this.problems = new Map(data.problems.map((bar, number) => [bar, data.why[number]]));
    this.place = new Int32Array(this.count).fill(-1);
    this.part = new Int32Array(this.count).fill(-1);
    data.orders.forEach((order, part) => order.forEach((bar, place) => {
      this.place[bar] = place;
      this.part[bar] = part;
    }));
    this.head = data.invoked[0] >= 0 || data.bandFrom.length > 0 ? 40 : 12;
    this.laneHeight = data.lanes.length > ROOMY_LANES_MAX ? 30 : 40;
    this.height = this.head + Math.max(1, data.lanes.length) * this.laneHeight + 12;
    this.longestName = data.client.reduce((most, name) => Math.max(most, name.length), 1);
    /** @type {Record<string, string>} */
    this.colours = {};
    this.crowd = new Float32Array();
    this.scroll = this.down = 0;
    this.chosen = this.hovered = -1;
    this.isScheduled = false;

    /** The keys that move the selection. @type {Record<string, () => void>} */
    this.moves = {
      ArrowRight: () => this.choose(Math.min(this.chosen + 1, this.count - 1)),
      ArrowLeft: () => this.choose(Math.max(this.chosen - 1, 0)),
      ArrowDown: () => this.changeLane(1),
      ArrowUp: () => this.changeLane(-1),
      Home: () => this.choose(0, true),
      End: () => this.choose(this.count - 1, true),
    };
    /** The shortcuts of one character, which the page binds. @type {Record<string, () => void>} */
    this.letters = {
      p: () => this.jump(data.problems),
      c: () => this.jump(data.core),
      f: () => this.zoomBy(0),
      "+": () => this.zoomBy(1.5),
      "=": () => this.zoomBy(1.5),
      "-": () => this.zoomBy(1 / 1.5),
      "?": () => this.help.setAttribute("aria-expanded", String(!this.keys.toggleAttribute("hidden"))),
    };

    this.overview = element("canvas", { id: "overview", "aria-hidden": "true" });
    this.chart = element("canvas", {
      id: "chart", tabindex: "0", role: "application", "aria-describedby": "details",
      "aria-label": "Operations as bars, with a lane for each process and time to the right. Arrow keys choose an operation.",
    });
    this.tip = element("div", { id: "tip", hidden: "" });
    this.view = element("div", { id: "view" }, this.chart, this.tip);
    this.view.style.height = `${this.height + 2}px`;
    this.details = element("p", { id: "details", role: "status" },
      "Choose an operation with the mouse or the arrow keys. Bars are as long as their text needs, not as long as they took.");
    this.keys = element("p", { id: "keys", hidden: "" },
      ...KEYS.flatMap(([key, meaning]) => [element("kbd", {}, key), ` ${meaning} · `]), "drag to move, Ctrl and wheel to zoom");
    this.help = button("help", "Keys", this.letters["?"], { "aria-expanded": "false", "aria-controls": "keys" });
    root.classList.add("timeline");
    root.replaceChildren(this.tools(), this.keys, this.overview, this.view, this.details);

    this.width = this.chart.clientWidth;
    this.zoom = Math.max(1, this.zoomMin());
    this.lifetime = new AbortController();
    this.listen();
    this.recolour();
  }

  /** Removes the listeners that outlive the elements. */
  close() {
    this.lifetime.abort();
  }

  /** Draws again with the colours of the current theme. */
  recolour() {
    const style = getComputedStyle(document.documentElement);
    for (const name of COLOURS) this.colours[name] = style.getPropertyValue(`--${name}`).trim();
    this.redraw();
  }

  /** Selects a bar, and brings it into view. @param {number} bar */
  choose(bar, isCentred = false) {
    if (bar < 0 || bar >= this.count) return;
    this.chosen = bar;
    this.details.textContent = this.sentence(bar);
    if (isCentred || this.x(this.data.from[bar]) < this.names || this.x(this.data.to[bar]) > this.width) this.centre(bar);
    const top = this.view.getBoundingClientRect().top + this.top(bar);
    if (top < (this.down > 0 ? this.head : 0) || top + this.laneHeight > innerHeight) scrollBy(0, top - innerHeight / 2);
    this.redraw();
  }

  /** Moves a bar to the middle, or its end into view if it is too long. @param {number} bar */
  centre(bar) {
    const [from, to] = [this.data.from[bar] * this.zoom, this.data.to[bar] * this.zoom];
    this.scroll = Math.max((from + to - this.room) / 2, to + 24 - this.room);
    this.redraw();
  }

  /**
   * Selects the next of some bars, at a scale at which its text is legible.
   * @param {number[]} bars
   */
  jump(bars) {
    if (bars.length === 0) return;
    if (this.zoom < 0.8) this.zoom = 1;
    this.choose(bars[(bars.indexOf(this.chosen) + 1) % bars.length], true);
  }

  /** @param {number} by */
  changeLane(by) {
    if (this.chosen < 0) return this.choose(0, true);
    const lane = this.lanes[this.data.lane[this.chosen] + by];
    if (lane) this.choose(lane[Math.min(this.firstVisible(lane, this.data.from[this.chosen]), lane.length - 1)]);
  }

  /** @param {number} factor @param {number} [around] the point of the chart that stays in place */
  zoomBy(factor, around) {
    const { from, to } = this.data;
    const middle = this.chosen < 0 ? this.names + this.room / 2 : this.x((from[this.chosen] + to[this.chosen]) / 2);
    const at = (around ?? clamp(middle, this.names, this.width)) - this.names;
    const position = (at + this.scroll) / this.zoom;
    this.zoom = clamp(this.zoom * factor, this.zoomMin(), ZOOM_MAX);
    this.scroll = position * this.zoom - at;
    this.redraw();
  }

  get isNarrow() {
    return this.width < 600;
  }

  /** The width of the column of names. */
  get names() {
    return 24 + CHARACTER * (this.isNarrow ? Math.min(this.longestName, 6) : 8 + Math.min(this.longestName, 16));
  }

  get room() {
    return Math.max(1, this.width - this.names);
  }

  zoomMin() {
    return Math.min(STRETCH_MAX, this.room / Math.max(1, this.data.width));
  }

  /** @param {number} position */
  x(position) {
    return this.names + position * this.zoom - this.scroll;
  }

  /** The upper edge of a bar's lane. @param {number} bar */
  top(bar) {
    return this.head + this.data.lane[bar] * this.laneHeight;
  }

  /**
   * The index of the first bar of a lane that ends at a position or later.
   * @param {number[]} lane @param {number} position
   */
  firstVisible(lane, position) {
    return bisect(lane.length, (index) => this.data.to[lane[index]] < position);
  }

  /** @param {number} bar */
  sentence(bar) {
    const { mark, label, client, line, kind, invoked, took, orders } = this.data;
    const words = [`${mark}${bar}: ${label[bar]}, process ${client[bar]}, line ${line[bar]}${ENDS[kind[bar]]}`];
    if (invoked[bar] >= 0) words.push(`invoked at ${time(invoked[bar])}`);
    if (took[bar] >= 0) words.push(`took ${time(took[bar])}`);
    if (this.place[bar] >= 0) words.push(`takes effect as number ${this.place[bar] + 1}${orders.length > 1 ? " of its key" : ""}`);
    const problem = this.problems.get(bar) ?? (this.core.has(bar) && "one of the operations that are impossible together");
    if (problem) words.push(problem);
    return `${words.join("; ")}.`;
  }

  /** The buttons, and a legend of the marks that this picture has. */
  tools() {
    const { kind, problems, core, orders, bandFrom } = this.data;
    /** @type {[string, string, boolean][]} */
    const marks = [
      ["returned", "answered", kind.includes(0)],
      ["failed", "failed", kind.includes(1)],
      ["open", "never answered", kind.includes(2)],
      ["point", "takes effect here", orders.some((order) => order.length > 0)],
      ["band", "fault", bandFrom.length > 0],
      ["culprit", "impossible", problems.length > 0],
      ["core", "conflicts with it", core.length > problems.length],
    ];
    const legend = marks.filter(([, , isUsed]) => isUsed).map(([name, text]) => element("li", {}, element("i", { class: name }), text));
    return element("div", { class: "tools" },
      ...(problems.length > 0 ? [button("jump", "Jump to first problem", () => this.jump(problems.slice(0, 1)), { class: "button primary" })] : []),
      button("previous", "←", this.moves.ArrowLeft, { "aria-label": "Previous operation" }),
      button("next", "→", this.moves.ArrowRight, { "aria-label": "Next operation" }),
      button("out", "−", this.letters["-"], { "aria-label": "Zoom out" }),
      button("in", "+", this.letters["+"], { "aria-label": "Zoom in" }),
      button("fit", "Fit", this.letters.f),
      this.help,
      element("ul", { class: "legend", "aria-label": "Legend" }, ...legend));
  }

  listen() {
    const { chart, overview, tip } = this;
    const options = { signal: this.lifetime.signal, passive: true };
    /** @type {null | { at: number, scroll: number, hasMoved: boolean }} */
    let drag = null;
    chart.addEventListener("keydown", (event) => {
      const move = this.moves[event.key];
      if (!move || event.altKey || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      move();
    });
    chart.addEventListener("pointerdown", (event) => (drag = { at: event.clientX, scroll: this.scroll, hasMoved: false }));
    addEventListener("pointerup", (event) => {
      if (drag && !drag.hasMoved && event.target === chart) this.choose(this.barAt(event));
      drag = null;
    }, options);
    chart.addEventListener("pointermove", (event) => {
      if (!drag || !event.buttons) return this.hover(event);
      drag.hasMoved ||= Math.abs(event.clientX - drag.at) > 3;
      this.scroll = drag.scroll - (event.clientX - drag.at);
      tip.hidden = true;
      this.redraw();
    });
    chart.addEventListener("pointerleave", () => {
      [this.hovered, tip.hidden] = [-1, true];
      this.redraw();
    });
    chart.addEventListener("wheel", (event) => {
      const by = Math.abs(event.deltaX) > Math.abs(event.deltaY) || event.shiftKey ? event.deltaX || event.deltaY : 0;
      if (by === 0 && !event.ctrlKey) return;
      event.preventDefault();
      if (event.ctrlKey) return this.zoomBy(Math.exp(-event.deltaY / 300), event.offsetX);
      this.scroll += by;
      this.redraw();
    }, { passive: false });
    /** @param {PointerEvent} event */
    const goTo = (event) => {
      if (!event.buttons) return;
      this.scroll = (event.offsetX / overview.clientWidth) * this.data.width * this.zoom - this.room / 2;
      this.redraw();
    };
    overview.addEventListener("pointerdown", goTo);
    overview.addEventListener("pointermove", goTo);
    addEventListener("resize", () => this.resize(), options);
    addEventListener("scroll", () => this.redraw(), options);
  }

  /** A history that was shown whole stays so, as long as its text remains legible. */
  resize() {
    const wasWhole = this.zoom <= this.zoomMin();
    if (this.width === this.chart.clientWidth) return this.redraw();
    this.width = this.chart.clientWidth;
    if (wasWhole) this.zoom = Math.max(Math.min(1, this.zoom), this.zoomMin());
    if (this.chosen >= 0) this.centre(this.chosen);
    this.redraw();
  }

  /** The bar under the pointer, or -1. @param {PointerEvent} event */
  barAt(event) {
    const rectangle = this.chart.getBoundingClientRect();
    const x = event.clientX - rectangle.left;
    const lane = this.lanes[Math.floor((event.clientY - rectangle.top + this.down - this.head) / this.laneHeight)];
    if (x < this.names || !lane) return -1;
    const [position, slack] = [(x - this.names + this.scroll) / this.zoom, 2 / this.zoom];
    const bar = lane[this.firstVisible(lane, position - slack)];
    return bar !== undefined && this.data.from[bar] <= position + slack ? bar : -1;
  }

  /** @param {PointerEvent} event */
  hover(event) {
    const { tip } = this;
    const bar = this.barAt(event);
    if (bar !== this.hovered) this.redraw();
    [this.hovered, tip.hidden] = [bar, bar < 0];
    if (bar < 0) return;
    tip.textContent = this.sentence(bar);
    tip.style.left = `${clamp(event.offsetX + 14, 4, Math.max(4, this.width - tip.offsetWidth - 8))}px`;
    const below = this.top(bar) + this.laneHeight;
    tip.style.top = `${below + tip.offsetHeight < this.height ? below : Math.max(2, this.top(bar) - tip.offsetHeight)}px`;
  }

  redraw() {
    if (this.isScheduled) return;
    this.isScheduled = true;
    requestAnimationFrame(() => this.draw());
  }

  draw() {
    this.isScheduled = false;
    if (this.lifetime.signal.aborted) return;
    const { data, colours, head, laneHeight } = this;
    this.width = this.chart.clientWidth;
    this.zoom = clamp(this.zoom, this.zoomMin(), ZOOM_MAX);
    this.scroll = clamp(this.scroll, 0, Math.max(0, data.width * this.zoom - this.room));
    const tall = Math.min(this.height, Math.max(innerHeight, head + laneHeight));
    this.down = Math.floor(clamp(-this.view.getBoundingClientRect().top, 0, this.height - tall));
    this.chart.style.top = `${this.down}px`;
    const pen = sized(this.chart, tall);
    const [left, right] = [this.scroll / this.zoom, (this.scroll + this.room) / this.zoom];
    pen.font = FONT;
    box(pen, colours.paper, 0, 0, this.width, tall);
    this.drawBands(pen, left, right, tall);
    pen.save();
    pen.translate(0, -this.down);
    const first = Math.max(0, Math.floor((this.down - head) / laneHeight));
    const rows = this.lanes.slice(first, Math.ceil((this.down + tall - head) / laneHeight)).map((lane) =>
      lane.slice(this.firstVisible(lane, left), bisect(lane.length, (index) => data.from[lane[index]] <= right)));
    rows.forEach((_, row) => box(pen, colours.line, this.names, head + (first + row + 0.5) * laneHeight, this.width, 1));
    // Bars cover the line of the order, and names cover both.
    const shown = rows.flatMap((row) => this.distinct(row));
    this.drawOrder(pen, shown);
    for (const bar of shown) this.drawBar(pen, bar);
    box(pen, colours.paper, 0, this.down, this.names - 4, tall);
    pen.fillStyle = colours.quiet;
    rows.forEach((bars, row) => {
      const name = (this.isNarrow ? "" : "process ") + (bars.length > 0 ? data.client[bars[0]] : data.lanes[first + row]);
      pen.fillText(cut(name, this.names - 20), 12, head + (first + row + 0.5) * laneHeight + 4);
    });
    pen.restore();
    if (this.down > 0) {
      box(pen, colours.paper, 0, 0, this.width, head - 6);
      this.drawBands(pen, left, right, head - 6);
    }
    this.drawRuler(pen, left, right);
    this.drawOverview(left, right);
    const visible = rows.reduce((sum, row) => sum + row.length, 0);
    Object.assign(this.state, { ready: "yes", count: this.count, visible, chosen: this.chosen, zoom: this.zoom.toFixed(4) });
  }

  /**
   * One bar stands for all that end in the same pixel, unless they matter.
   * @param {number[]} bars
   */
  distinct(bars) {
    let painted = -1;
    return bars.filter((bar) => {
      const end = Math.floor(this.x(this.data.to[bar]));
      if (end <= painted && !this.problems.has(bar) && !this.core.has(bar) && bar !== this.chosen) return false;
      painted = end;
      return true;
    });
  }

  /** @param {Pen} pen @param {number} bar */
  drawBar(pen, bar) {
    const { data, colours } = this;
    const top = this.top(bar) + (this.laneHeight - BAR) / 2;
    const from = this.x(data.from[bar]);
    const wide = Math.max(this.x(data.to[bar]) - from, 1.5);
    const [kind, isProblem, isCore] = [data.kind[bar], this.problems.has(bar), this.core.has(bar)];
    const edge = colours[isProblem ? "problem-edge" : isCore ? "core-edge" : `${KINDS[kind]}-edge`];
    if (wide < 4) return box(pen, edge, from, top, wide, BAR);
    const isOpen = KINDS[kind] === "open" && !isProblem;
    pen.fillStyle = isProblem ? edge : colours[isCore ? "problem" : KINDS[kind]];
    pen.beginPath();
    if (isOpen) {
      const fade = pen.createLinearGradient(from, 0, from + wide, 0);
      fade.addColorStop(0.6, pen.fillStyle);
      fade.addColorStop(1, colours.paper);
      pen.fillStyle = fade;
      for (const [x, y] of [[wide, 0], [0, 0], [0, BAR - 1], [wide, BAR - 1]]) pen.lineTo(from + x + 0.5, top + y + 0.5);
    } else {
      pen.roundRect(from + 0.5, top + 0.5, wide - 1, BAR - 1, 4);
    }
    pen.fill();
    stroke(pen, edge, isCore ? 2 : 1, DASHES[kind]);
    if (data.point[bar] >= 0) {
      // The mark crosses only the edges, so that the text stays free.
      for (const y of [top - 4, top + BAR - 4]) box(pen, colours.point, this.x(data.point[bar]) - 1, y, 2, 8);
    }
    const begin = Math.max(from, this.names) + 6;
    pen.fillStyle = isProblem ? colours.paper : colours.ink;
    pen.fillText(cut(data.label[bar], from + wide - begin - 4), begin, top + 16);
    if (bar === this.chosen || bar === this.hovered) {
      pen.beginPath();
      pen.roundRect(from - 3, top - 3, wide + 6, BAR + 6, 7);
      stroke(pen, bar === this.chosen ? colours.focus : colours.edge, 2, []);
    }
  }

  /** @param {Pen} pen @param {number} left @param {number} right @param {number} tall */
  drawBands(pen, left, right, tall) {
    const { bandFrom, bandTo, bandWhat } = this.data;
    const bands = [...bandFrom.keys()].filter((band) => bandTo[band] >= left && bandFrom[band] <= right);
    for (const band of bands) {
      const from = Math.max(this.names, this.x(bandFrom[band]));
      const wide = Math.max(2, this.x(bandTo[band]) - from);
      box(pen, this.colours.band, from, 0, wide, tall);
      pen.fillStyle = this.colours["band-text"];
      pen.fillText(cut(bandWhat[band], wide - 8), from + 6, 15);
    }
  }

  /** @param {Pen} pen @param {number} left @param {number} right */
  drawRuler(pen, left, right) {
    const { from, invoked } = this.data;
    /** @param {number} position */
    const firstFrom = (position) => bisect(this.count, (bar) => from[bar] < position);
    if (!(invoked[0] >= 0)) return;
    for (let bar = firstFrom(left); bar < this.count && from[bar] <= right; bar = firstFrom(from[bar] + 110 / this.zoom)) {
      box(pen, this.colours.quiet, this.x(from[bar]), 23, 1, 14);
      pen.fillText(time(invoked[bar]), this.x(from[bar]) + 5, 33);
    }
  }

  /**
   * Joins the points at which the operations on one key take effect.
   * @param {Pen} pen @param {number[]} shown
   */
  drawOrder(pen, shown) {
    const { part, place } = this;
    const wanted = part[this.chosen] >= 0 ? part[this.chosen] : this.data.orders.length === 1 ? 0 : -1;
    if (wanted < 0 || this.zoom < 0.25) return;
    pen.beginPath();
    let before = -2;
    for (const bar of shown.filter((bar) => part[bar] === wanted).sort((one, other) => place[one] - place[other])) {
      pen[place[bar] === before + 1 ? "lineTo" : "moveTo"](this.x(this.data.point[bar]), this.top(bar) + this.laneHeight / 2);
      before = place[bar];
    }
    stroke(pen, this.colours.point, 1, [2, 3]);
  }

  /**
   * Shows how busy each moment is, the problems, and the part that the chart shows.
   * @param {number} left @param {number} right
   */
  drawOverview(left, right) {
    const { data, colours } = this;
    this.overview.hidden = this.zoomMin() >= 1;
    if (this.overview.hidden) return;
    const pen = sized(this.overview, OVERVIEW);
    const wide = this.overview.clientWidth;
    const scale = wide / data.width;
    if (this.crowd.length !== wide) {
      this.crowd = new Float32Array(wide);
      for (let bar = 0; bar < this.count; bar++) {
        const last = Math.min(wide - 1, data.to[bar] * scale);
        for (let column = Math.floor(data.from[bar] * scale); column <= last; column++) this.crowd[column]++;
      }
    }
    const most = this.crowd.reduce((most, value) => Math.max(most, value), 1);
    pen.clearRect(0, 0, wide, OVERVIEW);
    data.bandFrom.forEach((from, band) => box(pen, colours["band-text"], from * scale, 0, Math.max(1, (data.bandTo[band] - from) * scale), 3));
    this.crowd.forEach((value, column) => box(pen, colours.edge, column, OVERVIEW, 1, (-value / most) * (OVERVIEW - 10)));
    for (const bar of data.problems) box(pen, colours["problem-edge"], data.to[bar] * scale - 2, 0, 4, OVERVIEW);
    pen.beginPath();
    pen.roundRect(left * scale + 1, 1, Math.max(6, (right - left) * scale - 2), OVERVIEW - 2, 5);
    stroke(pen, colours.focus, 2, []);
  }
}

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag @param {Record<string, string>} attributes @param {...(Node | string)} children
 */
function element(tag, attributes, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

/**
 * @param {string} id @param {string} text @param {() => void} action
 * @param {Record<string, string>} [attributes]
 */
function button(id, text, action, attributes) {
  const made = element("button", { id, type: "button", class: "button", ...attributes }, text);
  made.addEventListener("click", action);
  return made;
}

/**
 * The pen of a canvas that has this height, in CSS pixels.
 * @param {HTMLCanvasElement} canvas @param {number} height
 */
function sized(canvas, height) {
  canvas.style.height = `${height}px`;
  const [wide, tall] = [canvas.clientWidth, height].map((length) => Math.round(length * devicePixelRatio));
  if (canvas.width !== wide || canvas.height !== tall) [canvas.width, canvas.height] = [wide, tall];
  const pen = /** @type {Pen} */ (canvas.getContext("2d"));
  pen.setTransform(devicePixelRatio, 0, 0, devicePixelRatio, 0, 0);
  return pen;
}

/**
 * @param {Pen} pen @param {string} colour @param {number} x @param {number} y @param {number} wide
 * @param {number} tall
 */
function box(pen, colour, x, y, wide, tall) {
  pen.fillStyle = colour;
  pen.fillRect(x, y, wide, tall);
}

/** @param {Pen} pen @param {string} colour @param {number} width @param {number[]} dashes */
function stroke(pen, colour, width, dashes) {
  [pen.strokeStyle, pen.lineWidth] = [colour, width];
  pen.setLineDash(dashes);
  pen.stroke();
}

/**
 * The first index below `length` for which `isBefore` is false.
 * @param {number} length @param {(index: number) => boolean} isBefore
 */
function bisect(length, isBefore) {
  let [low, high] = [0, length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** @param {number} value @param {number} least @param {number} most */
function clamp(value, least, most) {
  return Math.min(Math.max(value, least), most);
}

/** As much of a text as fits a width. @param {string} text @param {number} wide */
function cut(text, wide) {
  const most = Math.floor(wide / CHARACTER);
  if (text.length <= most) return text;
  return most < 2 ? "" : `${text.slice(0, most - 1)}…`;
}

/** @param {number} microseconds */
function time(microseconds) {
  if (microseconds < 1000) return `${microseconds.toFixed(0)} µs`;
  if (microseconds < 1e6) return `${(microseconds / 1e3).toFixed(microseconds < 1e4 ? 2 : 1)} ms`;
  return `${(microseconds / 1e6).toFixed(3)} s`;
}
