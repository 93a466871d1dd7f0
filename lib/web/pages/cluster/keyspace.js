// The keyspace as a strip of shards: their sizes as widths, their loads as shades, and below them a
// row for each member with the shards that it holds.

import { h } from "../lib/dom.js";
import { fitted } from "../lib/long.js";
import { bytes, count, number } from "../lib/words.js";

/**
 * @typedef {{ start: string, bytes: number | null, changes: number | null, replicas: string[], target: string[] }} Shard
 * @typedef {{ auto: string, shards: Shard[] }} Keyspace
 */

/** The share of the strip that is divided equally, so that a small shard can be seen. */
const EQUAL_SHARE = 0.2;
/** A narrower shard has no label, as a share of the strip. */
const LABELLED_MIN = 0.045;
/** The same for its number. */
const NUMBERED_MIN = 0.012;
/** Beyond this number of shards, the gaps between them would take the room. */
const SPACED_MAX = 120;
/** @type {Record<string, string>} */
const MODES = { off: "the planner is off", repair: "the planner only repairs", on: "the planner is on" };
const TROUBLES = { stopped: "\nIt takes no changes", short: "\nIt has too few copies", "": "" };

/** @param {Keyspace} keyspace */
export function keyspaceCaption({ auto, shards }) {
  const total = shards.reduce((sum, shard) => sum + (shard.bytes ?? 0), 0);
  return `${count(shards.length, "shard")}, ${bytes(total)}; wider is larger, darker has more changes; ${MODES[auto] ?? auto}`;
}

/** @param {Keyspace} keyspace @param {import("./parts.js").Member[]} members */
export function keyspaceStrip({ shards }, members) {
  const total = shards.reduce((sum, shard) => sum + (shard.bytes ?? 0), 0);
  const widths = shards.map((shard) =>
    (total ? EQUAL_SHARE / shards.length + (1 - EQUAL_SHARE) * (shard.bytes ?? 0) / total : 1 / shards.length));
  const busiest = Math.max(10, ...shards.map(({ changes }) => changes ?? 0));
  const style = {
    "grid-template-columns": widths.map((width) => `minmax(0, ${Math.max(1, Math.round(width * 1e4))}fr)`).join(" "),
    "column-gap": shards.length > SPACED_MAX ? "0" : "2px",
  };
  const running = new Set(members.filter(({ status }) => status).map(({ name }) => name));
  const hasLeader = members.some(({ role }) => role === "leader");
  const troubles = shards.map(({ replicas, target }) => {
    const up = replicas.filter((name) => running.has(name)).length;
    return !hasLeader || 2 * up <= replicas.length ? "stopped" : up < target.length ? "short" : "";
  });
  // The headline names shards by these numbers, so one in trouble has its number however narrow.
  const numbers = widths.map((width, rank) =>
    h("span", { class: troubles[rank] }, troubles[rank] || width >= NUMBERED_MIN ? `${rank + 1}` : ""));
  const piece = (/** @type {Shard} */ shard, /** @type {number} */ rank) =>
    h("div", {
      class: `shard${shard.bytes === null ? " unknown" : ""} ${troubles[rank]}`,
      title: describe(shard, rank) + TROUBLES[troubles[rank]],
      style: { "--shade": `${Math.round(8 + 34 * (shard.changes ?? 0) / busiest)}%` },
    }, widths[rank] >= LABELLED_MIN && [
      h("b", {}, label(shard.start, shards[rank - 1]?.start ?? "")),
      h("span", {}, shard.bytes === null ? "?" : bytes(shard.bytes)),
      h("span", {}, troubles[rank] === "stopped" ? "stopped" : shard.changes ? `${number(shard.changes)}/s` : ""),
    ]);
  const holder = (/** @type {import("./parts.js").Member} */ { name, status }) => {
    const held = shards.filter(({ replicas }) => replicas.includes(name));
    const state = (/** @type {Shard} */ { replicas, target }) =>
      (replicas.includes(name) ? (target.includes(name) ? "held" : "leaving") : target.includes(name) ? "arriving" : "");
    return [
      h("div", { class: "holder" }, fitted(name, members.map((member) => member.name))),
      h("div", { class: status ? "copies" : "copies silent", style, role: "img", "aria-label": `${name} holds ${count(held.length, "shard")}` },
        shards.map((shard, rank) => h("i", { class: state(shard), title: state(shard) && describe(shard, rank) }))),
      h("div", { class: "n unit" }, status ? bytes(held.reduce((sum, shard) => sum + (shard.bytes ?? 0), 0)) : "no answer"),
    ];
  };
  return [
    h("div", { class: "unit" }, "Shard"), h("div", { class: "shard-numbers", style }, numbers), h("div"),
    h("div"), h("div", { class: "strip", style }, shards.map(piece)), h("div"),
    members.map(holder),
  ];
}

/**
 * A first key without the directories that it shares with the one before, but with its last one.
 * @param {string} start @param {string} before
 */
function label(start, before) {
  if (!start) return "(first key)";
  let common = 0;
  while (start[common] !== undefined && start[common] === before[common]) common += 1;
  return start.slice(start.lastIndexOf("/", Math.min(common, start.length - 1) - 1) + 1);
}

/** @param {Shard} shard @param {number} rank */
function describe(shard, rank) {
  const figures = shard.bytes === null ? "no replica reports it" : `${bytes(shard.bytes)}, ${count(shard.changes ?? 0, "change")} a second`;
  const arriving = shard.target.filter((name) => !shard.replicas.includes(name));
  return `Shard ${rank + 1}, from ${shard.start || "the first key"}\n${figures}\nHeld by ${shard.replicas.join(", ")}${
    arriving.length ? `\nBeing copied to ${arriving.join(", ")}` : ""}`;
}
