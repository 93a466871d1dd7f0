// The pictures of the run, which follow the cursor. Two branches can stand side by side.

import { get } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { picturePanel, picturesOf } from "../picture/panel.js";
import { goTo } from "./moves.js";
import { state, update, watch } from "./state.js";
import { attempt } from "./widgets.js";

/** @import {Head, Step} from "./types.js" */

/** With more nodes than this, the picture takes the place of the diagram. */
const DIAGRAM_NODES_MAX = 64;

/** The branch beside this run: its parent, or else its latest branch. @param {Head} head */
const otherOf = ({ branches, run }) =>
  branches.find((it) => it.run === branches.find((own) => own.run === run)?.parent) ?? branches.findLast(({ parent }) => parent === run);

const nameOf = (/** @type {Head["branches"][0]|undefined} */ branch) => branch?.change || "The original run";

/** Starts the pictures. They must watch the state before the diagram, which measures its room. */
export function startPictures() {
  const toggle = (/** @type {"large"|"pair"} */ size) => () => update({ size: state.size === size ? "small" : size });
  const [pair, large] = [h("button", { class: "button plain", onclick: toggle("pair") }), h("button", { class: "button plain wide-only", onclick: toggle("large") })];
  const onward = h("button", { class: "button plain", title: "The next step of this branch, after the end of the other" }, "Go on");
  const [names, other] = [[h("h2"), h("h2")], picturePanel({}, onward)];
  const own = picturePanel({ go: (e) => goTo(e, { cones: false }), chosen: (tab) => update({ tab }) }, pair, large);
  const second = h("div", {}, names[1], other.element);
  fill($("#picture"), h("div", {}, names[0], own.element), second);
  /** @type {Head|undefined} */
  let beside;
  let mechanism = "";

  /** Shows the other branch at the time of the cursor. A last step lasts until its run ends. */
  async function showOther() {
    const { head, moment, stretch } = state, branch = otherOf(head);
    if (!branch || !moment) return;
    const [its, { e }] = await Promise.all([beside?.run === branch.run ? beside : get(`runs/${branch.run}`), get(`runs/${branch.run}/event`, { t: moment.step.t })]);
    const sameTo = (branch.parent === head.run ? branch : head.branches.find(({ run }) => run === head.run))?.same_to ?? 0;
    const same = moment.step.e < sameTo ? moment.step.e : e;
    const isLast = stretch.next === null && !stretch.events.some((step) => step.e > moment.step.e);
    /** @type {{events: Step[]}} */
    const { events } = isLast ? await get(`runs/${branch.run}/events`, { from: same, routine: state.routine ? "yes" : "no" }) : { events: [] };
    const show = (/** @type {number} */ e) => {
      const next = events.find((step) => step.e > e);
      Object.assign(onward, { hidden: !next, onclick: () => next && show(next.e) });
      return other.show((beside = its), e, state.tab);
    };
    if (moment === state.moment) await show(events.findLast(({ t }) => t <= head.end)?.e ?? same);
  }

  watch(["head", "moment", "size", "tab"], () => {
    const { head, moment } = state, hasPicture = picturesOf(head).length > 0, branch = otherOf(head);
    if (mechanism !== (mechanism = `${head.mechanism} ${head.nodes.length}`))
      Object.assign(state, { tab: 0, size: head.nodes.length > DIAGRAM_NODES_MAX ? "large" : "small" });
    const size = !hasPicture ? "none" : state.size === "pair" && !branch ? "small" : state.size;
    document.body.dataset.picture = size;
    fill(large, size === "large" ? "Diagram" : "Enlarge").hidden = size === "pair";
    fill(pair, size === "pair" ? "Diagram" : "Compare").hidden = !branch;
    pair.title = "Both branches side by side, at the same time";
    fill(names[0], nameOf(head.branches.find(({ run }) => run === head.run))).hidden = second.hidden = size !== "pair";
    fill(names[1], nameOf(branch));
    if (hasPicture && moment) own.show(head, moment.step.e, state.tab);
    if (size === "pair") attempt(showOther)();
  });
}
