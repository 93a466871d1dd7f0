// Finds out whether a run shows what a text says about it. A claim is a list of lines:
//
//   n2: CONDITION         a step of n2, later than those of the lines above, meets the condition
//   never n2: CONDITION   no such later step does
//   n2: crashes           n2 goes down
//   n2: loses PATTERN     n2 sends such a message, and it is lost
//   holds PROPERTY, violates PROPERTY, blocked PATTERN   the verdict on the whole run
//
// The node is a pattern too, and a name such as {call} keeps its text in all lines.

import { fetchFilm } from "./film.js";
import { holds, match } from "./pattern.js";

/** @import {Head} from "../run/types.js" */
/** @import {Names} from "./pattern.js" */
/** @import {Step} from "./types.js" */

/** A crash has no step. @typedef {{e: number, n: number, step?: Step, lost: string[]}} Fact */

/** The most steps that the server sends at once. */
const FILM_STEPS = 5000;
/** A claim sees no later steps. */
const STEPS_MAX = 4 * FILM_STEPS;

/** The steps and crashes of a run, in their order. @param {Head} head */
async function factsOf(head) {
  /** @type {Fact[]} */
  const facts = [];
  for (let from = 0; from < Math.min(head.events, STEPS_MAX); from += FILM_STEPS) {
    const { steps, messages, world } = await fetchFilm(head, from, from + FILM_STEPS);
    const lost = Map.groupBy(messages.filter(({ fate }) => fate === "dropped" || fate === "blocked"), ({ e }) => e);
    facts.push(...world.filter(({ w }) => w === "crash").map(({ e, n }) => ({ e, n: n ?? 0, lost: [] })),
      ...steps.map((step) => ({ e: step.e, n: step.n, step, lost: (lost.get(step.e) ?? []).map(({ b }) => b) })));
  }
  return facts.sort((a, b) => a.e - b.e);
}

/** @param {Fact} fact @param {string} node @param {string} when @param {Names} known */
function meets({ n, step, lost }, node, when, known) {
  const names = match(node, `n${n}`, known);
  if (!names || !step) return when === "crashes" ? names : null;
  if (!when.startsWith("loses ")) return holds(when, step, names);
  return lost.map((text) => match(when.slice("loses ".length), text, names)).find(Boolean);
}

/** @param {Head} head @param {string} line */
function isVerdict({ verdict, blocked }, line) {
  const said = [...(verdict?.holds ?? []).map((name) => `holds ${name}`),
    ...(verdict?.violated ?? []).map(({ property }) => `violates ${property}`), ...(blocked ? [`blocked ${blocked}`] : [])];
  return said.some((text) => match(line, text));
}

/**
 * The last step that a claim names, with the texts of its names, or null if the claim is false.
 * @param {Head} head @param {string[]} claim
 */
export async function witness(head, claim) {
  const facts = await factsOf(head);
  /**
   * @param {string[]} lines @param {number} from @param {Names} names @param {number} e
   * @returns {{e: number, names: Names}|null}
   */
  function search([line, ...rest], from, names, e) {
    if (!line) return { e, names };
    const [, never, node, when] = /^(never )?(\S+): (.*)$/.exec(line) ?? [];
    if (!node) return isVerdict(head, line) ? search(rest, from, names, e) : null;
    if (never) return facts.slice(from).some((fact) => meets(fact, node, when, names)) ? null : search(rest, from, names, e);
    for (let index = from; index < facts.length; index++) {
      const more = meets(facts[index], node, when, names);
      const found = more && search(rest, index + 1, more, facts[index].step?.e ?? e);
      if (found) return found;
    }
    return null;
  }
  return search(claim, 0, {}, 0);
}
