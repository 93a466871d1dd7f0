// The space-time diagram: lays the stretch out, draws the part in view, and answers the pointer.

import { $, fill, h } from "../lib/dom.js";
import { openFaultDialog } from "./break.js";
import { columnsOf, orderOf } from "./columns.js";
import { moveStretch, shownStretch } from "./events.js";
import { showHeads } from "./heads.js";
import { hit } from "./hit.js";
import { prepare } from "./ink.js";
import { drawLabels, placeLabels } from "./labels.js";
import { firstIndex, layout, timeOf } from "./layout.js";
import { drawLifelines } from "./lifelines.js";
import { drawMessages } from "./messages.js";
import { clearChoice, compareWith, goTo, pick } from "./moves.js";
import { fateOf, instant, nameOf, worldSentence } from "./phrases.js";
import { sceneOf } from "./scene.js";
import { canBranch, state, update, watch } from "./state.js";
import { drawAxis, drawCursor, drawMarks, drawParting, drawSteps } from "./steps.js";
import { attempt } from "./widgets.js";

/** @import {Path, Scene} from "./scene.js" */

/**
 * What a layer needs to draw. `left`, `top`, `bottom` and `width` describe the part in view. `near`
 * and `lights` tell whether a step or a message keeps its full ink.
 * @typedef {{g: CanvasRenderingContext2D, scene: Scene, left: number, top: number, bottom: number,
 *   width: number, sees: (top: number, bottom: number) => boolean,
 *   near: (e: number, n: number) => boolean, lights: (path: Path) => boolean,
 *   picked: number|null, found: Set<number>}} Paint
 */

const [scroller, sheet, heads, tip] = ["#scroller", "#sheet", "#heads", "#tip"].map((selector) => $(selector));
const canvas = /** @type {HTMLCanvasElement} */ ($("#canvas"));

/** @type {Scene|null} */
let scene = null;
/** @type {import("./labels.js").Label[]} */
let labels = [];
/** The hidden step that the scene includes. @type {number|undefined} */
let guest;
/** The last request to show the cursor that was met. */
let revealed = -1;
let frame = 0,
  paging = false;

const viewHeight = () => scroller.clientHeight - heads.offsetHeight;

/** The row in the middle of the view. @param {Scene} shown */
function middleRow({ sheet: { rows } }) {
  const middle = scroller.scrollTop + viewHeight() / 2;
  return rows[
    Math.min(
      rows.length - 1,
      firstIndex(rows, (row) => row.y >= middle),
    )
  ];
}

/** Makes the scene anew, and keeps the middle of the view in its place. */
function arrange() {
  if (scroller.clientWidth === 0) return void (scene = null);
  const { head, routine, silence } = state,
    stretch = shownStretch();
  const anchor = scene?.head.run === head.run ? middleRow(scene) : undefined,
    offset = (anchor?.y ?? 0) - scroller.scrollTop;
  const columns = columnsOf(orderOf(head), scroller.clientWidth);
  // A short run spreads over the room that it has. A hidden step at the cursor must not change
  // that.
  const { from, next } = stretch,
    least = layout({ ...state.stretch, world: stretch.world }, { routine, silence }).height;
  // With few nodes, the texts of all messages share few gaps, and need more height.
  const usual = columns.order.length <= 4 && columns.form === "wide" ? 1.3 : 1;
  const zoom = Math.max(usual, from === 0 && next === null ? Math.min(2, viewHeight() / least) : 0);
  scene = sceneOf(head, stretch, layout(stretch, { routine, silence, zoom }), columns);
  guest = stretch.guest;
  labels = placeLabels(prepare(canvas, 1, 1), scene);
  showHeads(columns);
  sheet.style.width = `${columns.width}px`;
  sheet.style.height = `${scene.sheet.height + heads.offsetHeight}px`;
  const again = anchor && scene.sheet.rows.find((row) => row.t >= anchor.t && (row.t > anchor.t || row.n === anchor.n));
  if (again) scroller.scrollTop = again.y - offset;
  else revealed = -1;
}

/**
 * Scrolls to the cursor if that was asked for, and the cursor is not well in view.
 * @param {Scene} shown
 */
function reveal({ sheet: { byEvent }, columns }) {
  const row = byEvent.get(state.cursor);
  if (!row || revealed === state.reveal) return;
  const height = viewHeight(),
    y = row.y - scroller.scrollTop,
    x = columns.x(row.n) - scroller.scrollLeft;
  if (revealed < 0 || y < 40 || y > height - 70) scroller.scrollTop = row.y - height * 0.42;
  if (x < columns.gutter + 12 || x > scroller.clientWidth - 16) scroller.scrollLeft += x - scroller.clientWidth / 2;
  revealed = state.reveal;
}

