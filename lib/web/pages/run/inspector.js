// The chosen event or message in words: its cause, its effects, and its place in the causal order.

import { $, fill, h } from "../lib/dom.js";
import { duration, list, number } from "../lib/words.js";
import { picturesOf } from "../picture/panel.js";
import { openFaultDialog } from "./break.js";

import { compareWith, followRequest, pick } from "./moves.js";
import { branch } from "./open.js";
import { bare, entryText, fateOf, instant, isListed, messageSentence, nameOf } from "./phrases.js";
import { canBranch, state, update, watch } from "./state.js";
import { statesOf } from "./states.js";
import { attempt, eventLink, icon, refill } from "./widgets.js";

/** @import {Child} from "../lib/dom.js" */
/** @import {Causality, Message, Moment} from "./types.js" */

const EFFECTS = /** @type {Record<string, string>} */ ({
  reply: "answers",
  event: "reports",
  write: "writes",
  work: "starts work",
});

/** The most nodes with which a vector clock is written out. */
const VECTOR_NODES_MAX = 16;

/** Whether the machines have logical clocks, beside which those of the observer would confuse. */
const hasOwnClock = () => state.head.pictures.some(({ slots }) => slots.some(([name]) => name === "cones"));

/** The event that the next chosen one is to be compared with. @type {number|null} */
let pinned = null;
/** The folded sections that the reader has opened. @type {Set<string>} */
const opened = new Set();

/** @param {string} title @param {...Child} children */
const section = (title, ...children) => h("section", {}, h("h3", {}, title), ...children);

/**
 * A section that stays folded or unfolded from event to event.
 * @param {string} title
 * @param {Child} content
 */
const folded = (title, content) =>
  content &&
  h(
    "details",
    { open: opened.has(title), ontoggle: ({ target }) => (target.open ? opened.add(title) : opened.delete(title)) },
    h("summary", {}, title),
    content,
  );

/** @param {Moment} moment */
function cause({ step, messages }) {
  const message = messages.find(({ received }) => received.includes(step.e));
  if (message) {
    const delay = duration(step.t - message.t).replace(" ", "\u00a0");
    const from = `from ${nameOf(state.head, message.from)}, sent ${delay} earlier`;
    return h("p", {}, "The cause is ", eventLink(message.e, `“${bare(message.b)}”`), ` ${from}.`);
  }
  const input = { fire: "the timer", command: "the command", done: "the result" }[step.in];
  return input && step.b && step.b !== "()" && !step.text.includes(`“${step.b}”`) && h("p", {}, `The cause is ${input} “${step.b}”.`);
}

/** @param {Message} message */
function aboutMessage(message) {
  const { head } = state,
    held = (message.left ?? message.t) - message.t;
  const arrivals = message.received.flatMap((e, i) => [i > 0 ? " and " : "", eventLink(e)]);
  return [
    h("div", { class: "id" }, h("span", {}, `m${message.m} · sent at ${instant(head, message.t)}`)),
    h("h2", {}, messageSentence(head, message)),
    h(
      "p",
      {},
      "It is sent by ",
      eventLink(message.e),
      held > 0 && `, waits ${duration(held)} for the sender’s disk,`,
      arrivals.length > 0 && [
        " and is received by ",
        ...arrivals,
        ` after ${duration((message.end ?? 0) - message.t)}`,
      ],
      ".",
    ),
    canBranch() &&
      message.received.length > 0 &&
      h(
        "button",
        { class: "button lose", onclick: attempt(() => branch({ lose: message.m })) },
        icon("dropped"),
        "Lose this message",
      ),
  ];
}

/** @param {Moment} moment */
function changes({ step }) {
  // Entries such as progress.n3 repeat for each peer, and the table of logs shows the last entry.
  const isDetail = (/** @type {string} */ key) =>
    key.includes(".") || ("log" in step.set && ["last", "established"].includes(key));
  const rank = (/** @type {string} */ key) => (key === "role" ? 0 : isDetail(key) ? 2 : 1);
  const entries = Object.entries(step.set).filter(([key]) => isListed(key)).sort(([a], [b]) => rank(a) - rank(b));
  const rows = entries.map(([key, value]) => {
    const was = step.was[key];
    return h(
      "tr",
      {},
      h("th", { scope: "row" }, key),
      h(
        "td",
        {},
        was !== null && was !== undefined && h("span", { class: "was" }, `${entryText(state.head, key, was)} → `),
        h("b", {}, value === null ? "removed" : entryText(state.head, key, value)),
      ),
    );
  });
  const effects = step.out
    .filter(({ k, b }) => k in EFFECTS && b)
    .map(({ k, b }) => h("tr", {}, h("th", { scope: "row" }, EFFECTS[k]), h("td", {}, b)));
  const details = entries.filter(([key]) => isDetail(key)).length;
  const more = rows.splice(Math.min(10, details > 2 ? rows.length - details : rows.length)),
    all = [...rows, ...effects.slice(0, 3)];
  more.push(...effects.slice(3));
  return (
    all.length + more.length > 0 &&
    section(
      `What changes at ${nameOf(state.head, step.n)}`,
      h("table", { class: "diff" }, all),
      more.length > 0 && folded("More changes", h("table", { class: "diff" }, more)),
    )
  );
}

