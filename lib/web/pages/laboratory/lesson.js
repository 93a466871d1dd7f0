// A lesson: a figure step by step. Each step hides its answer at first, so that it can be
// predicted.

import { get, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { picturePanel } from "../picture/panel.js";
import { keysOfPage, lessonLink, mechanismLink, runLink } from "./links.js";
import { inline } from "./markdown.js";
import { picture } from "./picture.js";

/** @typedef {import("./types.js").Lesson} Lesson */
/** @typedef {import("./types.js").Stage} Stage */
/** @typedef {import("./types.js").Command} Command */

/**
 * The commands that all figures share, explained for a reader who meets one for the first time.
 * @type {Record<string, string>}
 */
const GLOSSES = {
  nodes: "starts the nodes",
  deliver: "messages in flight arrive",
  drop: "messages in flight are lost",
  status: "prints the state of each node",
  fire: "a timer runs out",
  pass: "time passes, and timers fire",
  run: "time passes, and messages arrive",
  cut: "the link loses its messages",
  isolate: "all links of the node are cut",
  heal: "all links work again",
  sent: "counts the messages since the last count",
  totals: "counts messages and disk writes",
};

/** @param {Lesson} lesson @param {AbortSignal} signal */
export function lessonView(lesson, signal) {
  const { stages, nodes } = lesson;
  const keys = keysOfPage();
  let at = Math.min(stages.length, Math.max(1, Number.parseInt(keys.get("step") ?? "") || 1)) - 1;
  const revealed = new Set(keys.has("shown") ? [at] : []);
  const panel = picturePanel();
  const run = send("POST", "runs", { recipe: String(new URLSearchParams({ figure: lesson.name })) }).then(({ run }) => get(`runs/${run}`));
  const isShown = () => revealed.has(at) || !stages[at].commands.at(-1)?.answer.length;
  const [past, present, paper] = [h("ol", { class: "past" }), h("section", { class: "present", "aria-label": "This step" }),
    h("div", { class: "paper", tabindex: 0 })];
  const spoken = h("p", { class: "spoken", role: "status" });
  const commands = stages.flatMap((stage) => stage.commands).filter(({ silent }) => !silent);
  const firsts = new Map(Object.entries(GLOSSES)
    .map(([verb, gloss]) => [commands.find(({ text }) => text.split(" ")[0] === verb), gloss]));
  const hasPicture = stages.some(({ before, after }) => [...before, ...after].some((line) => line.fate));
  const root = h("div", { class: "lesson", "data-figure": lesson.name, "data-steps": stages.length },
    h("nav", { class: "crumbs", "aria-label": "Breadcrumb" }, h("a", { href: pageLink("lab") }, "Laboratory"),
      h("a", { href: pageLink("lab/learn") }, "Course"),
      h("a", { href: mechanismLink(lesson.mechanism.name) }, lesson.mechanism.title)),
    h("h1", {}, lesson.title), h("div", { class: "text" }, past, present, spoken), h("div", { class: "drawings" }, panel.element, hasPicture && figure(lesson, paper)));

  function draw() {
    const earlier = stages.slice(0, at).flatMap(({ before, after }) => [...before, ...after]);
    const lines = [...earlier, ...stages[at].before, ...(isShown() ? stages[at].after : [])];
    const steps = lines.filter((line) => line.in);
    run.then((head) => panel.show(head, (steps.findLast(({ weight }) => weight !== "routine") ?? steps.at(-1))?.e ?? 0), () => {});
    if (paper.clientWidth) fill(paper, picture(nodes, lines, earlier.length, paper.clientWidth)).scrollTop = paper.scrollHeight;
  }
  function render() {
    const stage = stages[at];
    const isLast = at === stages.length - 1;
    const button = (/** @type {string} */ text, /** @type {() => void} */ onclick, kind = "") =>
      h("button", { class: `button ${kind}`, onclick }, text);
    fill(past, stages.slice(0, at).map((stage) => h("li", {}, transcript(stage, true, firsts))));
    fill(present, h("p", { class: "eyebrow" }, `Step ${at + 1} of ${stages.length}`), transcript(stage, isShown(), firsts),
      !isShown() && h("p", { class: "ask" }, "What will ", h("code", {}, stage.commands.at(-1)?.text), " do? Think about it, then look."),
      isLast && isShown() && ending(lesson),
      h("div", { class: "controls" }, h("button", { class: "button", disabled: at === 0, onclick: () => go(at - 1) }, "Back"),
        isShown() ? !isLast && button("Next", () => go(at + 1), "primary")
          : button("Show the answer", reveal, "primary")));
    Object.assign(root.dataset, { step: at + 1, shown: isShown() });
    draw();
  }
  function update() {
    history.replaceState(null, "", `${lessonLink(lesson.name)}&step=${at + 1}${revealed.has(at) ? "&shown=1" : ""}`);
    render();
    const control = /** @type {HTMLElement | null} */ (present.querySelector(".primary"));
    control?.focus({ preventScroll: true });
    present.scrollIntoView({ block: "nearest" });
    // A step may be taller than a phone.
    if (isShown()) present.lastElementChild?.scrollIntoView({ block: "nearest" });
    fill(spoken, present.querySelector(".ask, .script")?.textContent);
  }
  function go(/** @type {number} */ step) {
    at = Math.max(0, Math.min(stages.length - 1, step));
    update();
  }
  function reveal() {
    revealed.add(at);
    update();
  }
  addEventListener("keydown", (event) => {
    if (event.altKey || event.ctrlKey || event.metaKey || event.shiftKey) return;
    if (event.key === "ArrowLeft") go(at - 1);
    if (event.key === "ArrowRight") (isShown() ? go(at + 1) : reveal());
  }, { signal });
  const resizing = new ResizeObserver(draw);
  resizing.observe(paper);
  signal.addEventListener("abort", () => resizing.disconnect());
  render();
  requestAnimationFrame(() => (at ? present.scrollIntoView({ block: "nearest" }) : scrollTo(0, 0)));
  return root;
}

/** @param {Lesson} lesson @param {HTMLElement} paper */
function figure(lesson, paper) {
  return h("figure", { "aria-label": "The figure so far" },
    h("div", { class: "heads" }, lesson.nodes.map(({ name }) => h("b", {}, name))), paper,
    h("figcaption", {}, h("span", {}, "Time runs down. → arrived, ✕ lost or crashed, ○ in flight."),
      h("a", { href: runLink({ figure: lesson.name }) }, "Open the whole run")));
}

/**
 * The paragraphs and commands of a step.
 * @param {Stage} stage @param {boolean} isShown whether the last answer is visible
 * @param {Map<Command | undefined, string>} glosses
 */
function transcript({ text, commands }, isShown, glosses) {
  /** Silent commands that follow each other are one group. @type {Command[][]} */
  const groups = [];
  for (const command of commands) {
    if (command.silent && groups.at(-1)?.[0].silent) groups.at(-1)?.push(command);
    else groups.push([command]);
  }
  const line = (/** @type {Command} */ command) =>
    h("div", { class: "command" }, command.text, glosses.has(command) && h("span", { class: "gloss" }, glosses.get(command)));
  return [...text.map((paragraph) => h("p", { class: "paragraph" }, inline(paragraph))),
    groups.length > 0 && h("div", { class: "script code" }, groups.map((group, index) => {
      const [isLast, [command]] = [index === groups.length - 1, group];
      if (group.length > 2) return h("details", {}, h("summary", {}, `${group.length} commands that prepare the scene`),
        group.map(line));
      const answer = command.answer.map((text) => h("div", { class: "output" }, text));
      return h("div", {}, group.map(line), isLast && !isShown ? h("div", { class: "output" }, "…") : answer);
    }))];
}

/** @param {Lesson} lesson */
function ending({ next, mechanism }) {
  return h("div", { class: "ending" }, h("p", {}, h("b", {}, "This is the end of the worked example.")),
    h("div", { class: "controls" }, h("a", { class: "button primary", href: mechanismLink(mechanism.name) }, "Break it yourself"),
      next && h("a", { class: "button", href: lessonLink(next.name), title: next.title }, "Next example")));
}
