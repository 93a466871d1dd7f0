// The diagram as a table, for reading and for screen readers. Only the rows near the view exist.

import { $, fill, h } from "../lib/dom.js";
import { moveStretch, shownStretch } from "./events.js";
import { firstIndex, isLost } from "./layout.js";
import { goTo, goToShown, pick } from "./moves.js";
import { bare, clock, fateOf, nameOf, unitOf, worldSentence } from "./phrases.js";
import { state, watch } from "./state.js";
import { attempt } from "./widgets.js";

/**
 * A step, a lost message or an event of the world.
 * @typedef {{id: string, e: number, t: number, n: number|null, kind: string, text: string, more:
 *   string, choose: () => unknown}} Line
 */

const table = $("#table");
/**
 * The height of a row in pixels, as in parts.css, and the number of rows kept on each side of the
 * view.
 */
const ROW = 30,
  SPARE = 150;

/** @type {Line[]} */
let lines = [];
let first = 0,
  revealed = -1,
  paging = false;

/** @param {import("./types.js").Message} message */
const textOf = ({ b, fate }) => `“${bare(b)}”${fate === "delivered" ? "" : ` (${fate})`}`;

/** @returns {Line[]} */
function linesOf() {
  const { head } = state,
    { events, messages, world } = shownStretch();
  /** @type {Map<number, typeof messages>} */
  const sent = new Map(events.map(({ e }) => [e, []]));
  for (const message of messages) sent.get(message.e)?.push(message);
  const marks = world.map((event, i) => ({
    id: `w${i}`,
    e: event.e - 0.5,
    t: event.t,
    n: event.n,
    kind: event.w,
    text: worldSentence(head, event),
    more: "",
    choose: () => goToShown(event.e),
  }));
  const steps = events.flatMap(({ e, t, n, text, weight }) => {
    const own = sent.get(e) ?? [],
      rest = own.filter((message) => !isLost(message));
    const more = [...new Set(rest.map(textOf))]
      .map(
        (said) =>
          `${said} to ${rest
            .filter((message) => textOf(message) === said)
            .map(({ to }) => nameOf(head, to))
            .join(", ")}`,
      )
      .join("; ");
    return [
      { id: `e${e}`, e, t, n, kind: weight, text, more, choose: () => goTo(e, { reveal: false }) },
      ...own
        .filter(isLost)
        .map((message) => ({
          id: `m${message.m}`,
          e,
          t,
          n,
          kind: message.fate,
          text: `“${bare(message.b)}” to ${nameOf(head, message.to)}`,
          more: fateOf(message),
          choose: () => pick(message),
        })),
    ];
  });
  return [...marks, ...steps].sort((a, b) => a.e - b.e);
}

const chosenIndex = () =>
  Math.max(
    lines.findIndex(({ id }) => id === `e${state.cursor}`),
    lines.findIndex(({ id }) => id === `m${state.picked}`),
  );

/** @param {Line} line @param {number} index @param {boolean} chosen */
function rowOf({ id, e, t, n, kind, text, more, choose }, index, chosen) {
  const { head, found } = state,
    cells = [clock(head, t), id.startsWith("w") ? "" : id, n === null ? "" : nameOf(head, n), text, more];
  return h(
    "div",
    {
      role: "row",
      id: `row-${id}`,
      "aria-rowindex": index + 2,
      "aria-selected": String(chosen),
      "data-kind": kind,
      class: id.startsWith("e") && found.has(e) && "found",
      style: { top: `${index * ROW}px` },
      onclick: attempt(choose),
    },
    cells.map((cell, i) => h("div", { role: "gridcell", title: i > 2 && cell }, cell)),
  );
}

function draw() {
  const chosen = chosenIndex(),
    { scrollTop, clientHeight } = table;
  const outside = chosen * ROW < scrollTop || (chosen + 3) * ROW > scrollTop + clientHeight;
  const top =
    chosen >= 0 && revealed !== state.reveal && outside ? Math.max(0, chosen * ROW - clientHeight * 0.42) : scrollTop;
  if (chosen >= 0) revealed = state.reveal;
  first = Math.floor(top / ROW);
  const from = Math.max(0, first - SPARE),
    rows = lines.slice(from, first + Math.ceil(clientHeight / ROW) + SPARE);
  const titles = [unitOf(state.head), "Id", "Node", "What happens", "Messages"];
  fill(
    table,
    h(
      "div",
      { role: "row", class: "titles", "aria-rowindex": 1 },
      titles.map((title) => h("div", { role: "columnheader" }, title)),
    ),
    h(
      "div",
      { role: "rowgroup", style: { height: `${lines.length * ROW}px` } },
      rows.map((line, i) => rowOf(line, from + i, from + i === chosen)),
    ),
  );
  table.scrollTop = top;
  table.ariaRowCount = String(lines.length + 1);
  if (rows[chosen - from]) table.setAttribute("aria-activedescendant", `row-${lines[chosen].id}`);
  else table.removeAttribute("aria-activedescendant");
}

/** Lists the stretch anew, and keeps the top row in its place. */
function arrange() {
  const index = Math.floor(table.scrollTop / ROW),
    anchor = lines[index],
    offset = table.scrollTop - index * ROW;
  const behind = anchor ? index - firstIndex(lines, ({ e }) => e >= anchor.e) : 0;
  lines = linesOf();
  table.querySelector("[role=rowgroup]")?.replaceWith(h("div", { style: { height: `${lines.length * ROW}px` } }));
  if (anchor) table.scrollTop = (firstIndex(lines, ({ e }) => e >= anchor.e) + behind) * ROW + offset;
}

async function scrolled() {
  const index = Math.floor(table.scrollTop / ROW),
    { from, next } = state.stretch;
  if (Math.abs(index - first) > SPARE / 2) draw();
  const nearEnd = (from > 0 && index < SPARE / 2) || (next !== null && index > lines.length - SPARE);
  if (paging || !nearEnd || !lines[index] || revealed !== state.reveal) return;
  paging = true;
  await moveStretch(Math.ceil(lines[index].e)).finally(() => (paging = false));
}

/** Starts the table. */
export function startTable() {
  watch(["head", "stretch", "moment", "picked", "found", "table", "reveal", "pane"], (changed) => {
    if (changed.has("table")) revealed = -1;
    if (!state.table) return void fill(table);
    arrange();
    draw();
  });
  table.addEventListener("scroll", attempt(scrolled), { passive: true });
}
