// The members, the links between them, and the recent events.

import { h } from "../lib/dom.js";
import { fitted } from "../lib/long.js";
import { bytes, number, shortened } from "../lib/words.js";
import { ONLY_ROOT, ago, capital, figure, lastKnown, nothing, pageOf, roleIcon, silentFor, time } from "./parts.js";

/** @typedef {import("./parts.js").Member} Member */

const EVENTS_MAX = 6;

/**
 * The head and the body of the table of members.
 * @param {Member[]} members @param {boolean} isRoot
 */
export function memberTable(members, isRoot) {
  const absent = () => h("span", { class: "unit" }, "–");
  /**
   * @type {[string, string, (member: Member, status: import("./parts.js").Status) =>
   *   import("../lib/dom.js").Child][]}
   */
  const all = [
    ["Log", "n", (_, { behind }) => (behind ? figure(`${number(behind)} behind`) : h("span", { class: "unit" }, "up to date"))],
    ["Disk sync, p99", "n root", ({ sync_ms }) => (sync_ms === null ? absent() : figure(time(sync_ms)))],
    ["Store", "n wide", (_, status) => figure(bytes(status.bytes))],
    ["Shards", "n root", ({ shards }) =>
      (shards ? `${number(shards.held)} of ${number(shards.all)}${shards.copying ? `, copying ${number(shards.copying)}` : ""}` : absent())],
    ["Connections", "n wide root", ({ clients }) => (clients === null ? absent() : number(clients))],
    ["Term", "n wide", (_, { term }) => number(term)],
  ];
  const names = members.map(({ name }) => name);
  const isDivided = members.some(({ shards }) => shards);
  const columns = all.filter(([title, kind]) => (isRoot || !kind.includes("root")) && (isDivided || title !== "Shards"));
  const row = (/** @type {Member} */ member) => {
    const { status, role, name } = member;
    const who = [roleIcon(role), h("a", { href: pageOf(member, members), "aria-label": name }, fitted(name, names))];
    if (!status) {
      return h("tr", { class: "silent", "data-member": name, "data-role": role },
        h("td", { colspan: columns.length + 1 }, h("div", { class: "who" }, who,
          h("span", { class: "fault" }, `No answer for ${silentFor(member.silence)}`),
          h("small", { title: member.reason }, [lastKnown(member), member.reason].filter(Boolean).join("; ")))));
    }
    const isStalled = status.errors.some((error) => error.startsWith("stalled"));
    return h("tr", { "data-member": name, "data-role": role },
      h("td", {}, h("div", { class: "who" }, who, h("span", {}, capital(role)),
        isStalled && h("span", { class: "fault" }, "stalled"))),
      columns.map(([, kind, cell]) => h("td", { class: kind }, cell(member, status))));
  };
  return [
    h("thead", {}, h("tr", {}, h("th", {}, "Name"), columns.map(([title, kind]) => h("th", { class: kind }, title)))),
    h("tbody", {}, members.map(row)),
  ];
}

/**
 * The figures that the table of links can show, with their captions.
 * @type {Record<string, string>}
 */
export const LINK_FIGURES = {
  round_trip_ms: "in ms, from row to column",
  phi: "the row's suspicion of its leader; 8 starts an election",
  sync_ms: "in ms, of the column's disk",
  clock_offset_ms: "in ms, by which the column's clock is ahead",
};

/**
 * One figure of the links between all members.
 * @param {Member[]} members @param {boolean} isRoot @param {string} shown a key of LINK_FIGURES
 */
export function linkTable(members, isRoot, shown) {
  if (members.length < 2) return nothing("A single member has no links.");
  if (!isRoot) return nothing(ONLY_ROOT);
  const names = shortened(members.map(({ name }) => name));
  const cell = (/** @type {Member} */ from, /** @type {Member} */ to) => {
    if (from === to) return h("td", { class: "unit" }, "–");
    const link = from.links?.find(({ id }) => id === to.id);
    if (!link) return h("td", { class: "unknown", title: `${from.name} does not report its links` }, "?");
    if (!link.up) return h("td", { class: "lost", title: link.error }, "lost");
    const value = link[/** @type {"round_trip_ms" | "phi" | "sync_ms" | "clock_offset_ms"} */ (shown)] ?? null;
    const via = link.via && h("small", { title: link.via }, `via ${names[members.findIndex(({ name }) => name === link.via)] ?? link.via}`);
    if (value === null) {
      const title = shown === "phi" ? `${to.name} is not the leader of ${from.name}` : "This is not measured yet";
      return h("td", { class: "up", title }, "up", via);
    }
    // The shade grows with the logarithm, from 0.1 to 100.
    const size = Math.abs(value);
    const shade = 6 + 8 * Math.min(3, Math.max(0, Math.log10(size * 10)));
    return h("td", { class: via ? "lost" : "up", style: { "--shade": `${Math.round(shade)}%` } },
      value.toFixed(size < 10 ? 2 : size < 100 ? 1 : 0), via);
  };
  return h("table", { class: "links" },
    h("thead", {}, h("tr", {}, h("td"), members.map(({ name }, i) => h("th", { scope: "col", title: name }, names[i])))),
    h("tbody", {}, members.map((from, i) => h("tr", {},
      h("th", { scope: "row", title: from.name }, names[i]), members.map((to) => cell(from, to))))));
}

/** @param {import("./parts.js").Happening[]} events */
export function eventList(events) {
  return events.slice(0, EVENTS_MAX).map(({ ago_ms, exact, text }) => h("li", {},
    h("time", { title: !exact && "This happened while no page was open" }, exact ? ago(ago_ms) : "earlier"), h("span", {}, text)));
}
