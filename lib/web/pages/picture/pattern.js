// Patterns, conditions and the forms of entries (docs/teach/pictures.md). `src/run/pattern.rs` has
// the same rules. This module uses no part of the browser.

/** @import {Picture, Step} from "./types.js" */

/** @typedef {Record<string, string>} Names */

/** @type {Map<string, {pieces: string[], gaps: string[]}>} */
const parsed = new Map();

/**
 * Literal pieces, with one gap between each two. The gap `*` has no name.
 * @param {string} pattern
 */
function parse(pattern) {
  let parts = parsed.get(pattern);
  if (parts) return parts;
  parts = { pieces: [""], gaps: [] };
  for (const [token, name] of pattern.matchAll(/\{\{|\}\}|\{([^}]*)\}|./gsu)) {
    if (token === "*" || name !== undefined) (parts.gaps.push(name ?? ""), parts.pieces.push(""));
    else parts.pieces[parts.pieces.length - 1] += token === "{{" || token === "}}" ? token[0] : token;
  }
  parsed.set(pattern, parts);
  return parts;
}

/**
 * The names of a pattern with their texts, or null if the whole text does not match.
 * @param {string} pattern @param {string} text
 * @param {Names} known names that must keep their texts
 * @returns {Names|null}
 */
export function match(pattern, text, known = {}) {
  const { pieces, gaps } = parse(pattern);
  if (!text.startsWith(pieces[0])) return null;
  const names = new Map(Object.entries(known));
  let rest = text.slice(pieces[0].length);
  for (const [index, name] of gaps.entries()) {
    const piece = pieces[index + 1];
    const end = index < gaps.length - 1 ? rest.indexOf(piece) : rest.endsWith(piece) ? rest.length - piece.length : -1;
    if (end < 0 || (names.get(name) ?? rest.slice(0, end)) !== rest.slice(0, end)) return null;
    if (name) names.set(name, rest.slice(0, end));
    rest = rest.slice(end + piece.length);
  }
  return rest === "" ? Object.fromEntries(names) : null;
}

/** A text with its gaps filled. @param {string} text @param {Names} names */
export function filled(text, names) {
  const { pieces, gaps } = parse(text);
  const value = (/** @type {string} */ name) => (Object.hasOwn(names, name) ? names[name] : name ? "" : "*");
  return pieces[0] + gaps.map((name, index) => value(name) + pieces[index + 1]).join("");
}

const INPUTS = new Map([["gets", "receive"], ["command", "command"], ["timer", "fire"]]);
const EFFECTS = new Map([["sends", "send"], ["answers", "reply"], ["reports", "event"]]);

/**
 * The texts of a step that a term's verb is about.
 * @param {string} verb @param {Partial<Step> & Pick<Step, "state"|"roleName">} step
 */
function textsOf(verb, step) {
  const pairs = (/** @type {Record<string, string|null>} */ entries) =>
    Object.entries(entries).flatMap(([name, value]) => (value === null ? [] : [`${name}=${value}`]));
  if (INPUTS.has(verb)) return step.in === INPUTS.get(verb) ? [step.b ?? ""] : [];
  if (EFFECTS.has(verb)) return (step.out ?? []).filter(({ k }) => k === EFFECTS.get(verb)).map(({ b }) => b ?? "");
  if (verb === "has" || verb === "sets") return pairs(verb === "has" ? step.state : (step.set ?? {}));
  if (verb === "starts") return step.in === "start" ? [""] : [];
  if (verb === "was") return step.roleBefore ? [step.roleBefore] : [];
  const counts = verb === "is" || (verb === "becomes" && step.roleBefore !== null && step.roleBefore !== step.roleName);
  return counts && step.roleName ? [step.roleName] : [];
}

/**
 * The names that a condition finds in a step or a node, or null if it does not hold.
 * @param {string} when @param {Partial<Step> & Pick<Step, "state"|"roleName">} step
 * @param {Names} names those that must keep their texts
 * @returns {Names|null}
 */
export function holds(when, step, names = {}) {
  for (const term of when.split(" & ").filter(Boolean)) {
    const [, negated, verb, pattern = "*"] = /^(not )?(\S*)(?: (.*))?$/s.exec(term) ?? [];
    const found = textsOf(verb ?? "", step).map((text) => match(pattern, text, names)).find(Boolean);
    if (Boolean(found) === Boolean(negated)) return null;
    names = found ?? names;
  }
  return names;
}

/**
 * The values of each slot of that name. Missing values are empty.
 * @param {Picture} picture @param {string} name
 */
export const slots = (picture, name) =>
  picture.slots.filter((slot) => slot[0] === name).map((slot) => [1, 2, 3, 4].map((index) => slot[index] ?? ""));

/**
 * The values of the first slot of that name.
 * @param {Picture} picture @param {string} name @returns {string[]|undefined}
 */
export const slot = (picture, name) => slots(picture, name)[0];

/** The items of `14, 21, 42`. @param {string|null|undefined} text */
export const listOf = (text) => (!text || text === "none" ? [] : text.split(", "));

/** The most pairs of one entry that a picture reads. */
const PAIRS_MAX = 256;

/** The pairs of `n1=3; n2=5`. @param {string|null|undefined} text @returns {[string, string][]} */
export const pairsOf = (text) =>
  (text ?? "").split("; ", PAIRS_MAX).flatMap((pair) => {
    const at = pair.indexOf("=");
    return at > 0 ? [[pair.slice(0, at), pair.slice(at + 1)]] : [];
  });
