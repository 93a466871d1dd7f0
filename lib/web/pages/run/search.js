// The search. Matches are marked in the diagram, the table and the overview; Enter goes to the
// next.

import { ApiError, explain, get, isCancelled } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { number } from "../lib/words.js";
import { goTo } from "./moves.js";
import { state, update, watch } from "./state.js";
import { attempt } from "./widgets.js";

const input = /** @type {HTMLInputElement} */ ($("#search input"));
const [output, problem] = [$("#search output"), $("#search-error")];
const TYPING_MS = 200;

let pending = new AbortController(),
  timer = 0;

/**
 * @param {Record<string, string|number>} range
 * @param {AbortSignal} [signal]
 * @returns {Promise<{count: number, events: number[]}>}
 */
const find = (range, signal) => get(`runs/${state.head.run}/search`, { q: state.query, ...range }, signal);

/** Shows the query with a caret under the wrong character. @param {unknown} error */
function showError(error) {
  const at = error instanceof ApiError ? error.body.at : undefined;
  fill(
    problem,
    at !== undefined && h("pre", { "aria-hidden": "true" }, `${state.query}\n${" ".repeat(at)}^`),
    explain(error),
  );
}

async function search() {
  pending.abort();
  pending = new AbortController();
  let found = /** @type {number[]} */ ([]),
    text = "",
    failed = false;
  try {
    // An answer lists a bounded number of matches, so it begins at the stretch in view.
    const answer = state.query.trim() ? await find({}, pending.signal) : null;
    found =
      answer && answer.count > answer.events.length
        ? (await find({ from: state.stretch.from }, pending.signal)).events
        : (answer?.events ?? []);
    text = answer ? `${number(answer.count)} found` : "";
  } catch (error) {
    if (isCancelled(error)) return;
    showError(error);
    failed = true;
  }
  problem.hidden = !failed;
  input.ariaInvalid = String(failed);
  fill(output, text);
  update({ found: new Set(found) });
}

/** Goes to the next or the previous match, and around the ends of the run. @param {1|-1} way */
async function goToMatch(way) {
  clearTimeout(timer);
  update({ query: input.value });
  if (!state.query.trim()) return;
  const next = async (/** @type {number} */ from) =>
    way > 0 ? (await find({ from })).events[0] : (await find({ from, back: "yes" })).events.at(-1);
  try {
    const e = (await next(state.cursor + Math.max(0, way))) ?? (await next(way > 0 ? 0 : state.head.events));
    if (e !== undefined) await goTo(e, { cones: false });
  } catch (error) {
    // The place below the field shows an error in the query.
    if (!(error instanceof ApiError && error.status === 400)) throw error;
  }
}

/** Starts the search. */
export function startSearch() {
  watch(["query", "head", "stretch"], (changed) => {
    if (changed.has("query") && input.value !== state.query) input.value = state.query;
    if (state.query || changed.has("query")) search();
  });
  input.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(() => update({ query: input.value }), TYPING_MS);
  });
  input.addEventListener(
    "keydown",
    attempt((event) => {
      if (event.key === "Escape") $(state.table ? "#table" : "#scroller").focus();
      if (event.key !== "Enter") return undefined;
      event.preventDefault();
      return goToMatch(event.shiftKey ? -1 : 1);
    }),
  );
}
