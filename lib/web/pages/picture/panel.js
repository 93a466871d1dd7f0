// A panel with the pictures of a run at one event, and the sentence about that event.

import { explain, get } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { count } from "../lib/words.js";
import { drawBoxes } from "./boxes.js";
import { drawCurve, drawGrid, seriesQuery } from "./curve.js";
import { BLOCK, fetchFilm, membersAt } from "./film.js";
import { drawMarks } from "./marks.js";
import { drawRing } from "./ring.js";
import { Sheet } from "./sheet.js";
import { drawTable } from "./table.js";

/** @import {Child} from "../lib/dom.js" */
/** @import {Head} from "../run/types.js" */
/** @import {Film, Picture, Scene} from "./types.js" */

const KINDS = new Map([["marks", drawMarks], ["ring", drawRing], ["table", drawTable], ["grid", drawGrid],
  ["curve", drawCurve], ["boxes", drawBoxes]]);
/** With more nodes than this, a grid comes first. */
const CROWD = 12;
/** The picture of a trace that declares none, and whose nodes have logs. @type {Picture} */
const LOGS = { kind: "table", title: "The logs", slots: [["log", "log", "commit"]] };

/** The pictures of a run that this page can draw. @param {Head} head @returns {Picture[]} */
export function picturesOf(head) {
  const known = head.pictures.filter(({ kind }) => KINDS.has(kind));
  const rank = (/** @type {Picture} */ { kind }) => Number(kind !== "grid" || head.nodes.length <= CROWD);
  return known.length > 0 ? known.toSorted((a, b) => rank(a) - rank(b)) : head.has_logs ? [LOGS] : [];
}

/**
 * @param {{go?: (e: number) => void, chosen?: (tab: number) => void}} [listeners] `go` gets the
 *   event that the reader clicks, and `chosen` the picture
 * @param {...Child} tools
 */
export function picturePanel({ go = () => {}, chosen = () => {} } = {}, ...tools) {
  const [tabs, paper, sentence] = [h("div", { class: "titles" }), h("div", { class: "drawn" }), h("p", { class: "sentence" })];
  const element = h("div", { class: "picture" }, h("header", {}, tabs, ...tools), paper, sentence);
  /**
   * The latest answers of the server, for one state of one run.
   * @type {Map<string, Promise<any>>}
   */
  const fetched = new Map();
  let [version, tab, latest] = ["", 0, 0];

  /** @param {string} key @param {() => Promise<any>} fetch */
  function once(key, fetch) {
    if (!fetched.has(key)) fetched.set(key, fetch().catch((error) => Promise.reject((fetched.delete(key), error))));
    if (fetched.size > 6) fetched.delete([...fetched.keys()].find((other) => other !== key) ?? "");
    return /** @type {Promise<any>} */ (fetched.get(key));
  }

  /** The steps around an event. @param {Head} head @param {number} e @returns {Promise<Film>} */
  function film(head, e) {
    if (version !== (version = `${head.run} ${head.events} ${head.end}`)) fetched.clear();
    const block = Math.floor(e / BLOCK);
    return once(`film ${block}`, () => fetchFilm(head, Math.max(0, (block - 1) * BLOCK), (block + 2) * BLOCK));
  }

  /**
   * Draws the run at an event. Of several calls, the last one counts.
   * @param {Head} head @param {number} e @param {number} [wanted] the picture
   */
  async function show(head, e, wanted = tab) {
    const request = ++latest, pictures = picturesOf(head), picture = pictures[(tab = Math.min(wanted, Math.max(0, pictures.length - 1)))];
    if (!picture || head.events === 0) return void (fill(paper), fill(sentence));
    try {
      const query = seriesQuery(picture);
      const [steps, series] = await Promise.all([film(head, e), query && once(JSON.stringify(query), () => get(`runs/${head.run}/series`, query))]);
      const step = steps.steps.find((step) => step.e === e);
      if (request !== latest || !step) return;
      const isActive = (/** @type {Head["faults"][0]} */ { from, to, groups }) => groups.length > 1 && from <= step.t && step.t < (to ?? Infinity);
      /** @type {Scene} */
      const scene = {
        ...steps, step, past: steps.steps.filter((it) => it.e <= e), members: membersAt(steps, step),
        faults: head.faults.filter(isActive), series: series?.series ?? [],
        go: async ({ e, t }) => go(e ?? (await get(`runs/${head.run}/event`, { t })).e),
      };
      const sheet = new Sheet();
      KINDS.get(picture.kind)?.(sheet, picture, scene);
      if (series?.omitted > 0) sheet.text(`Not shown: ${count(series.omitted, "more line")}.`, 4, (sheet.height += 16) - 7, { anchor: "start", tone: "quiet", size: 11 });
      fill(paper, sheet.finish(`${picture.title}. ${step.text}`));
      fill(sentence, /[.”]$/.test(step.text) ? step.text : `${step.text}.`);
    } catch (error) {
      if (request !== latest) return;
      fill(paper, h("p", { class: "problem" }, `The picture cannot be drawn. ${explain(error)}`));
    }
    const hadFocus = tabs.contains(document.activeElement);
    const button = (/** @type {Picture} */ { title }, /** @type {number} */ index) =>
      h("button", { "aria-pressed": String(index === tab), onclick: () => (chosen(index), show(head, e, index)) }, title);
    fill(tabs, pictures.length > 1 ? pictures.map(button) : h("b", {}, picture.title));
    if (hadFocus) /** @type {HTMLElement} */ (tabs.children[tab]).focus();
    Object.assign(element.dataset, { kind: picture.kind, at: `e${e}`, tab });
  }
  return { element, show, film };
}
