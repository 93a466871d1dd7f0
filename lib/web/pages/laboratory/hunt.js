// A hunt: starts and stops it, and shows its progress and its findings.

import { explain, isCancelled, send, stream } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { count, duration, number } from "../lib/words.js";

/** @typedef {import("./types.js").Progress} Progress */

/**
 * @param {import("./types.js").Mechanism} mechanism
 * @param {() => string[][]} settings the keys of the parameters that the visitor has set
 * @param {AbortSignal} signal ends the hunt
 */
export function huntPanel(mechanism, settings, signal) {
  const weakness = h("select", { class: "field", name: "weakness" }, h("option", { value: "" }, "none"),
    mechanism.weaknesses.map(({ name }) => h("option", { value: name }, name)));
  const runs = h("select", { class: "field", name: "runs" },
    [100, 1000, 10_000, 100_000].map((runs) => h("option", { value: runs, selected: runs === 1000 }, number(runs))));
  const button = h("button", { class: "button" }, "Start the hunt");
  const [figures, findings] = [h("div"), h("ul", { class: "rows findings" })];
  const verdict = h("p", { class: "verdict", role: "status" });
  const panel = h("form", { class: "hunt", "data-hunt": "idle", onsubmit },
    h("div", { class: "controls" }, button, mechanism.weaknesses.length > 0 && h("label", {}, "Weakness", weakness),
      h("label", {}, "Runs", runs)),
    figures, verdict, findings);
  /** Stops the running hunt, which ends when nobody reads its progress. @type {AbortController | null} */
  let running = null;
  /** @type {Progress | null} */
  let latest = null;

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (running) return running.abort();
    const keys = [["m", mechanism.name], ...settings(), ...(weakness.value ? [["w", weakness.value]] : [])];
    const total = Number(runs.value);
    [figures, verdict, findings].forEach((element) => fill(element));
    [button.textContent, panel.dataset.hunt] = ["Stop the hunt", "running"];
    [running, latest] = [new AbortController(), null];
    const ending = AbortSignal.any([signal, running.signal]);
    try {
      const { hunt } = await send("POST", "hunts", { recipe: String(new URLSearchParams(keys)), runs: total }, {}, ending);
      await stream(`hunts/${hunt}`, (progress) => show(progress, total), ending);
      if (panel.dataset.hunt === "running") throw new Error("the hunt ended without a result");
    } catch (error) {
      if (isCancelled(error)) conclude();
      else [verdict.textContent, panel.dataset.hunt] = [explain(error), "failed"];
    }
    [running, button.textContent] = [null, "Start the hunt"];
  }

  /** @param {Progress} progress @param {number} total */
  function show(progress, total) {
    if (progress.error) throw new Error(progress.error);
    fill(figures, h("progress", { max: total, value: progress.runs, "aria-label": "Runs" }), statistics(progress));
    // Findings are only added, so that a link keeps the focus.
    findings.append(...progress.findings.slice(findings.children.length).map(finding));
    latest = { ...progress, verdict: progress.so_far };
    if (progress.verdict) conclude();
  }

  function conclude() {
    fill(verdict, latest ? conclusion(latest) : "The hunt was stopped before its first run had ended.");
    panel.dataset.hunt = latest?.verdict ?? "inconclusive";
  }
  return panel;
}

/** @param {Progress} progress */
function statistics({ runs, seconds, simulated_seconds, faults }) {
  const rate = runs / Math.max(seconds, 1e-3);
  const injected = Object.values(faults).reduce((sum, count) => sum + count, 0);
  const figures = [[number(runs), "runs"], [rate < 10 ? rate.toFixed(1) : number(Math.round(rate)), "runs per second"],
    [duration(simulated_seconds * 1e9), "simulated"], [number(injected), "faults injected"]];
  return h("dl", { class: "figures" }, figures.map(([value, name]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

/** @param {Progress} progress */
function conclusion({ verdict, runs, findings, reason, faults }) {
  const tried = Object.keys(faults).length ? ` Faults tried: ${Object.keys(faults).join(", ")}.` : "";
  if (verdict === "violated") return h("b", {}, `${count(findings.length, "violation")} in ${count(runs, "run")}.`);
  if (verdict === "clean") return [h("b", {}, `0 violations in ${count(runs, "run")}, which is no proof.`), tried];
  return [h("b", {}, "The hunt is inconclusive:"), ` ${reason}.`];
}

/** @param {import("./types.js").Finding} finding */
function finding({ seed, property, sentence, events, recipe }) {
  return h("li", {}, h("a", { href: pageLink("lab/run", `${recipe}&shrink=1`), "data-property": property },
    h("span", {}, h("b", {}, h("span", { class: "violated" }, `⚑ ${property}`), `: ${sentence}`),
      h("small", {}, `Seed ${seed} · ${count(events, "event")} before shrinking`)),
    h("span", { class: "go" }, "Shrink and open")));
}
