// The groups of keys below a prefix, with their counts and sizes.

import { get } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { bytes, count } from "../lib/words.js";

/** The groups that are measured without a click. Measuring reads the values. */
const MEASURED_GROUPS = 20;

let showing = new AbortController();

/**
 * Adds up the size of a group. One round reads a few megabytes, and a click reads all the rest.
 * @param {HTMLElement} place @param {string} prefix @param {AbortSignal} signal
 * @param {{bytes: number, after: string|null}} known @param {number} rounds
 */
async function measure(place, prefix, signal, known, rounds) {
  for (let round = 0; round < rounds && known.after !== null; round++) {
    const next = await get("keys/size", { prefix, after: known.after }, signal);
    known = { bytes: known.bytes + next.bytes, after: next.after };
    fill(place, h("span", { class: "size" }, `${bytes(known.bytes)}${known.after === null ? "" : "…"}`));
  }
  if (known.after === null) return;
  const onclick = () => measure(place, prefix, signal, known, Infinity).catch(() => fill(place, h("span", { class: "size" }, "unknown")));
  fill(place, h("button", { class: "size", title: "Read the values, and add up their sizes", onclick },
    known.bytes > 0 ? `over ${bytes(known.bytes)}` : "measure"));
}

/**
 * Lists the groups. A failure leaves the list empty, because the list of keys explains it.
 * @param {string} prefix @param {(prefix: string) => string} link
 */
export async function showGroups(prefix, link) {
  showing.abort();
  const { signal } = (showing = new AbortController());
  /** @type {{groups: {prefix: string, count: number}[], more: boolean}} */
  const { groups, more } = await get("keys/groups", { prefix }, signal).catch(() => ({ groups: [], more: false }));
  if (signal.aborted) return;
  const places = groups.map(() => h("span"));
  const parent = prefix.replace(/\/*[^/]*\/?$/, "").replace(/[^/]$/, "$&/");
  fill($("#groups"),
    prefix.endsWith("/") && h("li", {}, h("a", { href: link(parent) }, h("code", {}, h("span", {}, `← ${parent || "all keys"}`)))),
    groups.map((group, index) => h("li", {},
      h("a", { href: link(group.prefix), "data-prefix": group.prefix },
        h("code", { title: group.prefix }, group.prefix.startsWith(prefix) ? [h("span", {}, prefix), group.prefix.slice(prefix.length)] : group.prefix),
        h("small", {}, count(group.count, "key"))),
      places[index])),
    more && groups.length > 0 && h("li", { class: "quiet" }, "There may be more groups. Type a longer prefix to find them."));
  (async () => {
    for (const [index, group] of groups.entries())
      await measure(places[index], group.prefix, signal, { bytes: 0, after: "" }, Number(index < MEASURED_GROUPS));
  })().catch(() => {});
}
