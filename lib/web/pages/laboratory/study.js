// A measurement beside its published figures, or an exploration. Both run while the page is open.

import { explain, isCancelled, send, stream } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { count, number } from "../lib/words.js";
import { ticksTo } from "../picture/curve.js";
import { HEIGHT, Sheet, WIDTH } from "../picture/sheet.js";
import { mechanismLink } from "./links.js";
import { inline } from "./markdown.js";

/**
 * @typedef {{ name: string, measured: number | null, at_least: number | null, ok: boolean | null,
 *   expected: number | null, tolerance: string | null, source: string | null }} Figure
 * @typedef {{ params: Record<string, string | number | boolean>, figures: Figure[] }} Row
 */
/**
 * @typedef {{ label: string, measured: number | null, expected?: number | null,
 *   ok?: boolean | null }} Point
 */

/** The most points that have room for their labels. */
const LABELS_MAX = 8;

/** @param {number | null | undefined} value */
const shown = (value) => (value === null || value === undefined ? "–"
  : Math.abs(value) >= 1000 ? number(Math.round(value)) : String(Number(value.toPrecision(4))));

/** "messages an entry" follows a number well, but cannot stand alone. @param {string} name */
const headingOf = (name) => name.replace(/^(\w+s) an? (?=\w+($|:))/, "$1 per ").replace(/^[a-z](?=[a-z]+\b)/, (letter) => letter.toUpperCase());

/**
 * Measured values beside the expected ones. They are joined if they form a series.
 * @param {string} title @param {Point[]} points @param {string} axis @param {boolean} isSeries
 */
function chart(title, points, axis, isSeries) {
  const sheet = new Sheet(), [left, right, top, bottom] = [62, WIDTH - 24, 30, HEIGHT - 46];
  const values = points.flatMap(({ measured, expected }) => [measured ?? [], expected ?? []].flat());
  const ticks = ticksTo(Math.max(...values, 0) || 1, 4), [least, most] = [Math.min(0, ...values), Math.max(...ticks)];
  const x = (/** @type {number} */ index) => left + 14 + (points.length > 1 ? index / (points.length - 1) : 0.5) * (right - left - 28);
  const y = (/** @type {number} */ value) => bottom - ((value - least) / (most - least)) * (bottom - top);
  for (const value of ticks) {
    sheet.path(`M${left} ${y(value)}H${right}`, "rule", undefined, 0);
    sheet.text(shown(value), left - 6, y(value), { anchor: "end", tone: "quiet", size: 11, most: left - 6 });
  }
  for (const [field, kind, tone] of /** @type {const} */ ([["expected", "dashed", "quiet"], ["measured", "strong", "focus"]])) {
    const placed = points.flatMap((point, index) => (typeof point[field] === "number" ? [{ point, at: [x(index), y(point[field])] }] : []));
    if (isSeries && placed.length > 1) sheet.path(`M${placed.map(({ at }) => at).join("L")}`, `line ${kind}`, tone);
    for (const { point, at } of points.length > 40 ? [] : placed)
      sheet.dot([at[0], at[1]], field === "expected" ? 7 : 3.5, field === "expected" ? "line" : "solid", point.ok === false ? "violation" : tone);
  }
  const every = Math.ceil(points.length / LABELS_MAX), room = Math.min(140, ((right - left) * every) / points.length);
  points.forEach(({ label }, index) => index % every === 0 && sheet.label(label, [[x(index), bottom + 17]], { tone: "quiet", size: 11, most: room }));
  sheet.text(axis, (left + right) / 2, HEIGHT - 9, { tone: "quiet", size: 11.5, most: right - left });
  sheet.text(headingOf(title), 0, 9, { anchor: "start", bold: true, size: 13 });
  return sheet.finish(`${title}${axis && `, by ${axis}`}: ${points.map(({ label, measured }) => `${label}: ${shown(measured)}`).join("; ")}`);
}

/**
 * The curves within one row: figures whose names differ only in their last number.
 * @param {Row} row
 */
function curvesOf({ figures }) {
  const parts = figures.map((figure) => ({ figure, found: /^(.*?)(\d[\d.]*)(\D*)$/.exec(figure.name) }));
  return [...Map.groupBy(parts.filter(({ found }) => found), ({ found }) => `${found?.[1]}…${found?.[3]}`)]
    .filter(([, group]) => group.length > 2)
    .map(([name, group]) => chart(name, group.map(({ figure, found }) => ({ ...figure, label: found?.[2] ?? "" })), "", true));
}

/**
 * A chart for each figure that has expected values. Rows that differ only in one number form a
 * curve. Without any such rows, a chart shows all of them side by side.
 * @param {Row[]} rows @param {string[]} varied the parameters in which the rows differ
 */
function chartsOf(rows, varied) {
  const labelOf = (/** @type {Row} */ { params }, /** @type {string[]} */ names) => names.map((name) => params[name]).join(", ");
  /** @type {(some: Row[], names: string[], remark: string, isSeries: boolean) => SVGElement[]} */
  const draw = (some, names, remark, isSeries) =>
    [...Map.groupBy(some.flatMap((row) => row.figures.map((figure) => ({ ...figure, label: labelOf(row, names) }))), ({ name }) => name)]
      .filter(([, points]) => points.length > 1 && points.some(({ expected }) => expected !== null))
      .map(([name, points]) => chart(`${name}${remark && `: ${remark}`}`, points, names.join(", "), isSeries));
  const distinct = (/** @type {string} */ name) => new Set(rows.map(({ params }) => params[name])).size;
  const [axis] = varied.filter((name) => rows.every(({ params }) => Number.isFinite(Number(params[name])))).sort((a, b) => distinct(b) - distinct(a));
  const others = varied.filter((name) => name !== axis);
  const curves = [...Map.groupBy(axis ? rows : [], (row) => others.map((name) => (Number.isFinite(Number(row.params[name])) ? `${name} ` : "") + row.params[name]).join(", "))]
    .filter(([, some]) => some.length > 2)
    .flatMap(([remark, some]) => draw(some.toSorted((a, b) => Number(a.params[axis]) - Number(b.params[axis])), [axis], remark, true));
  return curves.length > 0 ? curves : draw(rows, varied, "", false);
}