/** @param {Moment} moment */
function sent({ step, messages }) {
  const items = messages
    .filter(({ e }) => e === step.e)
    .map((message) =>
      h(
        "li",
        { "aria-current": message.m === state.picked && "true" },
        h("span", {}, nameOf(state.head, message.to)),
        h(
          "button",
          { title: `m${message.m}: ${message.b}`, onclick: () => pick(message) },
          message.routine ? message.kind : bare(message.b),
        ),
        h(
          "span",
          { class: "fate", "data-fate": message.fate },
          icon(message.fate),
          message.received.length > 0
            ? [h("span", { class: "spoken" }, message.fate), ...message.received.map((e) => eventLink(e))]
            : fateOf(message),
        ),
      ),
    );
  return items.length > 0 && section("What it sends", h("ul", { class: "sent" }, items));
}

/** @param {number} e @param {number} other @param {Causality} order */
function relation(e, other, { relation: kind, via = [] }) {
  const [first, second] = [Math.min(e, other), Math.max(e, other)];
  const path = via.length > 0 ? `through ${list(via.map((m) => `m${m}`))}` : "on the same node";
  return section(
    `Compared with e${other}`,
    h(
      "p",
      { id: "relation" },
      kind === "same"
        ? "This is the same event."
        : kind === "concurrent"
          ? [eventLink(first), " and ", eventLink(second), " are concurrent: no chain of messages connects them."]
          : [eventLink(first), " happened before ", eventLink(second), `, ${path}.`],
    ),
  );
}

/** @param {Moment} moment @param {Causality} order */
function causalOrder({ step }, order) {
  const parts = /** @type {const} */ (["before", "concurrent", "after"]);
  const pin = () => {
    pinned = pinned === null ? step.e : null;
    show();
  };
  return section(
    "Causal order",
    h(
      "div",
      { class: "cone" },
      parts.map((part) => h("i", { class: part, style: { flex: String(order[part]) } })),
    ),
    h(
      "div",
      { class: "cones" },
      parts.map((part) => h("span", {}, h("b", {}, number(order[part])), ` ${part}`)),
    ),
    !hasOwnClock() && order.vector.length <= VECTOR_NODES_MAX &&
      h("p", { class: "note" }, "Vector clock ", h("code", {}, state.head.nodes.map(({ name }, i) => `${name}: ${order.vector[i]}`).join(", "))),
    h(
      "button",
      { class: "linkish block", "aria-pressed": String(pinned !== null), onclick: pin },
      pinned === null ? "Compare with another event" : `Stop comparing with e${pinned}`,
    ),
  );
}

function show() {
  const { head, moment, picked, other } = state;
  if (!moment) return refill($("#inspector"), h("p", {}, "This run has no events yet."));
  const { step, causality } = moment,
    message = [...moment.messages, ...state.stretch.messages].find(({ m }) => m === picked);
  const states = statesOf(head, moment);
  refill(
    $("#inspector"),
    message
      ? aboutMessage(message)
      : [
          h(
            "div",
            { class: "id" },
            h("span", {}, `e${step.e} · ${instant(head, step.t)}`),
            !hasOwnClock() && h("span", {}, `Lamport ${number(step.lamport)}`),
          ),
          h("h2", { class: "told" }, step.text),
          cause(moment),
          head.focus.includes(step.e) &&
            h("p", { class: "decisive" }, icon("flag"), "The violation rests on this step."),
        ],
    state.way !== null
      ? h("button", { class: "button follow", onclick: attempt(() => followRequest(null)) }, "Show all requests again")
      : head.has_logs && !head.filling && (step.id !== undefined || step.out.some(({ k }) => k === "reply")) &&
        h("button", { class: "button follow", onclick: attempt(() => followRequest(step.e)) }, "Follow this request alone"),
    other !== null && causality?.relation && relation(step.e, other, causality),
    !message && changes(moment),
    sent(moment),
    causality && causalOrder(moment, causality),
    picturesOf(head).length > 0 ? folded("The state of all nodes", states) : states && section("All nodes at this moment", states),
    canBranch() && h("button", { class: "button break", onclick: () => openFaultDialog() }, "Add a fault here"),
  );
  const sentence = message ? messageSentence(head, message) : step.text;
  fill($("#caption"), sentence);
  if (!state.following) fill($("#spoken"), `e${step.e}, ${sentence}`);
}

/** Starts the inspector. */
export function startInspector() {
  watch(["moment", "picked", "other", "head", "way"], (changed) => {
    if (changed.has("head")) pinned = null;
    const { cursor, moment, other, picked } = state;
    if (pinned !== null && pinned !== cursor && other === null && picked === null && moment?.step.e === cursor) {
      update({ cones: true });
      compareWith(pinned);
    }
    show();
  });
}
