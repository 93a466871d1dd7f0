// The small parts that the Cluster page and the member page share, and the types of their answers.

import { h, svg } from "../lib/dom.js";
import { wrapped } from "../lib/long.js";
import { count, duration, number } from "../lib/words.js";

/**
 * @typedef {{ id: string, name: string, up: boolean, round_trip_ms: number | null,
 *   phi?: number | null, sync_ms?: number | null, clock_offset_ms?: number | null,
 *   via?: string | null, error: string | null }} Link
 * @typedef {{ term: number, commit: number, applied: number, behind: number, bytes: number,
 *   errors: string[] }} Status
 * @typedef {{ ms: number, exact: boolean, last: { ago_ms: number, role: string, term: number,
 *   index: number } | null }} Silence
 * @typedef {{ id: string, name: string, role: string, status: Status | null, reason: string | null,
 *   silence: Silence | null, sync_ms: number | null, clients: number | null,
 *   shards: {all: number, held: number, copying: number} | null,
 *   links: Link[] | null }} Member
 * @typedef {{ request: string, key: string | null, ms: number, ago_ms: number, outcome: string,
 *   reason: string,
 *   member?: string, stages: { stage: string, ms: number }[] }} SlowRequest
 * @typedef {{ ago_ms: number, exact: boolean, kind: string, label: string,
 *   text: string }} Happening
 * @typedef {{ from_ms: number, to_ms: number, requests: number }} Sample
 * @typedef {{ health: string, heading: string, text: string, root: boolean, stopping: boolean,
 *   recording: string | null,
 *   members: Member[], events: Happening[], samples: Sample[] | null,
 *   slow: SlowRequest[] | null, keyspace: import("./keyspace.js").Keyspace | null, move: Move | null }} Cluster
 * @typedef {{ phase: string, behind: number | null, source_error: string | null, equal_revision: number | null,
 *   equal_seconds_ago: number | null, is_standby: boolean, notes: Record<string, string> }} Move
 */

export const ONLY_ROOT = "Only a user with the role root can see this.";

/** @param {number} ms */
export function time(ms) {
  return duration(ms * 1e6);
}

/** A figure such as "0.9 ms", with a quieter unit. @param {string} text */
export function figure(text) {
  const [value, ...unit] = text.split(" ");
  return [value, " ", h("span", { class: "unit" }, unit.join(" "))];
}

/** @template {{ name: string }} T @param {T[]} items */
export function byName(items) {
  return items.toSorted((one, other) => one.name.localeCompare(other.name));
}

/** @param {string} word */
export function capital(word) {
  return word[0].toUpperCase() + word.slice(1);
}

/**
 * The page of a member. Names may repeat or look like a path; ids do not.
 * @param {Member} member @param {Member[]} all
 */
export function pageOf(member, all) {
  const isPlain = /^\w[\w.-]*$/.test(member.name) && all.filter(({ name }) => name === member.name).length === 1;
  return `/cluster/${isPlain ? member.name : member.id}`;
}

/** The shapes of a role, around the origin. @param {string} role @param {number} r */
export function roleShapes(role, r) {
  const kind = role === "no answer" ? "silent" : role;
  return svg("g", { class: `role ${kind}` }, svg("circle", { r }),
    role === "leader" && svg("circle", { r: r * 0.58, class: "core" }));
}

/** @param {string} role */
export function roleIcon(role) {
  return svg("svg", { viewBox: "-10 -10 20 20", "aria-hidden": "true" }, roleShapes(role, 8.75));
}

/** The sign for "healthy", "degraded", "unhealthy" or "unknown". @param {string} health */
export function sign(health) {
  /** @type {Record<string, string>} */
  const marks = { healthy: "m11 18.5 5 5 9-10", degraded: "M18 10.5v9M18 25.5v.01", unhealthy: "m12.5 12.5 11 11m0-11-11 11" };
  const mark = marks[health] ?? "M13.5 14.5a4.5 4.5 0 1 1 6.5 4c-1.3.7-2 1.2-2 2.5M18 26v.01";
  return svg("svg", { viewBox: "0 0 36 36", class: `sign ${health}`, "aria-hidden": "true" },
    svg("circle", { cx: 18, cy: 18, r: 16 }), svg("path", { d: mark }));
}

/**
 * "8.2 s", or "at least 8.2 s" if the silence began while no page was open.
 * @param {Silence | null} silence
 */
export function silentFor(silence) {
  const ms = Math.max(100, silence?.ms ?? 0);
  return `${silence?.exact ? "" : "at least "}${ms < 1000 ? `${(ms / 1000).toFixed(1)} s` : time(ms)}`;
}

/** What a silent member said last. @param {Member} member */
export function lastKnown({ silence }) {
  const last = silence?.last;
  return last && `${last.role === "leader" ? "led" : "was in"} term ${last.term}, had committed entry ${number(last.index)}`;
}

/** @param {string} text */
export function nothing(text) {
  return h("p", { class: "nothing" }, text);
}

/** The slowest requests, each with a bar of its stages. @param {SlowRequest[]} requests */
export function slowRequests(requests) {
  if (!requests.length) return nothing("No request of the last minute took more than a millisecond.");
  const row = (/** @type {SlowRequest} */ request) => {
    const stages = request.stages.filter(({ ms }) => ms > 0);
    const what = `${request.request} ${request.key ?? ""}`;
    const end = request.outcome === "answered" ? "" : `; ${request.outcome}`;
    return h("tr", {},
      h("td", { class: "request" }, wrapped(what)),
      h("td", { class: "n" }, figure(time(request.ms))),
      h("td", { class: "wide" },
        h("div", { class: "stages", title: stages.map(({ stage, ms }) => `${stage}: ${time(ms)}`).join(", ") },
        stages.map(({ stage, ms }) => h("i", { "data-stage": stage, style: { flex: String(ms / request.ms) } })))),
      h("td", { class: "why" }, request.reason + end),
      h("td", { class: "n unit wide when" }, request.member && `at ${request.member}, `, ago(request.ago_ms)));
  };
  return h("table", { class: "slow", "aria-label": count(requests.length, "slow request") }, h("tbody", {}, requests.map(row)));
}

/** @param {number} ms */
export function ago(ms) {
  return ms < 1000 ? "just now" : `${ms < 120_000 ? `${Math.round(ms / 1000)} s` : time(ms)} ago`;
}
