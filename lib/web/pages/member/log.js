// The log as Raft sees it: the terms of its entries, how far they have come, and the followers.

import { byName, figure, time } from "../cluster/parts.js";
import { h } from "../lib/dom.js";
import { bytes, count, number } from "../lib/words.js";

/**
 * @typedef {{ first: number, last: number, term: number }} Run
 * @typedef {{ name: string, match: number, next: number, state: string, in_flight: number,
 *   heard_ms: number | null }} Follower
 * @typedef {{ age_ms: number, first: number, last: number, durable: number, commit: number,
 *   applied: number, bytes: number,
 *   terms: Run[], followers: Follower[] }} Log
 */

/** The newest terms that are drawn. */
const TERMS_MAX = 6;
/** An older view of the log means that the member's core is stalled. */
const AGE_MAX_MS = 1000;
/** @type {Record<string, string>} */
const STATES = { replicate: "gets new entries", probe: "is probed for a match", snapshot: "gets a snapshot" };

/** @param {{ log: Log | null }} details */
export function logCard({ log }) {
  if (!log) return h("p", { class: "problem" }, "The member's core has not answered, so its log is unknown.");
  const runs = log.terms.slice(-TERMS_MAX);
  const older = (runs[0]?.first ?? log.last + 1) - 1;
  /** @type {[string, number, string][]} */
  const stages = [
    ["Appended", log.last, "in this member's log"], ["Durable", log.durable, "on this member's disk"],
    ["Committed", log.commit, "on a majority of disks"], ["Applied", log.applied, "in this member's store"],
  ];
  return [
    log.age_ms > AGE_MAX_MS && h("p", { class: "problem" },
      `The member's core does not answer. This is the log of ${time(log.age_ms)} ago.`),
    h("ol", { class: "terms", "aria-label": "Entries by term" },
      older > 0 && h("li", { class: "older" }, h("b", {}, older < log.first ? "In the snapshot" : "Older terms"),
        `up to ${number(older)}`),
      runs.map(({ first, last, term }) => h("li", {
        class: `${term % 2 ? "odd" : "even"}${last > log.commit ? " open" : ""}`,
        // A logarithm keeps a term of one entry visible beside one of a million.
        style: { "flex-grow": String(1 + Math.log2(last - first + 1)) },
      }, h("b", {}, `Term ${term}`), first === last ? `entry ${number(first)}` : `entries ${number(first)} to ${number(last)}`))),
    h("dl", { class: "stages-of-log" },
      stages.map(([name, index, meaning]) => h("div", {}, h("dt", {}, name), h("dd", {}, h("b", {}, number(index)), meaning))),
      h("div", {}, h("dt", {}, "Size"),
        h("dd", {}, h("b", {}, bytes(log.bytes)), count(Math.max(0, log.last - log.first + 1), "entry", "entries")))),
    log.followers.length > 0 && followers(log),
  ];
}

/** @param {Log} log */
function followers(log) {
  const row = (/** @type {Follower} */ { name, match, state, in_flight, heard_ms }) => h("tr", {},
    h("td", {}, h("b", {}, name), " ", h("span", { class: "unit wide" }, STATES[state] ?? state)),
    h("td", { class: "n" }, number(match)),
    h("td", { class: "n" }, match < log.last ? figure(`${number(log.last - match)} behind`)
      : h("span", { class: "unit" }, "up to date")),
    h("td", { class: "n wide" }, number(in_flight)),
    h("td", { class: "n wide" }, heard_ms === null ? "never" : figure(`${time(heard_ms)} ago`)));
  const heads = [["Follower", ""], ["Has entry", "n"], ["Lag", "n"], ["Appends in flight", "n wide"], ["Last heard", "n wide"]];
  return h("table", {}, h("thead", {}, h("tr", {}, heads.map(([title, kind]) => h("th", { class: kind }, title)))),
    h("tbody", {}, byName(log.followers).map(row)));
}
