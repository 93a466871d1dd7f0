// The task of a chapter above its run, and the mark of the branch that is open.

import { chapterLink, taskLink } from "../laboratory/links.js";
import { TASKS } from "../laboratory/tasks.js";
import { $, fill, h } from "../lib/dom.js";
import { count } from "../lib/words.js";
import { witness } from "../picture/claim.js";
import { openFaultDialog } from "./break.js";
import { state, watch } from "./state.js";
import { attempt } from "./widgets.js";

/** @import {Task} from "../laboratory/tasks.js" */
/** @import {Head} from "./types.js" */

/** A recipe without its changes of faults. @param {string|null} recipe */
const baseOf = (recipe) => String([...new URLSearchParams(recipe ?? "")].filter(([key]) => key !== "f" && key !== "x").sort());

/**
 * @param {Task} task @param {Head} head
 * @returns {Promise<[mark: "open"|"missed"|"solved", sentence: string]>}
 */
async function markOf({ kinds, shows, where = () => true, moral }, head) {
  const [fault, second] = head.faults;
  if (!fault) return ["open", "Choose an event or a message, and add the fault there."];
  if (second) return ["missed", `This run has ${count(head.faults.length, "fault")}, and the task allows one.`];
  if (!kinds.includes(fault.kind)) return ["missed", "The task asks for another kind of fault."];
  if (fault.kind === "drop" && fault.lost > 1) return ["missed", `This fault loses ${fault.lost} messages, and the task allows one.`];
  const found = await witness(head, shows);
  return found && where(found.names) ? ["solved", moral] : ["missed", "This fault does not have that effect. See what it does instead."];
}

/** Starts the task. */
export function startTask() {
  const [bar, status] = [$("#task"), h("p", { role: "status" })];
  watch(["task"], () => {
    const number = state.task ?? 0, task = TASKS[number - 1];
    if (!task) return;
    const hint = h("p", { class: "hint", hidden: true }, h("b", {}, "Hint: "), task.hint);
    const toggle = h("button", { class: "button", "aria-expanded": "false" }, "Hint");
    toggle.onclick = () => (toggle.ariaExpanded = String(!(hint.hidden = !hint.hidden)));
    fill(bar, h("div", {}, h("h2", {}, task.ask), status, hint),
      h("div", {}, h("button", { class: "button", onclick: () => openFaultDialog() }, "Add the fault"), toggle,
        h("a", { class: "button", href: taskLink(number, task.recipe) }, "Start again"),
        h("a", { class: "button plain", href: chapterLink(number) }, `Chapter ${number}`)));
  });
  watch(["head", "task"], attempt(async () => {
    const { head } = state, task = TASKS[(state.task ?? 0) - 1];
    bar.hidden = !task || baseOf(head.recipe) !== baseOf(task.recipe);
    delete fill(status).dataset.mark;
    if (bar.hidden || head.filling) return;
    const [mark, sentence] = await markOf(task, head);
    if (head === state.head) fill(status, h("b", {}, { open: "", missed: "Not yet. ", solved: "Solved. " }[mark]), sentence).dataset.mark = mark;
  }));
}
