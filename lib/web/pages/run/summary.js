// The top of the left side: the name of the run, its seed and size, and the verdict.

import { get } from "../lib/api.js";
import { $, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { count, duration, list, quoted } from "../lib/words.js";
import { keyOf, partsOf, valueOf } from "./link.js";
import { goTo } from "./moves.js";
import { capital, instant, nameOf } from "./phrases.js";
import { state, update, watch } from "./state.js";
import { icon, refill } from "./widgets.js";

/** @import {Head} from "./types.js" */

/**
 * The recipe with another seed and another number of nodes. Changes by hand belong to the old run
 * and are left out, as are faults of nodes that the new run lacks.
 * @param {string} recipe
 * @param {Record<string, string>} values
 */
function varied(recipe, values) {
  const fits = (/** @type {string} */ line) =>
    !/drop m\d/.test(line) &&
    [...line.matchAll(/\bn(\d+)/g)].every((found) => !values.n || Number(found[1]) <= Number(values.n));
  const [first, ...rest] = partsOf(recipe).filter(
    (part) => !(keyOf(part) in values) && (keyOf(part) !== "f" || fits(valueOf(part))),
  );
  return [first, new URLSearchParams(values), ...rest].join("&");
}

/** The fields for the seed and the number of nodes, if the recipe has them. @param {Head} head */
function settings({ recipe, branches, nodes, seed }) {
  const keys = partsOf(recipe ?? "").map(keyOf),
    root = branches[0]?.recipe ?? recipe ?? "";
  if (!keys.includes("m") || keys.some((key) => ["figure", "break", "scenario", "shrink"].includes(key))) return null;
  const hunted = keys.includes("hunt");
  const field = (/** @type {string} */ label, /** @type {string} */ name, /** @type {string|number} */ value) =>
    h(
      "label",
      {},
      label,
      h("input", {
        class: "field",
        name,
        value,
        required: true,
        inputmode: "numeric",
        pattern: "[0-9]+",
        title: "A whole number",
      }),
    );
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.target)));
    location.hash = varied(root, /** @type {Record<string, string>} */ (values));
  };
  return h(
    "form",
    { class: "settings", onsubmit },
    !hunted && field("Nodes", "n", nodes.length),
    field("Seed", hunted ? "hunt" : "s", seed ?? 1),
    h("button", { class: "button" }, "Run"),
  );
}

/** The way back to the lesson or the mechanism. @param {Head} head */
function origin({ recipe }) {
  const keys = new URLSearchParams(recipe ?? ""),
    figure = keys.get("figure"),
    mechanism = keys.get("m");
  if (figure) return h("a", { class: "linkish", href: pageLink("lab/learn", `figure=${encodeURIComponent(figure)}`) }, "Lesson");
  return mechanism && h("a", { class: "linkish", href: pageLink("lab", `m=${encodeURIComponent(mechanism)}`) }, "About");
}

/**
 * The name of a property. A name such as AC1 tells little, so the laboratory's sentence follows.
 * @param {Head} head
 * @param {string} property
 */
function promise({ recipe }, property) {
  const line = h("p", { class: "promise" }, h("b", {}, property));
  const mechanism = new URLSearchParams(recipe ?? "").get("m");
  const add = (/** @type {import("../laboratory/types.js").Mechanism} */ { properties }) => {
    const sentence = properties.find(({ name }) => name === property)?.sentence;
    if (sentence) line.append(`: ${quoted(sentence)}`);
  };
  if (mechanism) get(`laboratory/mechanisms/${encodeURIComponent(mechanism)}`).then(add, () => {});
  return line;
}

/**
 * A violated property with its nodes and its moment.
 * @param {Head} head
 * @param {{property: string, text: string}} violation
 */
function finding(head, { property, text }) {
  const moment = head.story.find(({ kind }) => kind === "violation");
  const nodes = [...new Set(head.story.flatMap(({ kind, n }) => (kind === "focus" && n !== null ? [n] : [])))].sort(
    (a, b) => a - b,
  );
  const e = head.focus.at(-1) ?? moment?.e;
  const go = () => (update({ pane: "diagram" }), goTo(e ?? 0, { cones: false }));
  return h(
    "div",
    { class: "finding" },
    h("h2", {}, icon("flag"), "A property is violated"),
    property && promise(head, property),
    h("p", {}, text),
    e !== undefined &&
      h(
        "button",
        { class: "linkish block", onclick: go },
        moment ? `At ${instant(head, moment.t)}, after e${e}` : `After e${e}`,
        nodes.length > 0 && ` (${list(nodes.map((n) => nameOf(head, n)))})`,
      ),
  );
}

/** @param {Head} head */
function verdict(head) {
  // A trace without a verdict may still record a violation.
  const told = head.story.filter(({ kind }) => kind === "violation").map(({ text }) => ({ property: "", text }));
  const { holds = [], unjudged = [], later = [], violated = told } = head.verdict ?? {};
  if (violated.length > 0) return violated.map((violation) => finding(head, violation));
  if (holds.length + unjudged.length === 0) return null;
  const all = unjudged.length === 0 && holds.length > 1 ? "All " : "";
  return h(
    "details",
    { class: "verdict" },
    h(
      "summary",
      {},
      icon("holds"),
      `${all}${count(holds.length, "property holds", "properties hold")}`,
      unjudged.length > 0 && `, ${unjudged.length} not judged`,
    ),
    holds.length > 0 && h("p", {}, `In this run: ${holds.join(", ")}.`),
    unjudged.length > 0 && h("p", {}, `Not judged in this run: ${unjudged.join(", ")}.`),
    later.length > 0 && h("p", {}, `A longer run, in which all faults end, shows: ${later.join(", ")}.`),
  );
}

function show() {
  const { head } = state,
    form = settings(head),
    title = capital(head.title);
  const facts = [
    head.source === "trace" && "A saved trace",
    !form && head.source !== "recorded" && count(head.nodes.length, "node"),
    !form && head.seed !== null && `seed ${head.seed}`,
    duration(head.end - head.start),
    count(head.events, "event"),
  ];
  const activity = head.source === "recorded" ? "The members are recording…" : "The rest is being simulated…";
  document.title = `${title}${head.seed === null ? "" : `, seed ${head.seed}`} · Synod`;
  refill(
    $("#summary"),
    origin(head),
    h("h1", { class: title.length > 24 && "long" }, title),
    h(
      "p",
      { class: "facts" },
      facts.filter(Boolean).map((fact, i, all) => [h("span", {}, fact, i < all.length - 1 && ","), " "]),
    ),
    head.filling && h("p", { class: "filling" }, h("i"), activity),
    form,
    head.blocked && h("div", { class: "finding blocked" }, h("h2", {}, icon("blocked"), "The run ends blocked"), h("p", {}, head.blocked)),
    verdict(head),
    head.remarks.map((remark) => h("p", { class: "note" }, quoted(remark))),
  );
}

/** Starts the summary. */
export function startSummary() {
  watch(["head"], show);
}
