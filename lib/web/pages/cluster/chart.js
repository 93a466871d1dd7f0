// The chart of the last minutes: answered requests per second, with the events behind them.

import { fill, svg } from "../lib/dom.js";
import { number } from "../lib/words.js";

/** @typedef {import("./parts.js").Sample} Sample */

const SPAN_MS = 60_000;
const [LEFT, TOP, BOTTOM] = [44, 26, 22];
/** The estimated width of a letter in a label. */
const LETTER = 7;

/** @param {Sample} sample */
export function rateOf({ from_ms, to_ms, requests }) {
  return (requests * 1000) / Math.max(1, from_ms - to_ms);
}

/**
 * @param {Element} chart @param {Sample[]} all @param {import("./parts.js").Happening[]} events
 * @param {number} minutes
 */
export function drawChart(chart, all, events, minutes) {
  const span = minutes * SPAN_MS;
  const samples = all.filter(({ to_ms }) => to_ms < span);
  const { width, height } = chart.getBoundingClientRect();
  const peak = Math.max(0, ...samples.map(rateOf));
  const step = roundStep(Math.max(1, peak / 2));
  const x = (/** @type {number} */ ago) => width - ((width - LEFT) * Math.min(ago, span)) / span;
  const y = (/** @type {number} */ rate) => height - BOTTOM - ((height - BOTTOM - TOP) * rate) / (2 * step);
  const ticks = width < 600 ? [60, 30, 0] : minutes > 1 ? [60, 48, 36, 24, 12, 0] : [60, 45, 30, 15, 0];
  chart.setAttribute("aria-label", `In the last ${minutes > 1 ? `${minutes} minutes` : "minute"}, at most ${number(Math.round(peak))} requests were answered in a second.`);
  fill(chart,
    [0, step, 2 * step].map((rate) => [
      svg("path", { class: "rule", d: `M${LEFT} ${y(rate)}H${width}` }),
      svg("text", { x: LEFT - 8, y: y(rate) + 4, "text-anchor": "end" }, rate >= 10_000 ? `${rate / 1000}k` : number(rate))]),
    ticks.map((seconds) => svg("text", {
      x: x(seconds * minutes * 1000), y: height - 3, "text-anchor": seconds === 60 ? "start" : seconds ? "middle" : "end",
    }, !seconds ? "now" : minutes > 1 ? `${(seconds * minutes) / 60} min ago` : `${seconds} s ago`)),
    stretches(samples).map((stretch) => {
      const points = stretch.map((sample) => `${x((sample.from_ms + sample.to_ms) / 2)} ${y(rateOf(sample))}`);
      const [first, last] = [stretch[0], stretch[stretch.length - 1]];
      const line = `M${x(first.from_ms)} ${y(rateOf(first))}L${points.join("L")}H${x(last.to_ms)}`;
      return [svg("path", { class: "area", d: `${line}V${y(0)}H${x(first.from_ms)}Z` }), svg("path", { class: "line", d: line })];
    }),
    marks(events.filter(({ ago_ms }) => ago_ms < span), x, width, y(0)));
}

/** Splits the samples where nothing was measured. @param {Sample[]} samples */
function stretches(samples) {
  /** @type {Sample[][]} */
  const found = [];
  samples.forEach((sample, index) => {
    if (samples[index - 1]?.to_ms !== sample.from_ms) found.push([]);
    // A long interval is drawn level, with a point at each of its ends.
    const ends = [{ ...sample, to_ms: sample.from_ms }, { ...sample, from_ms: sample.to_ms }];
    found[found.length - 1].push(...(sample.requests ? [sample] : ends));
  });
  return found;
}

/**
 * A line for each event, newest first. A label goes to the side that has room, or is left out.
 * @param {import("./parts.js").Happening[]} events @param {(ago: number) => number} x
 * @param {number} width @param {number} base
 */
function marks(events, x, width, base) {
  /** @type {[number, number][]} */
  const taken = [];
  const isFree = (/** @type {number} */ from, /** @type {number} */ to) =>
    from >= LEFT && to <= width && taken.every(([start, end]) => to < start || from > end);
  const shown = events.filter(({ exact, kind }) => exact && kind !== "starts");
  // A crash and its election are labelled before the less important events.
  const rank = (/** @type {string} */ kind) => Number(kind !== "silent" && kind !== "leader");
  const ranked = shown.toSorted((one, other) => rank(one.kind) - rank(other.kind));
  return ranked.map(({ ago_ms, kind, label }) => {
    const [at, length] = [x(ago_ms), label.length * LETTER + 8];
    const starts = kind === "silent" ? [at - length, at + 1] : kind === "leader" ? [at + 1] : [at + 1, at - length];
    const start = starts.find((from) => isFree(from, from + length - 2));
    if (start !== undefined) taken.push([start, start + length - 2]);
    const isLeft = start !== undefined && start < at;
    return svg("g", { class: `mark ${kind}` }, svg("path", { d: `M${at} ${TOP - 20}V${base}` }),
      start !== undefined && svg("text", { x: at + (isLeft ? -7 : 7), y: TOP - 9, "text-anchor": isLeft ? "end" : "start" },
        label));
  });
}

/** The next number of the series 1, 2, 5, 10, 20 and so on. @param {number} least */
function roundStep(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 5].find((factor) => power * factor >= least) ?? 10);
}
