// The heads of the columns: each node's name, role and term at the chosen event. A drag across
// them begins a partition.

import { $, fill, h } from "../lib/dom.js";
import { shortened } from "../lib/words.js";
import { openFaultDialog } from "./break.js";
import { roleTone } from "./ink.js";
import { goToNode } from "./moves.js";
import { capital, isClient, nameOf, roleName, unitOf } from "./phrases.js";
import { canBranch, state, watch } from "./state.js";
import { attempt } from "./widgets.js";

/** @import {Columns} from "./columns.js" */

const heads = $("#heads");

/** @type {Map<number, HTMLElement>} */
let buttons = new Map();
/** @type {Columns|null} */
let columns = null;

function showRoles() {
  const { head, moment } = state;
  const members = head.nodes.filter(({ id }) => !isClient(head, id));
  const short = new Map(shortened(members.map(({ name }) => name)).map((name, i) => [members[i].id, name]));
  for (const [n, button] of buttons) {
    const node = moment?.nodes[n],
      name = nameOf(head, n),
      role = node ? capital(roleName(head, n, node)) : "";
    const term = node && !node.down && node.state.term ? `term ${node.state.term}` : "";
    const label = [name, role, term].filter(Boolean).join(", ");
    if (button.title === label) continue;
    button.title = label;
    button.setAttribute("aria-label", label);
    button.dataset.tone = isClient(head, n) ? "client" : node?.down ? "down" : roleTone(head, node?.role);
    const letter = node && !node.down && node.role !== "·" ? node.role : "";
    fill(
      button,
      h("i", { class: "glyph" }, letter),
      h("b", {}, short.get(n) ?? name),
      h("span", {}, role, role && term && h("em", {}, ", "), term && h("small", {}, term)),
    );
  }
}

/** Puts a head above each column. @param {Columns} given */
export function showHeads(given) {
  columns = given;
  if (String([...buttons.keys()]) !== String(given.order)) {
    buttons = new Map(
      given.order.map((n) => [n, h("button", { class: "head", "data-node": n, onclick: attempt(() => goToNode(n)) })]),
    );
    fill(heads, h("span", { class: "unit" }), [...buttons.values()]);
  }
  heads.dataset.form = given.form;
  fill($(".unit", heads), given.gutter > 0 && unitOf(state.head));
  for (const [n, button] of buttons) {
    Object.assign(button.style, { left: `${given.x(n) - given.gap / 2}px`, width: `${given.gap}px` });
  }
  showRoles();
}

/**
 * The nodes whose heads lie between two places on the screen.
 * @param {number} a
 * @param {number} b
 */
function between(a, b) {
  if (!columns) return [];
  const { order, x, gap } = columns,
    { left } = heads.getBoundingClientRect();
  return order.filter((n) => left + x(n) + gap / 2 > Math.min(a, b) && left + x(n) - gap / 2 < Math.max(a, b));
}

/** @param {PointerEvent} down */
function drag(down) {
  if (!canBranch() || down.button !== 0 || down.pointerType === "touch") return;
  const ended = new AbortController(),
    { signal } = ended;
  /** @type {number[]} */
  let group = [];
  const mark = (/** @type {number[]} */ nodes) =>
    buttons.forEach((button, n) => button.classList.toggle("dragged", nodes.includes(n)));
  addEventListener(
    "pointermove",
    ({ clientX }) => {
      if (group.length > 0 || Math.abs(clientX - down.clientX) > 8) mark((group = between(down.clientX, clientX)));
    },
    { signal },
  );
  for (const type of ["pointerup", "pointercancel"]) {
    addEventListener(
      type,
      () => {
        ended.abort();
        mark([]);
        if (group.length === 0 || type !== "pointerup") return;
        // The click that ends a drag within one head must not move the cursor.
        addEventListener("click", (click) => click.stopPropagation(), {
          capture: true,
          once: true,
          signal: AbortSignal.timeout(50),
        });
        openFaultDialog(group);
      },
      { signal },
    );
  }
}

/** Starts the heads. */
export function startHeads() {
  watch(["moment", "head"], showRoles);
  heads.addEventListener("pointerdown", drag);
}
