// Fetches the parts of a run that the page needs. It holds one stretch at a time, so its memory
// does not grow with the run.

import { get } from "../lib/api.js";
import { quoted } from "../lib/words.js";
import { firstIndex } from "./layout.js";
import { LASTING, TOLD_BY_EFFECT } from "./scene.js";
import { state, update } from "./state.js";

/**
 * @import {Causality, Fault, Head, Moment, NodeStates, Overview, Stretch,
 *   WorldEvent} from "./types.js"
 */

/** The number of events in a stretch: several screens on each side of the one in view. */
const STRETCH = 800;
const BUCKETS = 600;

/**
 * A fault of a trace that has only its line, with the data that the line gives.
 * @param {Fault} fault
 * @returns {Fault}
 */
function completed(fault) {
  if (fault.line.startsWith("at ")) return fault;
  const nodesIn = (/** @type {string} */ text) => [...text.matchAll(/\bn(\d+)/g)].map((found) => Number(found[1]));
  const seconds = / for ([\d.]+)s$/.exec(fault.line)?.[1];
  return {
    ...fault,
    nodes: nodesIn(fault.line),
    groups: fault.line.includes("|") ? fault.line.split("|").map(nodesIn) : [],
    to: seconds ? fault.from + Math.round(Number(seconds) * 1e9) : fault.to,
  };
}

/** @param {string} run @returns {Promise<[Head, Overview]>} */
export async function fetchSummary(run) {
  const [head, overview] = await Promise.all([get(`runs/${run}`), get(`runs/${run}/overview`, { buckets: BUCKETS })]);
  const violations = head.story.filter((/** @type {{kind: string}} */ { kind }) => kind === "violation");
  for (const violation of [...violations, ...(head.verdict?.violated ?? [])]) violation.text = quoted(violation.text);
  return [{ ...head, faults: head.faults.map(completed) }, overview];
}

/**
 * @param {string} run
 * @param {number} around
 * @param {boolean} routine
 * @returns {Promise<Stretch>}
 */
export const fetchStretch = (run, around, routine) =>
  get(`runs/${run}/events`, { around, limit: STRETCH, routine: routine ? "yes" : "no" });

/**
 * @param {string} run
 * @param {number} at
 * @param {{other: number|null, causality: boolean}} wanted
 * @returns {Promise<Moment|null>} null if the run has no such event
 */
export async function fetchMoment(run, at, { other, causality }) {
  /** @type {[Stretch, {nodes: NodeStates}, Causality|null]} */
  const [one, { nodes }, order] = await Promise.all([
    get(`runs/${run}/events`, { from: at, to: at + 1, routine: "yes" }),
    get(`runs/${run}/state`, { at }),
    causality ? get(`runs/${run}/causality`, other === null ? { at } : { at, other }) : null,
  ]);
  return one.events[0] ? { step: one.events[0], messages: one.messages, nodes, causality: order } : null;
}

/**
 * The moment as far as the stretch tells it, for use while the server does not answer.
 * @param {Stretch} stretch
 * @param {number} at
 * @returns {Moment|null}
 */
export function momentIn({ before, events, messages, world }, at) {
  const step = events.find(({ e }) => e === at);
  if (!step) return null;
  const nodes = structuredClone(before);
  for (const { e, n, role, set } of events.filter(({ e }) => e <= at)) {
    const entries = Object.entries({ ...nodes[n]?.state, ...set }).filter(([, value]) => value !== null);
    const down = world.some((event) => event.w === "crash" && event.n === n && event.e > e && event.e <= at);
    nodes[n] = { role, down, state: /** @type {Record<string, string>} */ (Object.fromEntries(entries)) };
  }
  return { step, nodes, messages: messages.filter((m) => m.e === at || m.received.includes(at)), causality: null };
}

/** Whether the stretch reaches well beyond an event on both sides. @param {number} e */
export function surrounds(e) {
  const { from, next, events } = state.stretch,
    margin = STRETCH / 8;
  const index = firstIndex(events, (step) => step.e >= e);
  return (from === 0 || index >= margin) && (next === null || events.length - index >= margin);
}

let latest = 0;

/**
 * Replaces the stretch. Of several requests, the last one counts.
 * @param {number} around
 * @param {boolean} routine
 */
export async function moveStretch(around, routine = state.routine) {
  const request = ++latest,
    { head, way } = state;
  const stretch = await (way === null ? fetchStretch(head.run, around, routine) : get(`runs/${head.run}/events`, { way }));
  if (request === latest && head === state.head) update({ stretch, routine });
}

/**
 * Whether a line about the world says more than the steps and the other lines do.
 * @param {WorldEvent} event
 */
function isNews({ w, fault }) {
  const kind = state.head.faults.find(({ id }) => id === fault)?.kind ?? "";
  if (w === "fault") return !TOLD_BY_EFFECT.includes(kind);
  return w === "fault end" ? LASTING.includes(kind) && kind !== "pause" : w !== "start";
}

/** The stretch as it is shown, with the chosen event even if it is routine. @returns {Stretch} */
export function shownStretch() {
  const { moment } = state,
    stretch = { ...state.stretch, world: state.stretch.world.filter(isNews) };
  if (!moment) return stretch;
  const { e } = moment.step,
    index = firstIndex(stretch.events, (step) => step.e >= e);
  if (stretch.events[index]?.e === e || e < stretch.from || e >= (stretch.next ?? Infinity)) return stretch;
  const known = new Set(stretch.messages.map(({ m }) => m));
  return {
    ...stretch,
    guest: e,
    events: [...stretch.events.slice(0, index), moment.step, ...stretch.events.slice(index)],
    messages: [...stretch.messages, ...moment.messages.filter(({ m }) => !known.has(m))],
  };
}

/** The shown event that is nearest to a time. @param {Stretch} stretch @param {number} t */
export function nearestTo({ events }, t) {
  const index = firstIndex(events, (step) => step.t >= t),
    [a, b] = [events[index - 1], events[index]];
  return (a && (!b || t - a.t < b.t - t) ? a : b)?.e;
}

/** An event close to a time, by the overview. @param {Overview} overview @param {number} t */
export function eventNear({ start, end, first, events }, t) {
  const bucket = Math.floor(((t - start) / Math.max(1, end - start)) * first.length);
  for (let i = Math.min(bucket, first.length - 1); i >= 0; i--) if (events[i] > 0) return first[i] ?? 0;
  return 0;
}
