// Keeps the address of the page equal to its state, so that the address is a link to the moment.

import { depthOf } from "./branches.js";
import { readLink, writeLink } from "./link.js";
import { state, watch } from "./state.js";

/** A link that was opened stays as it was written until the state changes. */
let opened = { given: "", own: "" };

function ownFragment(packed = state.packed) {
  const { head, recipe, cursor, following, table, routineChoice, picked, other, query, task } = state;
  return writeLink({
    recipe,
    packed,
    run: head.run,
    depth: depthOf(head, head.run),
    at: following || head.events === 0 ? null : cursor,
    table,
    routine: routineChoice,
    message: picked,
    other,
    query,
    task,
    fingerprint: head.filling ? null : head.fingerprint,
  });
}

/** The address of this moment. */
export function momentLink() {
  const own = ownFragment();
  return `${location.origin}${location.pathname}#${own === opened.own ? opened.given : own}`;
}

/** The same without a trace, which is too long for a request and for the legend of a picture. */
export const shortLink = () => (state.packed ? `${location.origin}${location.pathname}#${ownFragment(null)}` : momentLink());

function write() {
  if (state.playing || location.href === momentLink()) return;
  try {
    history.replaceState(null, "", momentLink());
  } catch {
    // Some browsers limit the changes of the address in a second. The next move writes it.
  }
}

/** Keeps a link to a moment that has just been opened. @param {string} fragment */
export function keepLink(fragment) {
  const given = fragment.replace(/^#/, "");
  opened = { given, own: readLink(given).at === state.cursor && given.length < 1900 ? ownFragment() : "" };
  write();
}

/** Starts to write the address. */
export function startAddress() {
  watch(["head", "moment", "table", "routineChoice", "picked", "other", "query", "playing"], write);
}
