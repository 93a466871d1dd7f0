// The dialog that adds a fault after the chosen event. It writes the fault as a line of a
// scenario, which can also be edited or typed.

import { explain } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { toast } from "../lib/shell.js";
import { branch } from "./open.js";
import { bare, instant, nameOf } from "./phrases.js";
import { canBranch, state, update } from "./state.js";
import { showDialog } from "./widgets.js";

/** @import {Moment} from "./types.js" */

/**
 * @typedef {{message: string, node: string, peer: string, groups: string, lasts: string}} Values
 */

/**
 * The kinds of faults, with the fields that each needs.
 * @type {{title: string, needs: string[], line: (values: Values) => string}[]}
 */
const KINDS = [
  { title: "Lose a message", needs: ["message"], line: (v) => `drop ${v.message}` },
  { title: "Crash a node", needs: ["node", "lasts"], line: (v) => `crash ${v.node}${v.lasts}` },
  { title: "Pause a node", needs: ["node", "lasts"], line: (v) => `pause ${v.node}${v.lasts}` },
  { title: "Stall a disk", needs: ["node", "lasts"], line: (v) => `stall ${v.node}${v.lasts}` },
  { title: "Partition", needs: ["groups", "lasts"], line: (v) => `partition ${v.groups}${v.lasts}` },
  { title: "Cut a link", needs: ["node", "peer", "lasts"], line: (v) => `block ${v.node} -> ${v.peer}${v.lasts}` },
  { title: "Slow a link", needs: ["node", "peer", "lasts"], line: (v) => `slow ${v.node} -> ${v.peer} x20${v.lasts}` },
  {
    title: "Lose at random",
    needs: ["node", "peer", "lasts"],
    line: (v) => `lose 50% ${v.node} -> ${v.peer}${v.lasts}`,
  },
  { title: "Set a clock", needs: ["node"], line: (v) => `jump ${v.node} +1s` },
];

/** A round length that the nodes notice: longer than their timeouts, or else a third of the run. */
function usualLength() {
  const { head, stretch } = state;
  const timeout = Math.max(0, ...stretch.events.flatMap(({ out }) => out.map(({ most }) => most ?? 0)));
  const ms = Math.max(10, Math.min(5000, (timeout > 0 ? 1.2 * timeout : (head.end - head.start) / 3) / 1e6));
  const size = 10 ** Math.floor(Math.log10(ms)),
    round = size * ([1, 2, 5].find((times) => times * size >= ms) ?? 10);
  return round >= 1000 ? `${round / 1000}s` : `${round}ms`;
}

/**
 * The fields of all kinds, and the function that reads them.
 * @param {Moment} moment
 * @param {number[]} group
 */
function fieldsOf({ step, messages }, group) {
  const { head, picked } = state,
    ids = head.nodes.map(({ id }) => id);
  const arriving = messages.filter(({ received }) => received.length > 0);
  const first = arriving.find(({ m }) => m === picked) ?? arriving.find(({ e }) => e === step.e) ?? arriving[0];
  const nodes = (/** @type {number|undefined} */ chosen) =>
    h(
      "select",
      { class: "field" },
      ids.map((n) => h("option", { value: `n${n}`, selected: n === chosen }, nameOf(head, n))),
    );
  const message = h(
    "select",
    { class: "field" },
    arriving.map((each) =>
      h(
        "option",
        { value: `m${each.m}`, selected: each === first },
        `${nameOf(head, each.from)} → ${nameOf(head, each.to)}: ${bare(each.b).slice(0, 48)}`,
      ),
    ),
  );
  const node = nodes(step.n),
    peer = nodes([first?.to, first?.from, ...ids].find((n) => n !== undefined && n !== step.n));
  const lasts = h("input", { class: "field", value: usualLength(), placeholder: "to the end", size: 9 });
  const boxes = ids.map((n) => h("input", { type: "checkbox", checked: group.includes(n) }));
  const side = (/** @type {boolean} */ cut) =>
    ids
      .filter((_, i) => boxes[i].checked === cut)
      .map((n) => `n${n}`)
      .join(" ");
  return {
    hasMessages: arriving.length > 0,
    /** @type {Record<string, HTMLElement>} */
    fields: {
      message: h("label", { class: "whole" }, "Message", message),
      node: h("label", {}, "Node", node),
      peer: h("label", {}, "To", peer),
      groups: h(
        "fieldset",
        { class: "whole" },
        h("legend", {}, "Cut these nodes off"),
        ids.map((n, i) => h("label", {}, boxes[i], nameOf(head, n))),
      ),
      lasts: h("label", {}, "For", lasts),
    },
    /** @returns {Values} */
    read: () => ({
      message: message.value,
      node: node.value,
      peer: peer.value,
      groups: `${side(true)} | ${side(false)}`,
      lasts: lasts.value.trim() && ` for ${lasts.value.replace(/\s/g, "")}`,
    }),
  };
}

/**
 * The request for a line. A line with a time of its own keeps it.
 * @param {string} line
 * @param {number} after
 */
function changeOf(line, after) {
  const lose = /^drop m(\d+)$/.exec(line)?.[1];
  if (lose !== undefined) return { lose: Number(lose) };
  return line.startsWith("at ") ? { fault: line } : { after, fault: line };
}

/** Opens the dialog. @param {number[]} [group] nodes to cut off */
export function openFaultDialog(group) {
  const { head, moment, picked } = state;
  if (!canBranch() || !moment)
    return toast("Only a simulated run can get a fault. A figure, a trace or a recording cannot.");
  update({ playing: false });
  const { fields, read, hasMessages } = fieldsOf(moment, group ?? [moment.step.n]);
  const wanted = group ? "groups" : picked !== null && hasMessages ? "message" : "node";
  const first = KINDS.find(({ needs }) => needs.includes(wanted));
  const radios = KINDS.map((kind) =>
    h("input", {
      type: "radio",
      name: "kind",
      checked: kind === first,
      autofocus: kind === first,
      disabled: kind.needs.includes("message") && !hasMessages,
    }),
  );
  const line = h("input", { class: "field code", required: true, spellcheck: "false", autocomplete: "off" });
  const problem = h("p", { class: "problem", role: "alert", hidden: true });
  const submit = h("button", { class: "button primary" }, "Make the branch");
  const write = () => {
    const kind = KINDS[radios.findIndex((radio) => radio.checked)];
    for (const [name, field] of Object.entries(fields)) field.hidden = !kind.needs.includes(name);
    line.value = kind.line(read());
  };
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    if (submit.ariaBusy) return;
    submit.ariaBusy = "true";
    try {
      await branch(changeOf(line.value.trim(), moment.step.e));
      dialog.close();
      update({ pane: "diagram" });
    } catch (error) {
      fill(problem, explain(error)).hidden = false;
    }
    submit.ariaBusy = null;
  };
  const dialog = showDialog(
    "Add a fault",
    h(
      "p",
      {},
      `It begins after e${moment.step.e}, at ${instant(head, moment.step.t)}. `,
      "The new future becomes a branch, and this run is kept.",
    ),
    h(
      "form",
      { class: "break", onsubmit, oninput: ({ target }) => target === line || write() },
      h(
        "div",
        { class: "kinds", role: "radiogroup", "aria-label": "Kind of fault" },
        KINDS.map(({ title }, i) => h("label", {}, radios[i], title)),
      ),
      h(
        "div",
        { class: "fields" },
        Object.values(fields),
        h("label", { class: "whole" }, "Line of the scenario", line),
      ),
      problem,
      h("footer", {}, submit),
    ),
  );
  write();
}
