// The keys of the page, and the dialog that lists them.

import { $, h } from "../lib/dom.js";
import { lettersAreOn, shortcuts, switchLetters } from "../lib/keys.js";
import { toggleTheme } from "../lib/theme.js";
import { switchBranch } from "./branches.js";
import { openFaultDialog } from "./break.js";
import { openExportDialog } from "./export.js";
import { clearChoice, followMessage, goToLoss, goToShown, showRoutine, step, stepOnNode } from "./moves.js";
import { copyLink } from "./stage.js";
import { state, update } from "./state.js";
import { togglePlay } from "./transport.js";
import { attempt, showDialog } from "./widgets.js";

/** In the table, up and down go from row to row. @param {1|-1} way */
const vertical = (way) => (state.table ? step(way) : stepOnNode(way));

/** Each line of the help with its keys. @type {[string, Record<string, () => unknown>][]} */
const KEYS = [
  ["Play and pause", { " ": togglePlay }],
  ["Previous and next event", { ArrowLeft: () => step(-1), ArrowRight: () => step(1) }],
  ["The same, on this node", { ArrowUp: () => vertical(-1), ArrowDown: () => vertical(1) }],
  [
    "To the sender, to the receiver",
    { "Shift+ArrowLeft": () => followMessage(-1), "Shift+ArrowRight": () => followMessage(1) },
  ],
  ["First and last event", { Home: () => goToShown(0), End: () => goToShown(state.head.events - 1) }],
  ["Previous and next lost message", { p: () => goToLoss(-1), n: () => goToLoss(1) }],
  ["Add a fault, which makes a branch", { f: () => openFaultDialog(), b: () => openFaultDialog() }],
  ["Previous and next branch", { "[": () => switchBranch(-1), "]": () => switchBranch(1) }],
  ["Search", { "/": () => (update({ pane: "diagram" }), $("#search input").focus()) }],
  ["Diagram or table", { v: () => update({ table: !state.table }) }],
  ["Show or hide routine", { r: () => showRoutine(!state.routine) }],
  ["Copy a link to this moment", { c: copyLink }],
  ["Export", { e: openExportDialog }],
  ["Light or dark", { d: toggleTheme }],
  ["Show everything in full ink", { Escape: clearChoice }],
  ["This help", { "?": openHelp }],
];

const ARROWS = { Left: "←", Right: "→", Up: "↑", Down: "↓" };

/** @param {string} key */
const keyName = (key) =>
  (key === " " ? "Space" : key.length === 1 ? key.toUpperCase() : key)
    .replace(/Arrow(\w+)/, (_, way) => ARROWS[/** @type {"Up"} */ (way)])
    .replace("+", " ")
    .replace("Escape", "Esc");

/** Opens the list of keys. */
export function openHelp() {
  const letters = h("input", {
    type: "checkbox",
    checked: lettersAreOn(),
    onchange: ({ target }) => switchLetters(target.checked),
  });
  const terms = [
    "type:append",
    "fate:dropped",
    "node:n3",
    "from:n1",
    "to:n2",
    "fault:f0",
    "in:command",
    "role:leader",
    "term>2",
    "after:e10",
    "m64",
  ];
  showDialog(
    "Keys and search",
    h("label", { class: "option" }, letters, "Use single letters as shortcuts"),
    h(
      "dl",
      { class: "keys" },
      KEYS.map(([text, keys]) => [
        h(
          "dt",
          {},
          Object.keys(keys).map((key) => h("kbd", {}, keyName(key))),
        ),
        h("dd", {}, text),
      ]),
    ),
    h("p", {}, "Shift and a click compare two events. A drag across the nodes’ heads begins a partition."),
    h(
      "p",
      {},
      "A search finds the events that match all its words and terms: ",
      h("code", {}, terms.join(" ")),
      ". Enter goes to the next match.",
    ),
  );
}

/** Binds the keys. */
export function startKeys() {
  const pairs = KEYS.flatMap(([, keys]) => Object.entries(keys));
  shortcuts(Object.fromEntries(pairs.map(([key, action]) => [key, attempt(() => state.open && action())])));
}
