// Play and step, and the place of the cursor in words.

import { $, fill, h } from "../lib/dom.js";
import { list, number } from "../lib/words.js";
import { goTo, goToLoss, settle, step } from "./moves.js";
import { instant, nameOf } from "./phrases.js";
import { state, update, watch } from "./state.js";
import { attempt, icon } from "./widgets.js";

/** The milliseconds from one event to the next at each speed. */
const SPEEDS = { "½×": 700, "1×": 350, "4×": 90, "16×": 20 };

const speed = h(
  "select",
  { "aria-label": "Speed" },
  Object.entries(SPEEDS).map(([name, ms]) => h("option", { value: ms, selected: name === "1×" }, name)),
);
let timer = 0;

async function tick() {
  const moved = await step(1).catch(() => false);
  clearTimeout(timer);
  if (!moved) update({ playing: false });
  else if (state.playing) timer = setTimeout(tick, Number(speed.value));
}

/** Plays or pauses. At the end of the run, it plays from the start. */
export async function togglePlay() {
  if (state.playing) {
    update({ playing: false });
    return settle();
  }
  const { next, events } = state.stretch;
  if (next === null && state.cursor >= (events.at(-1)?.e ?? 0)) await goTo(0);
  update({ playing: true, cones: false });
  return tick();
}

/**
 * The nodes that lead, if the mechanism has leaders; otherwise the number of nodes that are down.
 */
function leaders() {
  const { head, moment } = state;
  if (!moment) return [];
  const nodes = head.nodes.map(({ id }) => ({ name: nameOf(head, id), ...moment.nodes[id] }));
  if (!Object.values(head.roles).includes("leader")) {
    const down = nodes.filter((node) => node.down).length;
    return [`${nodes.length - down} of ${nodes.length}`, "nodes are up"];
  }
  const names = nodes.filter((node) => !node.down && head.roles[node.role ?? ""] === "leader").map(({ name }) => name);
  if (names.length < 2) return [names[0] ?? "No node", "leads"];
  return [names.length > 2 ? `${names.length} nodes` : list(names), "act as leaders"];
}

function showPlace() {
  const { head, moment } = state,
    [who, what] = leaders();
  const place = moment && `e${moment.step.e} of ${number(head.events)} events`;
  fill(
    $("#where"),
    moment && [h("div", {}, h("b", {}, instant(head, moment.step.t)), place), h("div", {}, h("b", {}, who), what)],
  );
}

/** Starts the controls. */
export function startTransport() {
  const button = (/** @type {string} */ name, /** @type {string} */ label, /** @type {() => unknown} */ action) =>
    h("button", { "aria-label": label, title: label, onclick: attempt(action) }, icon(name));
  const play = Object.assign(button("play", "Play", togglePlay), { className: "play" });
  fill(
    $("#controls"),
    button("loss back", "Previous lost message", () => goToLoss(-1)),
    button("back", "Previous event", () => step(-1)),
    play,
    button("on", "Next event", () => step(1)),
    button("loss on", "Next lost message", () => goToLoss(1)),
    speed,
  );
  watch(["playing"], () => {
    clearTimeout(timer);
    fill(play, icon(state.playing ? "pause" : "play"));
    play.title = play.ariaLabel = state.playing ? "Pause" : "Play";
  });
  watch(["moment", "head"], showPlace);
}
