// The view of one mechanism: its story, its lessons, its weaknesses, a hunt, and its essay.

import { explain, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { huntPanel } from "./hunt.js";
import { lessonLink, runLink, studyLink } from "./links.js";
import { inline, markdown } from "./markdown.js";
import { thumbnail } from "./thumbnails.js";

/** @typedef {import("./types.js").Mechanism} Mechanism */
/** @typedef {import("./types.js").Weakness} Weakness */

/** Further weaknesses are folded. */
const WEAKNESSES_SHOWN = 8;

/** @param {Mechanism} mechanism @param {AbortSignal} signal */
export function mechanismView(mechanism, signal) {
  const { form, settings } = storyForm(mechanism, signal);
  const { lessons, weaknesses, properties, survives, costs, papers, essay, notation } = mechanism;
  return h("div", { class: "mechanism", "data-mechanism": mechanism.name },
    h("nav", { class: "crumbs", "aria-label": "Breadcrumb" }, h("a", { href: pageLink("lab") }, "Laboratory"),
      h("a", { href: pageLink("lab", new URLSearchParams({ q: mechanism.subject })) }, mechanism.subject)),
    h("header", {}, h("div", {}, h("h1", {}, mechanism.title), h("p", { class: "lead" }, mechanism.question)),
      thumbnail(mechanism.thumbnail)),
    h("div", { class: "doing" },
      part("Watch it", "A short run that you can step through and disturb.", form),
      lessons.length > 0 && part("Predict it", "A worked example that asks before it shows.", h("ul", { class: "rows" },
        lessons.map((lesson) => h("li", {}, h("a", { href: lessonLink(lesson.name) }, h("b", {}, lesson.title),
          h("span", { class: "go" }, "Start the example")))))),
      weaknesses.length > 0 && part("Break it", "Each weakness opens a short run that shows it.",
        weaknessList(mechanism)),
      part("Hunt for a bug", "Random runs with random faults, each checked against all properties.",
        huntPanel(mechanism, settings, signal)),
      studies(mechanism, "Measure it", "Experiments, beside the published figures.", "experiment", mechanism.experiments),
      studies(mechanism, "Explore it", "Every state of a small world.", "world", mechanism.explorations)),
    h("aside", { "aria-label": "Guarantees" },
      part("It promises", "", h("dl", {}, properties.map(({ name, sentence, source }) =>
        [h("dt", {}, name), h("dd", { title: source }, inline(sentence))]))),
      survives.length > 0 && part("It survives", "",
        h("ul", { class: "bullets" }, survives.map((fault) => h("li", {}, inline(fault))))),
      notation.length > 0 && part("Reading its messages", "",
        h("ul", { class: "bullets" }, notation.map((line) => h("li", {}, line)))),
      costs.length > 0 && part("It costs", "", h("dl", {},
        costs.map(({ name, formula }) => [h("dt", {}, h("code", {}, formula)), h("dd", {}, name)])))),
    h("article", { class: "essay", "aria-label": "How it works" }, h("h2", {}, "How it works"), markdown(essay),
      papers.length > 0 && [h("h3", {}, "Papers"), h("ul", {}, papers.map((paper) => h("li", {}, paper)))]));
}

/**
 * @param {Mechanism} mechanism @param {string} title @param {string} subtitle @param {string} key
 * @param {import("./types.js").Study[]} all
 */
function studies({ name: m }, title, subtitle, key, all) {
  return all.length > 0 && part(title, subtitle, h("ul", { class: "rows" }, all.map(({ name, sentence }) => h("li", {},
    h("a", { href: studyLink({ m, [key]: name }) }, h("span", {}, h("b", {}, inline(sentence)), h("small", {}, h("code", {}, name))),
      h("span", { class: "go" }, "Open"))))));
}

/** @param {string} title @param {string} subtitle @param {Node} content */
function part(title, subtitle, content) {
  return h("section", { "aria-label": title }, h("header", {}, h("h2", {}, title),
    subtitle && h("p", { class: "quiet" }, subtitle)), content);
}

/**
 * The form of the story. `settings` returns the keys of the parameters that the visitor has set.
 * @param {Mechanism} mechanism @param {AbortSignal} signal
 */
function storyForm(mechanism, signal) {
  const fields = mechanism.parameters.map((parameter) => {
    const { name, choices, range } = parameter;
    const control = choices.length
      ? h("select", { class: "field", name }, choices.map((choice) =>
        h("option", { value: choice === parameter.default ? "" : choice, selected: choice === parameter.default }, choice)))
      : h("input", { class: "field", name, placeholder: parameter.default, autocomplete: "off", spellcheck: "false" });
    const help = h("small", {}, inline(parameter.sentence), !choices.length && ` (${range})`);
    return { name, control, label: h("label", {}, h("code", {}, name), control, help) };
  });
  const settings = () => fields.filter(({ control }) => control.value.trim())
    .map(({ name, control }) => ["set", `${name}=${control.value.trim()}`]);
  const seed = h("input", { class: "field", name: "seed", value: 1, inputmode: "numeric", autocomplete: "off" });
  const nodes = fields.find(({ name }) => name === "nodes");
  const others = fields.filter((field) => field !== nodes);
  const button = h("button", { class: "button primary" }, "Run the story");
  const problem = h("p", { class: "problem", role: "alert", hidden: true });
  /**
   * The server simulates first, so that a wrong value is explained beside its field.
   * @param {Event} event
   */
  async function onsubmit(event) {
    event.preventDefault();
    const keys = [["m", mechanism.name], ["s", seed.value.trim() || "1"], ...settings()];
    [button.disabled, problem.hidden] = [true, true];
    try {
      await send("POST", "runs", { recipe: String(new URLSearchParams(keys)) }, {}, signal);
      location.assign(runLink(keys));
    } catch (error) {
      fill(problem, explain(error)).hidden = false;
    }
    button.disabled = false;
  }
  const form = h("form", { onsubmit },
    h("div", { class: "controls" }, button, nodes && h("label", {}, "Nodes", nodes.control), h("label", {}, "Seed", seed)), problem,
    others.length > 0 && h("details", {}, h("summary", {}, "Parameters"),
      h("div", { class: "parameters" }, others.map(({ label }) => label))));
  return { form, settings };
}

/** @param {Mechanism} mechanism */
function weaknessList({ name, weaknesses }) {
  const rows = (/** @type {Weakness[]} */ some) => h("ul", { class: "rows" }, some.map((weakness) => h("li", {},
    h("a", { href: runLink({ m: name, break: weakness.name }), "data-weakness": weakness.name },
      h("span", {}, h("b", {}, inline(weakness.sentence)),
        h("small", {}, h("code", {}, weakness.name), ` · ${origin(weakness)}${promise(weakness)}`),
        weakness.reasons.length > 0 && h("small", {}, `Checked in the run: ${weakness.reasons.join("; ")}.`)),
      h("span", { class: "go" }, "Break it")))));
  const more = weaknesses.slice(WEAKNESSES_SHOWN);
  if (more.length < 3) return rows(weaknesses);
  return h("div", {}, rows(weaknesses.slice(0, WEAKNESSES_SHOWN)),
    h("details", {}, h("summary", {}, `${more.length} more`), rows(more)));
}

/** @param {Weakness} weakness */
function origin({ origin, source }) {
  return { assumption: `breaks the assumption “${source.replaceAll("_", " ")}”`, limit: "a known limit",
    bug: "a planted bug" }[origin];
}

/** @param {Weakness} weakness */
function promise({ violates }) {
  return violates.length > 3 ? "" : ` · violates ${new Intl.ListFormat("en-GB", { type: "disjunction" }).format(violates)}`;
}
