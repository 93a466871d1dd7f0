// The cards of the member page. Each reads its own part of the answer, and fails alone.

import { byName, figure, nothing, slowRequests, time } from "../cluster/parts.js";
import { h } from "../lib/dom.js";
import { bytes, number } from "../lib/words.js";
import { logCard } from "./log.js";

/** @typedef {import("../lib/dom.js").Child} Child */

/**
 * @param {import("./main.js").Answer} answer
 * @param {string} missing why the answer has no details, if it has none
 * @param {boolean} hasLaboratory
 */
export function cards({ member, details, client_urls, peer_urls }, missing, hasLaboratory) {
  const card = (/** @type {string} */ title, /** @type {(details: any) => Child} */ read, kind = "",
    /** @type {Node | false} */ aside = false) => {
    /** @type {Child} */
    let content = nothing(missing);
    try {
      if (details) content = read(details);
    } catch {
      content = h("p", { class: "problem" }, "The member's answer lacks this part. The member may run another version.");
    }
    return h("section", { class: `card ${kind}`, "data-card": title }, h("header", {}, h("h2", {}, title), aside), content);
  };
  const lesson = hasLaboratory && h("a", { href: "/lab/run#m=raft" }, "How Raft works");
  const { status } = member;
  return [
    !details && status && h("section", { class: "card" }, h("header", {}, h("h2", {}, "Status")), facts([
      ["Committed entry", number(status.commit)], ["Applied entry", number(status.applied)],
        ["Store", figure(bytes(status.bytes))]])),
    card("Log", logCard, "whole", lesson),
    card("Store", store),
    card("Leases and watches", ({ leases, watches }) => facts([
      ["Leases", known(leases)], ["Watch streams", number(watches.streams)],
      ["Watches that are up to date", number(watches.synced)], ["Watches that are behind", number(watches.behind)]])),
    card("Clients", ({ clients, answered }) => facts([
      ["Connections", number(clients.connections)], ["Waiting requests", number(clients.waiting)],
      ["Answered since the start", number(answered)]])),
    card("Disk", ({ disk }) => (disk.sync_p50_ms === null ? nothing("The log was not synced in the last minute.") : facts([
      ["Syncs in the last minute", number(disk.syncs)], ["Median", figure(time(disk.sync_p50_ms))],
      ["99th percentile", figure(time(disk.sync_p99_ms))], ["Slowest", figure(time(disk.sync_max_ms))]]))),
    card("Slowest requests", ({ slow }) => slowRequests(slow), "half", h("small", {}, "of the last minute")),
    card("Links", ({ links }) => linkList(links)),
    h("section", { class: "card" }, h("header", {}, h("h2", {}, "Addresses")), facts([
      ["Clients", client_urls.map((url) => h("code", {}, url))], ["Members", peer_urls.map((url) => h("code", {}, url))]])),
  ];
}

/** @param {any} details */
function store({ store: { revision, compacted, keys, bytes: size, bytes_on_disk, quota_bytes, alarms } }) {
  return [
    ...alarms.map((/** @type {{ kind: string }} */ { kind }) => h("p", { class: "problem" }, `The alarm ${kind} is raised.`)),
    facts([
      ["Keys", known(keys)], ["Revision", number(revision)], ["Compacted up to", compacted > 0 ? number(compacted) : "nothing"],
      ["Size", [...figure(bytes(size)), quota_bytes > 0 && h("span", { class: "unit" }, ` of ${bytes(quota_bytes)}`)]],
      ["On disk", figure(bytes(bytes_on_disk ?? size))]]),
  ];
}

/** @param {import("../cluster/parts.js").Link[]} links */
function linkList(links) {
  if (!links.length) return nothing("A single member has no links.");
  return facts(byName(links).map(({ name, up, round_trip_ms, error }) => [`To ${name}`,
    !up ? h("span", { class: "fault" }, error ? `lost: ${error}` : "lost") : round_trip_ms === null ? "up"
      : figure(time(round_trip_ms))]));
}

/** A count that the member may fail to read. @param {number | null} value */
function known(value) {
  return value === null ? h("span", { class: "fault" }, "cannot be read") : number(value);
}

/** @param {[string, Child][]} pairs */
function facts(pairs) {
  return h("dl", {}, pairs.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}
