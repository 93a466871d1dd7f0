// Fetches the steps around an event, and finds the state of a run at that event. The steps come in
// fixed blocks, so a picture depends only on the trace and the cursor.

import { get } from "../lib/api.js";
import { shortened } from "../lib/words.js";
import { isClient } from "../run/phrases.js";

/** @import {Head, Stretch} from "../run/types.js" */
/** @import {Film, Member, Step} from "./types.js" */

/** The film of a picture has the block of its event, and one on each side. */
export const BLOCK = 400;
/** The most steps of a chain of causes. */
const CHAIN_MAX = 40;

/** @param {Head} head @param {number} from @param {number} to @returns {Promise<Film>} */
export async function fetchFilm(head, from, to) {
  /** @type {Stretch} */
  const { before, events, messages, world } = await get(`runs/${head.run}/events`, { from, to, routine: "yes" });
  // Clients have no state to show, but they send messages.
  const hasOnlyMarks = head.pictures.length > 0 && head.pictures.every(({ kind }) => kind === "marks");
  const nodes = head.nodes.filter(({ id }) => hasOnlyMarks || !isClient(head, id));
  const names = shortened(nodes.map(({ name }) => name));
  const roleOf = (/** @type {string|null|undefined} */ letter) => head.roles[letter ?? ""] ?? "";
  const start = nodes.map(({ id }, index) => {
    const { role, down = false, state = {} } = before[id] ?? {};
    return { id, name: names[index], roleName: Object.keys(state).length > 0 ? roleOf(role) : "", down, state };
  });
  const byId = new Map(messages.map((message) => [message.m, message]));
  /** @type {Map<number, {state: Record<string, string>, roleName: string}>} */
  const latest = new Map(start.map((member) => [member.id, member]));
  const steps = events.map((event) => {
    const last = latest.get(event.n);
    const entries = Object.entries({ ...last?.state, ...event.set }).filter(([, value]) => value !== null);
    const step = {
      ...event,
      state: /** @type {Record<string, string>} */ (Object.fromEntries(entries)),
      before: last?.state ?? {},
      roleName: roleOf(event.role),
      roleBefore: event.in === "start" ? null : (last?.roleName ?? null),
      cause: byId.get(event.m ?? -1),
    };
    latest.set(event.n, step);
    return step;
  });
  return { head, start, steps, messages, world };
}

/**
 * The nodes after a step. After the last step of a run, that includes the crashes which follow.
 * @param {Film} film @param {Step} step @returns {Member[]}
 */
export function membersAt({ head, start, steps, world }, step) {
  const members = new Map(start.map((member) => [member.id, { ...member, last: -1 }]));
  for (const { e, n, state, roleName } of steps.filter(({ e }) => e <= step.e))
    Object.assign(members.get(n) ?? {}, { state, roleName, down: false, last: e });
  for (const { w, n, e } of world) {
    const member = members.get(n ?? -1);
    const hasHappened = e <= step.e || step.e === head.events - 1;
    if (member && (w === "crash" || w === "lost") && hasHappened && e > member.last) member.down = true;
  }
  return [...members.values()];
}

/**
 * The step that caused another: by a message, or by a timer after which a request is answered.
 * @param {Film} film @param {Step} step @returns {Step|undefined}
 */
export function causeOf({ steps }, step) {
  const at = (/** @type {number} */ e) => steps[e - steps[0].e];
  if (step.cause) return at(step.cause.e);
  if (step.in !== "fire") return undefined;
  // The trace of a worked example does not say which step has armed a timer.
  const own = steps.filter(({ e, n }) => e < step.e && n === step.n);
  const armed = own.findLast(({ out }) => out.some(({ k, b }) => k === "arm" && b === step.b)) ?? own.at(-1);
  const request = armed?.cause;
  const isAnswer = request && step.out.some(({ k, to }) => k === "send" && to === request.from);
  return isAnswer && at(request.e)?.cause?.from !== step.n ? armed : undefined;
}

/** The steps that led to one, the earliest first. @param {Film} film @param {Step} step */
export function chainOf(film, step) {
  const chain = [step];
  for (let cause; chain.length < CHAIN_MAX && (cause = causeOf(film, chain[0])); ) chain.unshift(cause);
  return chain;
}

/** The name of a node in a picture. @param {Film} film @param {number} n */
export const nameIn = ({ start, head }, n) =>
  (start.find(({ id }) => id === n) ?? head.nodes.find(({ id }) => id === n))?.name ?? `n${n}`;