/** @param {Row[]} rows */
function measurements(rows) {
  const varied = Object.keys(rows[0].params).filter((name) => new Set(rows.map(({ params }) => params[name])).size > 1);
  const labelOf = (/** @type {Row} */ { params }) => varied.map((name) => params[name]).join(", ");
  const line = (/** @type {Row} */ row, /** @type {Figure} */ figure) => h("tr", {},
    varied.length > 0 && h("td", {}, labelOf(row)), h("td", {}, headingOf(figure.name)),
    h("td", { class: "number" }, figure.at_least === null ? shown(figure.measured) : `≥ ${shown(figure.at_least)}`),
    h("td", { class: "number" }, shown(figure.expected)), h("td", {}, figure.tolerance),
    h("td", { class: figure.ok === false ? "violated" : "" },
      figure.expected === null ? "" : figure.ok === null ? "? not judged" : figure.ok ? "✓" : "✕ missed"),
    h("td", {}, figure.source));
  const titles = [varied.length > 0 && varied.join(", "), "figure", "measured", "expected", "tolerance", "agrees", "source"];
  const drawn = rows.length === 1 ? curvesOf(rows[0]) : chartsOf(rows, varied);
  return [
    drawn.length > 0 && h("p", { class: "quiet" }, "A dot is a measured value, and a circle is the published or predicted one."),
    h("div", { class: "charts" }, drawn),
    h("div", { class: "results", tabindex: 0, role: "group", "aria-label": "All figures" }, h("table", {},
      h("tr", {}, titles.map((title) => title && h("th", { scope: "col" }, title))),
      rows.flatMap((row) => row.figures.map((figure) => line(row, figure))))),
  ];
}

/** @param {Map<number, number>} states by depth @param {any} report */
function exploration(states, report) {
  const points = [...states].map(([depth, measured]) => ({ label: String(depth), measured }));
  const size = report && `${count(report.states, "state")}, up to ${count(report.depth, "step")} from the start`;
  const verdict = report && (report.violation ? [h("span", { class: "violated" }, `⚑ ${report.violation.property}`), `: ${report.violation.sentence}`]
    : report.verdict === "holds" ? `Every property holds in all ${size}: ${report.properties.join(", ")}.`
      : `The exploration is no proof: ${report.reason}. It saw ${size}.`);
  const remarks = report ? [...(report.cut > 0 ? [`a bound has cut off the run in ${count(report.cut, "state")}`] : []), ...report.remarks] : [];
  return [
    verdict && h("p", { class: "paragraph" }, verdict),
    remarks.map((remark) => h("p", { class: "quiet" }, inline(`Note: ${remark}.`))),
    h("div", { class: "charts" }, points.length > 1 && chart("States found", points, "steps from the start", true)),
    report?.violation && [h("h2", {}, "A shortest way there"),
      h("pre", { class: "script code", tabindex: 0, role: "group", "aria-label": "The steps" }, report.violation.steps.join("\n"))],
  ].flat();
}

/**
 * @param {import("./types.js").Mechanism} mechanism @param {URLSearchParams} keys
 * @param {AbortSignal} signal
 */
export function studyView(mechanism, keys, signal) {
  const [experiment, world] = [keys.get("experiment"), keys.get("world")];
  const study = (experiment ? mechanism.experiments : mechanism.explorations).find(({ name }) => name === (experiment ?? world));
  if (!study) throw new Error(`${mechanism.title} has no such experiment or small world`);
  const [results, status] = [h("div"), h("p", { class: "quiet", role: "status" })];
  const button = h("button", { class: "button primary", onclick: run }, experiment ? "Measure" : "Explore");
  const command = experiment ? `synod lab measure ${experiment}` : `synod lab explore ${mechanism.name} ${world}`;
  const root = h("div", { class: "study", "data-study": "idle" },
    h("nav", { class: "crumbs", "aria-label": "Breadcrumb" }, h("a", { href: pageLink("lab") }, "Laboratory"),
      h("a", { href: mechanismLink(mechanism.name) }, mechanism.title)),
    h("h1", {}, study.name), h("p", { class: "lead" }, inline(study.sentence)),
    h("div", { class: "controls" }, button, h("code", {}, command), status), results);
  async function run() {
    /** @type {[Row[], Map<number, number>]} */
    const [rows, states] = [[], new Map()];
    [button.disabled, root.dataset.study] = [true, "running"];
    try {
      const started = await send("POST", "studies", { experiment, mechanism: mechanism.name, world }, {}, signal);
      await stream(`studies/${started.study}`, (news) => {
        if (news.error) throw new Error(news.error);
        if (news.of) fill(status, `Measuring row ${news.done + 1} of ${news.of}…`);
        if (news.row) fill(results, ...measurements((rows.push(news.row), rows)));
        if (news.states) (states.set(news.depth, news.states), fill(status, `${count(news.states, "state")} so far…`));
        if (news.states || news.report) fill(results, ...exploration(states, news.report));
        if (news.end) (fill(status), (root.dataset.study = "done"));
      }, signal);
      if (root.dataset.study === "running") throw new Error("the study ended without a result");
    } catch (error) {
      if (!isCancelled(error)) fill(status, explain(error));
      root.dataset.study = "failed";
    }
    button.disabled = false;
  }
  return root;
}
