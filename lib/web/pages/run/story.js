// The moments that matter, as a list that follows the cursor.

import { $, h } from "../lib/dom.js";
import { count } from "../lib/words.js";
import { storyOf } from "./chapters.js";
import { roleTone } from "./ink.js";
import { isLost } from "./layout.js";
import { goTo, goToShown } from "./moves.js";
import { instant } from "./phrases.js";
import { state, update, watch } from "./state.js";
import { attempt, refill } from "./widgets.js";

/** @import {Line} from "./chapters.js" */

/** @type {Line[]} */
let story = [];
/** @type {HTMLElement[]} */
let buttons = [];
/** The line that was clicked last. Several lines can lead to one event. */
let clicked = { index: -1, cursor: -1 };

/** @param {Line} chapter @param {number} index */
async function visit({ e, t, kind }, index) {
  update({ pane: "diagram" });
  const ofStep = ["role", "turn", "focus", "loss", "violation"].includes(kind);
  // In a recording, the step after a note may come seconds later.
  await (ofStep ? goTo(e, { cones: kind === "role" }) : goToShown(e, state.head.source === "recorded" ? t : undefined));
  if (kind === "loss")
    update({ picked: state.moment?.messages.find((message) => message.e === e && isLost(message))?.m ?? null });
  clicked = { index, cursor: state.cursor };
  mark();
}

/** @param {Line} chapter @param {number} index */
function item(chapter, index) {
  const { head } = state,
    { kind, role, text, t, lost, others } = chapter;
  const tone =
    { role: roleTone(head, role), turn: "follower", note: "client", focus: "violation", violation: "violation" }[kind] ?? "fault";
  return h(
    "button",
    { "data-kind": kind, "data-tone": tone, onclick: attempt(() => visit(chapter, index)) },
    h("i"),
    h("span", {}, text),
    h(
      "small",
      {},
      instant(head, t),
      lost > 0 && ` · ${count(lost, "message")} lost`,
      others > 0 && ` · and ${count(others, "more node")}`,
    ),
  );
}

function mark() {
  const { cursor } = state;
  const current = clicked.cursor === cursor ? clicked.index : story.findLastIndex(({ e }) => e <= cursor);
  buttons.forEach((button, index) => (button.ariaCurrent = index === current ? "step" : null));
  const list = buttons[current]?.closest("ol"),
    line = buttons[current];
  if (!list) return;
  // Only the list scrolls: the verdict above it stays in view.
  const hidden =
    line.offsetTop < list.scrollTop || line.offsetTop + line.offsetHeight > list.scrollTop + list.clientHeight;
  if (hidden) list.scrollTop = line.offsetTop - Math.max(0, (list.clientHeight - line.offsetHeight) / 2);
}

function show() {
  const { story_omitted: omitted, filling } = state.head,
    scrolled = document.querySelector("#story ol")?.scrollTop ?? 0;
  story = storyOf(state.head);
  buttons = story.map(item);
  clicked = { index: -1, cursor: -1 };
  const list = h(
    "ol",
    {},
    buttons.map((button) => h("li", {}, button)),
  );
  refill(
    $("#story"),
    h("header", {}, h("h2", {}, "What happens")),
    story.length > 0
      ? list
      : h(
          "p",
          {},
          filling
            ? "The cluster is idle. Write a key, and its way through the members appears here."
            : "No node changes its role, and nothing fails.",
        ),
    omitted > 0 &&
      h("p", { class: "note" }, `The list leaves out ${count(omitted, "moment")}. The search finds every event.`),
  );
  list.scrollTop = scrolled;
}

/** Starts the story. */
export function startStory() {
  watch(["head"], show);
  watch(["head", "cursor", "pane"], mark);
}
