// Puts the checker's result into words: a headline, a sentence, and the reasons.

import { h } from "../lib/dom.js";
import { count, duration, list } from "../lib/words.js";

/** @typedef {{ id: string, line: number, process: string, operation: string }} Operation */
/**
 * The verdict on one model, as in `synod check --json`.
 * @typedef {{ model: string, verdict: string, reason?: string, anomaly?: string | null,
 *   special_name?: string | null,
 *   sentence?: string, witness?: Operation[], steps?: { text: string }[],
 *   core?: { operations: Operation[] } | null }} Finding
 */
/**
 * @typedef {{ verdict: string, models: Finding[], weakest_broken: string[], assumptions: string[],
 *   format: string,
 *   history: string, seconds: number, summary: string, report: string,
 *   picture: import("./timeline.js").Picture }} Result
 */
/** @typedef {(model: string) => string} Title */

/** @type {Record<string, string>} */
const WORDS = { kept: "Legal", broken: "Illegal", unknown: "Unknown" };
const ROWS_MAX = 24;

/** The headline, and the sentence below it. @param {Result} result @param {Title} title */
export function verdict(result, title) {
  const [first, isOne] = [result.models[0], result.models.length === 1];
  const unknown = result.models.filter((finding) => finding.verdict === "unknown");
  const clause = {
    kept: `the history keeps ${isOne ? title(first.model) : count(result.models.length, "model")}`,
    broken: `the history breaks ${list(result.weakest_broken.map(title))}`,
    unknown: `there is no verdict on ${unknown.length === 1 ? title(unknown[0].model) : count(unknown.length, "model")}`,
  }[result.verdict];
  return { headline: `${WORDS[result.verdict]}: ${clause}`, lead: withCode(isOne ? reason(first) : result.summary) };
}

/**
 * The reasons for a result.
 * @param {Result} result @param {Title} title
 * @param {(bar: number) => void} choose selects an operation
 */
export function explanation(result, title, choose) {
  const isOne = result.models.length === 1;
  const broken = result.models.filter((finding) => result.weakest_broken.includes(finding.model));
  const distinct = broken.filter((finding, index) => broken.findIndex((other) => other.sentence === finding.sentence) === index);
  const unknown = new Set(result.models.filter((finding) => finding.verdict === "unknown").map(reason));
  const notes = [...(isOne ? [] : unknown), ...result.assumptions];
  return [
    ...distinct.flatMap((finding) => [
      h("h2", {}, `Why ${title(finding.model)} is broken`),
      !isOne && h("p", {}, withCode(reason(finding))),
      ...proof(finding, choose),
    ]),
    ...(result.verdict === "kept" ? order(result.picture, choose) : []),
    !isOne && h("h2", {}, "Models"),
    !isOne && h("ul", { class: "rows" }, result.models.map((finding) =>
      h("li", {}, h("div", {}, h("span", { class: "model" }, capital(title(finding.model))), badge(finding.verdict, finding.verdict))))),
    h("h2", {}, "How the history was read"),
    h("p", {}, `${capital(result.history)}; ${result.format}. The check took ${duration(result.seconds * 1e9)}.`),
    ...notes.map((note) => h("p", {}, withCode(note.replace(/--initial (nil|.*(?=\.$))/, "the initial value `$1`")))),
    h("details", {}, h("summary", {}, "The report of ", h("code", {}, "synod check")), h("pre", { class: "code", tabindex: 0 }, result.report)),
  ];
}

/** A verdict in one word. @param {string} verdict */
export function badge(verdict, word = WORDS[verdict].toLowerCase()) {
  return h("span", { class: "badge", "data-verdict": verdict }, word);
}

/** A sentence in which backquotes mark code. @param {string} text */
export function withCode(text) {
  return text.split(/`([^`]*)`/).map((part, index) => (index % 2 ? h("code", {}, part) : part));
}

/** @param {Finding} finding */
function reason({ verdict, reason, core, witness, sentence, anomaly, special_name: special }) {
  if (verdict === "kept") return "Every response is one that this model allows.";
  if (verdict === "unknown") return `${capital(reason ?? "")}.`;
  if (core && witness) {
    const [{ operation, process, line }] = witness;
    return `\`${operation}\` of process ${process} (line ${line}) cannot have taken effect at any moment between its invocation and its return.`;
  }
  const name = anomaly && (special ? ` This is called ${special} (${anomaly}).` : ` This is called ${anomaly}.`);
  return `${capital(sentence ?? "")}.${name ?? ""}`;
}

/**
 * The operations and the steps that prove a violation.
 * @param {Finding} finding @param {(bar: number) => void} choose
 */
function proof({ core, witness = [], steps = [] }, choose) {
  return [
    core && h("p", {}, "These operations cannot all have happened as recorded:"),
    ...rows(core?.operations ?? witness, choose, witness[0]?.id),
    core && steps.length > 0 && h("p", {}, "It fails in every state that was possible when it returned:"),
    !core && steps.length > 0 && h("p", {}, "The argument:"),
    h("ul", { class: "steps" }, steps.map((step) => h("li", {}, withCode(step.text)))),
  ];
}

/**
 * An order that explains a history of one key.
 * @param {Result["picture"]} picture @param {(bar: number) => void} choose
 */
function order({ orders, mark, line, client, label }, choose) {
  if (orders.length !== 1) return [];
  const operations = orders[0].map((bar) => ({ id: mark + bar, line: line[bar], process: client[bar], operation: label[bar] }));
  return [h("h2", {}, "An order that explains it"), ...rows(operations, choose)];
}

/**
 * The last operations of a list, as buttons.
 * @param {Operation[]} operations @param {(bar: number) => void} choose @param {string} [culprit]
 */
function rows(operations, choose, culprit) {
  const earlier = operations.length - ROWS_MAX;
  return [
    earlier > 0 && h("p", { class: "quiet" }, `${count(earlier, "earlier operation")}, and then:`),
    h("ul", { class: "rows" }, operations.slice(-ROWS_MAX).map(({ id, line, process, operation }) =>
      h("li", { class: id === culprit && "culprit" }, h("button", { type: "button", onclick: () => choose(Number(id.slice(1))) },
        h("span", { class: "quiet" }, id), h("code", {}, operation), h("span", { class: "quiet" }, `process ${process}, line ${line}`))))),
  ];
}

/** @param {string} text */
function capital(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