/** The past and the future of the chosen event. @returns {Pick<Paint, "near"|"lights">} */
function cones() {
  const order = state.cones ? state.moment?.causality : null;
  if (!order) return { near: () => true, lights: () => true };
  const past = (/** @type {number} */ e, /** @type {number} */ n) => e <= (order.past[n] ?? -1);
  const future = (/** @type {number} */ e, /** @type {number} */ n) => e >= (order.future[n] ?? Infinity);
  const near = (/** @type {number} */ e, /** @type {number} */ n) => past(e, n) || future(e, n) || e === state.other;
  if (state.other !== null) return { near, lights: ({ message }) => (order.via ?? []).includes(message.m) };
  return {
    near,
    lights: ({ message: { e, from, to }, receive }) =>
      future(e, from) || (receive === null ? past(e, from) : past(receive, to)),
  };
}

function draw() {
  cancelAnimationFrame(frame);
  if (!scene) return;
  reveal(scene);
  const { scrollLeft: left, scrollTop: top, clientWidth: width } = scroller,
    height = viewHeight(),
    bottom = top + height;
  const g = prepare(canvas, width, height);
  Object.assign(canvas.style, { width: `${width}px`, height: `${height}px` });
  g.translate(-left, -top);
  const sees = (/** @type {number} */ a, /** @type {number} */ b) => b >= top - 30 && a <= bottom + 30;
  /** @type {Paint} */
  const paint = { g, scene, left, top, bottom, width, sees, picked: state.picked, found: state.found, ...cones() };
  const { rows, byEvent } = scene.sheet,
    cursor = byEvent.get(state.cursor);
  drawLifelines(paint);
  drawMessages(paint);
  drawSteps(paint);
  drawCursor(paint, cursor, byEvent.get(state.other ?? -1));
  drawLabels(paint, labels);
  drawMarks(paint);
  drawParting(paint);
  drawAxis(paint, cursor);
  document.body.dataset.visible = String(rows.filter((row) => row.y >= top && row.y <= bottom).length);
  update({ visible: [timeOf(scene.sheet, top), timeOf(scene.sheet, bottom)] });
}

/** Draws the new part, and fetches another stretch before the view reaches the end of this one. */
async function scrolled() {
  tip.hidden = true;
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(draw);
  if (!scene || paging) return;
  const { from, next } = state.stretch,
    margin = 1.5 * viewHeight(),
    { scrollTop } = scroller;
  const nearEnd =
    (from > 0 && scrollTop < margin) || (next !== null && scrollTop > scene.sheet.height - viewHeight() - margin);
  if (!nearEnd || revealed !== state.reveal) return;
  paging = true;
  await moveStretch(middleRow(scene).e).finally(() => (paging = false));
}

/** @param {MouseEvent} event */
function under(event) {
  const box = canvas.getBoundingClientRect(),
    touch = "pointerType" in event && event.pointerType === "touch";
  const x = event.clientX - box.left + scroller.scrollLeft,
    y = event.clientY - box.top + scroller.scrollTop;
  return scene ? hit(scene, x, y, touch ? 10 : 6) : {};
}

/** @param {MouseEvent} event */
function choose(event) {
  const { row, path } = under(event);
  if (row) return event.shiftKey ? compareWith(row.e) : goTo(row.e, { reveal: false });
  return path ? pick(path.message) : clearChoice();
}

/** @param {PointerEvent} event */
function hover(event) {
  const { row, path, mark } = event.pointerType === "touch" ? {} : under(event),
    { head } = state;
  canvas.classList.toggle("pointing", Boolean(row ?? path));
  const message = path?.message;
  const lines = row
    ? [row.step?.text ?? `A routine step of ${nameOf(head, row.n)}`, `e${row.e} · ${instant(head, row.t)}`]
    : message
      ? [message.b, `m${message.m} · ${nameOf(head, message.from)} to ${nameOf(head, message.to)} · ${fateOf(message)}`]
      : mark && [worldSentence(head, mark.world), instant(head, mark.world.t)];
  tip.hidden = !lines;
  if (!lines) return;
  fill(tip, lines[0], h("small", {}, lines[1]));
  tip.style.left = `${Math.min(event.clientX + 14, innerWidth - tip.offsetWidth - 8)}px`;
  tip.style.top = `${event.clientY + 18}px`;
}

/** Starts the diagram. */
export function startDiagram() {
  watch(
    ["head", "stretch", "moment", "cursor", "reveal", "picked", "other", "cones", "found", "table", "pane"],
    (changed) => {
      if (changed.has("head") && scene?.head.run !== state.head.run) revealed = -1;
      const stale = ["head", "stretch", "table", "pane"].some((key) => changed.has(/** @type {"head"} */ (key)));
      if (stale || !scene || guest !== shownStretch().guest) arrange();
      draw();
    },
  );
  new ResizeObserver(() => {
    if (!state.open) return;
    arrange();
    draw();
  }).observe(scroller);
  addEventListener("theme", draw);
  scroller.addEventListener("scroll", attempt(scrolled), { passive: true });
  for (const type of ["wheel", "touchmove"])
    scroller.addEventListener(type, () => update({ following: false }), { passive: true });
  canvas.addEventListener("click", choose);
  canvas.addEventListener("pointermove", hover);
  canvas.addEventListener("pointerleave", () => (tip.hidden = true));
  canvas.addEventListener("contextmenu", async (event) => {
    const { row, path } = under(event);
    if (!canBranch() || !(row ?? path)) return;
    event.preventDefault();
    await choose(event);
    openFaultDialog();
  });
}
