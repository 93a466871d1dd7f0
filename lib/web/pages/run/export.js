// The dialog that saves the run in other forms.

import { download, explain } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { shortLink } from "./address.js";
import { state } from "./state.js";
import { showDialog } from "./widgets.js";

/** The title and the use of each form. @type {Record<string, [string, string]>} */
const FORMS = {
  svg: ["Picture", "SVG with a legend and this link"],
  mermaid: ["Mermaid", "a sequence diagram for Markdown"],
  trace: ["Trace", "JSON lines, which this page opens"],
  shiviz: ["ShiViz", "a log with vector clocks"],
  perfetto: ["Perfetto", "a timeline with flows"],
  scenario: ["Scenario", "the settings and faults as TOML"],
  command: ["Command", "repeats the run in a terminal"],
  test: ["Rust test", "repeats the run as a regression test"],
};

/** Opens the dialog. */
export function openExportDialog() {
  const { run, exports } = state.head,
    problem = h("p", { class: "problem", role: "alert", hidden: true });
  const save = async (/** @type {string} */ form) => {
    try {
      await download(`runs/${run}/export`, { form, link: shortLink() });
      dialog.close();
    } catch (error) {
      fill(problem, explain(error)).hidden = false;
    }
  };
  const forms = [...new Set([...Object.keys(FORMS), ...exports])].filter((form) => exports.includes(form));
  const dialog = showDialog(
    "Export the run",
    forms.map((form) =>
      h(
        "button",
        { class: "choice", "data-form": form, onclick: () => save(form) },
        h("b", {}, FORMS[form]?.[0] ?? form),
        h("span", {}, FORMS[form]?.[1]),
      ),
    ),
    problem,
  );
}
