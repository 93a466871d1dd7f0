// The Keys page: a search by prefix, and the chosen key beside it. The address holds both.

import { ApiError, explain, get, isCancelled } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { wrapped } from "../lib/long.js";
import { ready, shell } from "../lib/shell.js";
import { count, number } from "../lib/words.js";
import { account } from "../login/account.js";
import { showKey, showNewKey, showNoKey } from "./detail.js";
import { showGroups } from "./groups.js";

/** @typedef {{ key: string, revision: number, lease: string | null }} Row */

const TYPING_PAUSE_MS = 200;
const mayWrite = (await shell("keys", account())).flags.includes("write");
const field = /** @type {HTMLInputElement} */ ($("#prefix"));
let searching = new AbortController();
let typing = 0;
/** The prefix of the list, and its last key. @type {{ prefix: string, last: string } | null} */
let listed = null;

/** @param {string} prefix @param {string} [key] */
function link(prefix, key) {
  return `#${new URLSearchParams({ ...(prefix && { prefix }), ...(key && { key }) })}`;
}

function chosen() {
  const parts = new URLSearchParams(location.hash.slice(1));
  return { prefix: parts.get("prefix") ?? "", key: parts.get("key") ?? "" };
}

/**
 * Lists the first keys with a prefix, or adds those after a key.
 * @param {string} prefix @param {string} [after]
 */
async function search(prefix, after) {
  searching.abort();
  searching = new AbortController();
  listed = { prefix, last: after ?? "" };
  const grouping = after || showGroups(prefix, link);
  try {
    const found = await get("keys", { prefix, after }, searching.signal);
    if (!after) fill($("#list"));
    $("#list").append(...found.keys.map((/** @type {Row} */ key) => row(key, prefix)));
    listed.last = found.keys.at(-1)?.key ?? listed.last;
    $("#more").hidden = !found.more;
    fill($("#found"), summary(prefix, found));
    markChosen();
    await grouping;
  } catch (error) {
    if (isCancelled(error)) return;
    if (!after) fill($("#list"));
    $("#more").hidden = !after;
    const isDenied = error instanceof ApiError && error.status === 403;
    fill($("#found"), h("p", { class: "problem" }, isDenied ? "Your user may not read all keys with this prefix."
      : explain(error)));
    if (isDenied) await suggest(searching.signal);
  }
}

/** @param {Row} found @param {string} prefix */
function row({ key, revision, lease }, prefix) {
  return h("li", {}, h("a", { href: link(prefix, key), "data-key": key },
    wrapped(key, prefix),
    lease && h("span", { class: "tag" }, "lease"),
      h("small", { title: "The revision of its last change" }, `rev. ${number(revision)}`)));
}

/** @param {string} prefix @param {any} found */
function summary(prefix, { keys, count: from, in_all, revision, member, has_leader }) {
  const shown = $("#list").childElementCount;
  const total = shown - keys.length + from;
  const source = ` Read from ${member} at revision ${number(revision)}.`;
  const warning = !has_leader && h("p", { class: "problem" }, `${member} has no leader, so it may lack the newest changes.`);
  if (total > 0) return [`${shown < total ? `The first ${number(shown)} of ` : ""}${count(total, "key")}.${source}`, warning];
  if (!prefix) return [`The store has no keys.${source}`, warning];
  return ["No key begins with ", h("code", {}, prefix), ".",
    in_all > 0 && ` There ${in_all === 1 ? "is" : "are"} ${count(in_all, "key")} elsewhere.`, warning];
}

/** Lists the prefixes and keys that the visitor's roles may read. @param {AbortSignal} signal */
async function suggest(signal) {
  /** @type {{ key: string, prefix: boolean }[]} */
  const ranges = await get("keys/readable", {}, signal).catch(() => []);
  if (!ranges.length) return;
  $("#found").append(h("p", {}, "Your roles may read:"));
  fill($("#list"), ranges.map(({ key, prefix }) => h("li", {},
    h("a", { href: prefix ? link(key) : link(field.value, key) }, wrapped(key),
      prefix && h("span", { class: "tag" }, "prefix")))));
}

function markChosen() {
  const { key } = chosen();
  for (const item of $("#list").querySelectorAll("a")) {
    if (item.dataset.key === key) item.setAttribute("aria-current", "true");
    else item.removeAttribute("aria-current");
  }
}

/** @type {import("./detail.js").Context} */
const context = {
  mayWrite,
  back: () => link(chosen().prefix),
  changed(key) {
    history.replaceState(null, "", link(chosen().prefix, key));
    listed = null;
    return follow();
  },
};

/** Shows the prefix and the key of the address. */
async function follow() {
  const { prefix, key } = chosen();
  if (listed?.prefix !== prefix) field.value = prefix;
  $("#keys").classList.toggle("chosen", Boolean(key));
  markChosen();
  await Promise.all([listed?.prefix !== prefix && search(prefix), key ? showKey(key, context) : showNoKey(context)]);
}

function searchTyped() {
  clearTimeout(typing);
  history.replaceState(null, "", link(field.value, chosen().key));
  search(field.value);
}

field.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(searchTyped, TYPING_PAUSE_MS);
});
$("#search").addEventListener("submit", (event) => {
  event.preventDefault();
  searchTyped();
});
$("#more").addEventListener("click", () => listed && search(listed.prefix, listed.last));
addEventListener("hashchange", follow);
fill($("#tools"), !mayWrite ? h("span", { class: "tag" }, "read-only") : h("button", {
  class: "button",
  onclick() {
    history.pushState(null, "", link(field.value));
    markChosen();
    $("#keys").classList.add("chosen");
    showNewKey(field.value, context);
  },
}, "New key"));
await follow();
ready();
