// The list of the run's faults. Removing one makes a branch.

import { $, h } from "../lib/dom.js";
import { count } from "../lib/words.js";
import { openFaultDialog } from "./break.js";
import { goToShown } from "./moves.js";
import { branch } from "./open.js";
import { clock, faultText, instant } from "./phrases.js";
import { canBranch, state, update, watch } from "./state.js";
import { attempt, icon, refill } from "./widgets.js";

/** @import {Fault} from "./types.js" */

/** A hunt's plan can have thousands of faults. */
const LISTED = 200;

/** @param {Fault} fault */
function item(fault) {
  const { head } = state,
    { id, from, to, lost } = fault;
  const when =
    to === null
      ? `from ${instant(head, from)}`
      : to === from || fault.kind === "drop"
        ? `at ${instant(head, from)}`
        : `${clock(head, from)} to ${instant(head, to)}`;
  const label = `Run again without f${id}`;
  return h(
    "li",
    { "data-line": fault.line },
    h(
      "button",
      { title: fault.line, onclick: attempt(() => (update({ pane: "diagram" }), goToShown(fault.e))) },
      h("b", {}, `f${id}`),
      h("code", {}, faultText(fault)),
      h("small", {}, when, lost > 0 && ` · ${lost} lost`),
    ),
    canBranch() &&
      h(
        "button",
        { class: "remove", "aria-label": label, title: label, onclick: attempt(() => branch({ without: id })) },
        icon("remove"),
      ),
  );
}

function show() {
  const { faults } = state.head;
  $("#faults").hidden = faults.length === 0 && !canBranch();
  refill(
    $("#faults"),
    h(
      "header",
      {},
      h("h2", {}, "Faults"),
      canBranch() &&
        h(
          "button",
          { class: "button plain", "aria-label": "Add a fault", onclick: () => openFaultDialog() },
          "Add",
          h("kbd", {}, "F"),
        ),
    ),
    faults.length > 0
      ? h("ul", {}, faults.slice(0, LISTED).map(item))
      : h("p", {}, "Choose an event and add a fault, or drag across the nodes’ heads to cut them off."),
    faults.length > LISTED &&
      h("p", { class: "note" }, `The list leaves out the last ${count(faults.length - LISTED, "fault")}.`),
  );
}

/** Starts the list. */
export function startFaults() {
  watch(["head"], show);
}
