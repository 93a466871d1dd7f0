// The family of the run: each branch, and the event at which this one parts from its parent.

import { get } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { toast } from "../lib/shell.js";
import { count } from "../lib/words.js";
import { openBranch } from "./open.js";
import { instant } from "./phrases.js";
import { state, watch } from "./state.js";
import { attempt, eventLink, refill } from "./widgets.js";

/** @import {Head, Step} from "./types.js" */

/** The number of ancestors of a branch. @param {Head} head @param {string} run @returns {number} */
export function depthOf(head, run) {
  const parent = head.branches.find((branch) => branch.run === run)?.parent;
  return parent ? 1 + depthOf(head, parent) : 0;
}

/** Opens the next or the previous run of the family. @param {1|-1} way */
export function switchBranch(way) {
  const { branches, run } = state.head;
  if (branches.length < 2) return toast("This run has no branch. A fault that you add makes one.");
  return openBranch(
    branches[(branches.findIndex((branch) => branch.run === run) + way + branches.length) % branches.length].run,
  );
}

/**
 * Says what each of the two futures does first.
 * @param {HTMLElement} place
 * @param {string} parent
 */
async function showParting(place, parent) {
  const { head } = state;
  /** @type {{same: boolean, same_to: number, a: {event: Step}|null, b: {event: Step}|null}} */
  const { same, same_to, a, b } = await get("compare", { a: head.run, b: parent });
  const first = (/** @type {{event: Step}|null} */ side) =>
    side ? `${side.event.text}, at ${instant(head, side.event.t)}` : "the run ends";
  if (same) fill(place, "The change has no effect: both runs take the same steps.");
  else
    fill(
      place,
      "The two runs part at ",
      eventLink(same_to),
      ".",
      h("br"),
      h("b", {}, "Here: "),
      first(a),
      ".",
      h("br"),
      h("b", {}, "There: "),
      first(b),
      ".",
    );
}

function show() {
  const { head } = state,
    parent = head.branches.find(({ run }) => run === head.run)?.parent;
  const parting = h("p", { class: "note" });
  $("#branches").hidden = head.branches.length < 2;
  refill(
    $("#branches"),
    h("header", {}, h("h2", {}, "Branches"), h("span", {}, h("kbd", {}, "["), " ", h("kbd", {}, "]"))),
    h(
      "ul",
      {},
      head.branches.map(({ run, change, events, same_to }) =>
        h(
          "li",
          { style: { "padding-left": `${Math.min(4, depthOf(head, run)) * 12}px` } },
          h(
            "button",
            { "aria-current": run === head.run && "true", onclick: attempt(() => openBranch(run)) },
            h("i"),
            h("span", {}, change || "The original run"),
            h("small", {}, change && `from e${same_to} · `, count(events, "event")),
          ),
        ),
      ),
    ),
    parent && parting,
  );
  if (parent) attempt(showParting)(parting, parent);
}

/** Starts the list. */
export function startBranches() {
  watch(["head"], show);
}
