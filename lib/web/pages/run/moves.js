// Moves the cursor through a run, and keeps the stretch and the moment in step with it.

import { explain, get } from "../lib/api.js";
import { toast } from "../lib/shell.js";
import { eventNear, fetchMoment, momentIn, moveStretch, nearestTo, surrounds } from "./events.js";
import { firstIndex, isLost } from "./layout.js";
import { nameOf } from "./phrases.js";
import { state, update } from "./state.js";

/** @import {Message, Step} from "./types.js" */

let stale = false;
/** @type {Promise<void>|null} */
let settling = null;

async function catchUp() {
  while (stale) {
    stale = false;
    const { head, cursor, other, playing } = state;
    try {
      if (!surrounds(cursor)) await moveStretch(cursor);
      const moment = await fetchMoment(head.run, cursor, { other, causality: !playing });
      if (head === state.head) update({ moment });
      else stale = true;
    } catch (error) {
      update({ moment: momentIn(state.stretch, cursor) ?? state.moment });
      toast(explain(error));
    }
  }
  settling = null;
}

/** Fetches the facts about the cursor. Moves that come meanwhile are answered together. */
export function settle() {
  stale = true;
  return (settling ??= catchUp());
}

/**
 * Chooses an event.
 * @param {number} e
 * @param {{cones?: boolean, picked?: number|null, reveal?: boolean}} options
 */
export function goTo(e, { cones = true, picked = null, reveal = true } = {}) {
  if (state.head.events === 0) return Promise.resolve();
  const cursor = Math.max(0, Math.min(state.head.events - 1, e));
  update({ cursor, cones, picked, other: null, following: false, reveal: state.reveal + Number(reveal) });
  return settle();
}

/**
 * Chooses a message, and the step that sent it.
 * @param {Message} message
 * @param {boolean} reveal
 */
export const pick = (message, reveal = false) => goTo(message.e, { picked: message.m, cones: false, reveal });

/** Compares the chosen event with another. @param {number|null} other */
export function compareWith(other) {
  update({ other, picked: null });
  return settle();
}

/**
 * Goes to the first shown event from one on, or to the one nearest to a time.
 * @param {number} from
 * @param {number} [t]
 */
export async function goToShown(from, t) {
  if (!surrounds(from)) await moveStretch(from);
  const { events } = state.stretch;
  const next = (events.find(({ e }) => e >= from) ?? events.at(-1))?.e;
  await goTo((t === undefined ? next : nearestTo(state.stretch, t)) ?? from, { cones: false });
}

/** Goes to the shown event that is nearest to a time. @param {number} t */
export async function goToTime(t) {
  const near = eventNear(state.overview, t);
  if (!surrounds(near)) await moveStretch(near);
  await goTo(nearestTo(state.stretch, t) ?? near, { cones: false });
}

/**
 * Goes to the next or the previous shown event that passes a test. Returns whether there was one.
 * @param {1|-1} way
 * @param {(step: Step) => boolean} fits
 */
export async function step(way, fits = () => true) {
  if (!surrounds(state.cursor)) await settle();
  const { events } = state.stretch,
    { cursor, cones } = state;
  let index = way > 0 ? firstIndex(events, ({ e }) => e > cursor) : firstIndex(events, ({ e }) => e >= cursor) - 1;
  while (events[index] && !fits(events[index])) index += way;
  if (events[index]) await goTo(events[index].e, { cones });
  return Boolean(events[index]);
}

/** Goes to the next or the previous event of the same node. @param {1|-1} way */
export async function stepOnNode(way) {
  await settling;
  const n = state.moment?.step.n;
  await step(way, (each) => each.n === n);
}

/** Goes to the latest shown event of a node, or else to its next one. @param {number} n */
export async function goToNode(n) {
  const onNode = (/** @type {Step} */ each) => each.n === n;
  if (state.moment?.step.n === n || (await step(-1, onNode)) || (await step(1, onNode))) return;
  toast(`${nameOf(state.head, n)} takes only routine steps here.`);
}

/** Follows a message back to its sender, or on to its receiver. @param {1|-1} way */
export async function followMessage(way) {
  await settling;
  const { moment, cursor, picked } = state,
    messages = moment?.messages ?? [];
  const arrived = messages.filter((message) => message.e === cursor && message.received.length > 0);
  const onward = arrived.find(({ m }) => m === picked) ?? arrived.find(({ routine }) => !routine) ?? arrived[0];
  const target = way > 0 ? onward?.received[0] : messages.find(({ received }) => received.includes(cursor))?.e;
  if (target !== undefined) await goTo(target);
  else toast(way > 0 ? "No message of this step arrives." : "This step receives no message.");
}

/** Goes to the next or the previous step that sends a message which is lost. @param {1|-1} way */
export async function goToLoss(way) {
  const { head, cursor } = state;
  const range = way > 0 ? { from: cursor + 1 } : { from: cursor, back: "yes" };
  /** @type {{events: number[]}} */
  const { events } = await get(`runs/${head.run}/search`, { q: "fate:lost", ...range });
  const beyond = events.filter((e) => (e - cursor) * way > 0).sort((a, b) => (a - b) * way);
  const shown = new Set(state.stretch.events.map(({ e }) => e));
  const target = beyond.find((e) => shown.has(e)) ?? beyond[0];
  if (target === undefined) return toast(`No message is lost ${way > 0 ? "after" : "before"} this event.`);
  await goTo(target, { cones: false });
  update({
    picked: state.moment?.messages.find((message) => message.e === state.cursor && isLost(message))?.m ?? null,
  });
}

/** @param {boolean} routine */
export async function showRoutine(routine) {
  await moveStretch(state.cursor, routine);
  update({ routineChoice: routine, reveal: state.reveal + 1 });
}

/** Lets go of the chosen message and the second event, and shows everything in full ink. */
export function clearChoice() {
  update({ picked: null, other: null, cones: false });
}

/** Shows only the way of the request of an event, or all events again. @param {number|null} way */
export async function followRequest(way) {
  const before = state.way;
  update({ way, following: false });
  await moveStretch(state.cursor).catch((error) => Promise.reject((update({ way: before }), error)));
  update({ cones: false, reveal: state.reveal + 1 });
}
