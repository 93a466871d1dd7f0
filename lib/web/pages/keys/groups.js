// The groups of keys below a prefix, with their counts and sizes.

import { get } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { wrapped } from "../lib/long.js";
import { bytes, count } from "../lib/words.js";

/** The groups that are measured without a click. Measuring reads the values. */
const MEASURED_GROUPS = 20;

/** @typedef {{ prefix: string, count: number }} Group */

let showing = new AbortController();

/**
 * Adds up the size of a group. One round reads a few thousand keys, which give an estimate for all,
 * and a click reads the rest.
 * @param {HTMLElement} place @param {Group} group @param {AbortSignal} signal
 * @param {{bytes: number, after: string|null}} known @param {number} rounds
 */
async function measure(place, group, signal, known, rounds) {
  const { prefix } = group;
  for (let round = 0; round < rounds && known.after !== null; round++) {
    const next = await get("keys/size", { prefix, after: known.after }, signal);
    known = { bytes: known.bytes + next.bytes, after: next.after };
    fill(place, h("span", { class: "size" }, `${bytes(known.bytes)}${known.after === null ? "" : "…"}`));
  }
  if (known.after === null) return;
  const onclick = () => measure(place, group, signal, known, Infinity).catch(() => fill(place, h("span", { class: "size" }, "unknown")));
  const read = known.after ? group.count - (await get("keys", { prefix, after: known.after, limit: 1 }, signal)).count : 0;
  const basis = read > 0 ? `This is an estimate from the first ${count(read, "key")}. ` : "";
  fill(place, h("button", { class: "size", title: `${basis}Click to read all values, and add up their sizes.`, onclick },
    read > 0 ? `about ${bytes(Math.round((known.bytes * group.count) / read))}` : "measure"));
}

/**
 * Lists the groups. A failure leaves the list empty, because the list of keys explains it.
 * @param {string} prefix @param {(prefix: string) => string} link
 */
export async function showGroups(prefix, link) {
  showing.abort();
  const { signal } = (showing = new AbortController());
  /** @type {{groups: Group[], more: boolean}} */
  const { groups, more } = await get("keys/groups", { prefix }, signal).catch(() => ({ groups: [], more: false }));
  if (signal.aborted) return;
  const places = groups.map(() => h("span"));
  const parent = prefix.replace(/\/*[^/]*\/?$/, "").replace(/[^/]$/, "$&/");
  fill($("#groups"),
    prefix.endsWith("/") && h("li", {}, h("a", { href: link(parent) }, h("code", { class: "wrapped" }, h("span", {}, `← ${parent || "all keys"}`)))),
    groups.map((group, index) => h("li", {},
      h("a", { href: link(group.prefix), "data-prefix": group.prefix },
        wrapped(group.prefix, prefix),
        h("small", {}, count(group.count, "key"))),
      places[index])),
    more && groups.length > 0 && h("li", { class: "quiet" }, "There may be more groups. Type a longer prefix to find them."));
  (async () => {
    for (const [index, group] of groups.entries())
      await measure(places[index], group, signal, { bytes: 0, after: "" }, Number(index < MEASURED_GROUPS));
  })().catch(() => {});
}
