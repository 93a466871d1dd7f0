// The frame around the diagram: the tabs, the tools, the legend, and the facts on the page's root.

import { $, fill, h } from "../lib/dom.js";
import { number } from "../lib/words.js";
import { momentLink } from "./address.js";
import { openExportDialog } from "./export.js";
import { showRoutine } from "./moves.js";
import { state, update, watch } from "./state.js";
import { attempt, copy, icon, tabs } from "./widgets.js";

/** Copies the link to this moment. */
export const copyLink = () => copy("The link to this moment", momentLink());

/** The legend explains only signs that occur in the run. */
function showLegend() {
  const { head, stretch, table } = state,
    { from, next } = stretch;
  const fates = ["delivered", "duplicated", "blocked", "dropped", "in flight"].filter((fate) => head.fates[fate] > 0);
  const part =
    from > 0 || next !== null
      ? `e${from} to e${(next ?? head.events) - 1} of ${number(head.events)} events; scroll for more.`
      : "";
  fill(
    $("#legend"),
    !table && [
      ...fates.map((fate) =>
        h(
          "span",
          { class: "fate", "data-fate": fate, title: `${number(head.fates[fate])} in this run` },
          icon(fate),
          fate,
        ),
      ),
      stretch.events.some((step) => step.set.term) &&
        h("span", {}, h("i", { class: "odd" }), h("i", { class: "even" }), "terms"),
      head.focus.length > 0 && h("span", {}, h("i", { class: "ring" }), "part of the violation"),
    ],
    h(
      "span",
      { class: "scale" },
      table
        ? part || `The table shows ${number(stretch.events.length)} of ${number(head.events)} events.`
        : "Time runs down, not to scale.",
    ),
  );
}

/** The facts that programs read in place of pixels. */
function showFacts() {
  const { head, moment, picked, other, table } = state;
  Object.assign(document.body.dataset, {
    run: head.run,
    fingerprint: head.fingerprint ?? "",
    cursor: moment ? `e${moment.step.e}` : "",
    selected: other !== null ? `e${other}` : picked !== null ? `m${picked}` : "",
    view: table ? "table" : "diagram",
    events: head.events,
    branches: head.branches.length,
    filling: head.filling,
    fateDropped: head.fates.dropped,
    fateBlocked: head.fates.blocked,
  });
}

/** Starts the frame. It must watch the state before the diagram does, which measures it. */
export function startStage() {
  const markPane = tabs($("#panes"), { story: "Story", diagram: "Diagram", picture: "Picture", event: "Event" }, (pane) =>
    update({ pane }),
  );
  const markView = tabs($("#views"), { diagram: "Diagram", table: "Table" }, (view) =>
    update({ table: view === "table" }),
  );
  watch(["head", "stretch", "pane", "table", "routine", "warning"], () => {
    const { head, pane, table, routine, warning } = state;
    Object.assign(document.body.dataset, { open: "true", pane });
    fill($("#blank"));
    markPane(pane);
    markView(table ? "table" : "diagram");
    $("#scroller").hidden = table;
    $("#table").hidden = !table;
    $("#routine").ariaChecked = String(routine);
    fill($("#warning"), warning).hidden = !warning;
    fill(
      $("#nothing"),
      head.filling ? "Waiting for the first steps of the members…" : "This run has no events.",
    ).hidden = head.events > 0;
    showLegend();
  });
  watch(["head", "moment", "picked", "other", "table"], showFacts);
  $("#routine").addEventListener(
    "click",
    attempt(() => showRoutine(!state.routine)),
  );
  $("#copy").addEventListener("click", copyLink);
  $("#export").addEventListener("click", openExportDialog);
  $("#caption").addEventListener("click", () => update({ pane: "event" }));
}
