// The Run page: puts its parts together, and opens the run that the address or a file names.

import { explain } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { pageLink } from "../lib/place.js";
import { ready, shell } from "../lib/shell.js";
import { keepLink, startAddress } from "./address.js";
import { startBranches } from "./branches.js";
import { startDiagram } from "./diagram.js";
import { startFaults } from "./faults.js";
import { startHeads } from "./heads.js";
import { readInk } from "./ink.js";
import { startInspector } from "./inspector.js";
import { openHelp, startKeys } from "./keys.js";
import { readLink } from "./link.js";
import { openLink, openTrace } from "./open.js";
import { startOverview } from "./overview.js";
import { startPictures } from "./pictures.js";
import { startSearch } from "./search.js";
import { startStage } from "./stage.js";
import { state, update } from "./state.js";
import { startStory } from "./story.js";
import { startSummary } from "./summary.js";
import { startTable } from "./table.js";
import { startTask } from "./task.js";
import { startTransport } from "./transport.js";

/** The run of an address without a recipe: a leader loses a message and is then cut off. */
const FIRST_RUN = new URLSearchParams([
  ["m", "raft"],
  ["n", "5"],
  ["s", "4"],
  ["set", "timeout-least=40ms"],
  ["set", "timeout-most=80ms"],
  ["set", "check-quorum=no"],
  ["set", "leases=no"],
  ["d", "0.2s"],
  ["f", "at 0.075s drop append n2 -> n4 x1"],
  ["f", "at 0.092s partition n1 n2 | n3 n4 n5 for 0.07s"],
]).toString();

const file = /** @type {HTMLInputElement} */ ($("#file"));
const site = shell(
  "lab",
  h("button", { class: "button plain wide-only", onclick: () => file.click() }, "Open a trace"),
  h("button", { class: "button plain wide-only", onclick: openHelp }, h("kbd", {}, "?"), "Help"),
);

/** Shows a text in place of a run. @param {string} title @param {string} [problem] */
async function showBlank(title, problem) {
  const hasLaboratory = await site.then(({ sections }) => sections.includes("lab"), () => false);
  update({ open: false, playing: false });
  document.body.dataset.open = "false";
  fill(
    $("#blank"),
    h("h1", {}, title),
    problem && h("p", { class: "problem", role: "alert" }, problem),
    h(
      "p",
      {},
      "Drop a trace on this page to see its run. ",
      h("code", {}, "synod lab run raft --trace FILE"),
      " writes one, and so does the export of a recording.",
    ),
    h(
      "div",
      {},
      h("button", { class: "button primary", onclick: () => file.click() }, "Open a trace"),
      hasLaboratory && h("a", { class: "button", href: pageLink("lab") }, "Choose a mechanism"),
    ),
  );
}

/**
 * Runs an action that opens a run. The page is not ready meanwhile.
 * @param {() => Promise<unknown>} action
 */
async function opening(action) {
  document.body.dataset.ready = "false";
  await action();
  // A recording belongs to the cluster. The menu stays empty if the server does not answer.
  await site.catch(() => {});
  const section = pageLink(state.open && state.head.source === "recorded" ? "cluster" : "lab");
  for (const link of document.querySelectorAll(".top nav a"))
    link.ariaCurrent = link.getAttribute("href") === section ? "page" : null;
  ready();
}

async function openAddress() {
  const { hash } = location,
    link = readLink(hash),
    namesRun = Boolean(link.recipe || link.run) || link.packed !== null;
  if (!state.open && /(^|&)(break|shrink)=/.test(link.recipe ?? "")) {
    fill(
      $("#blank"),
      h("h1", {}, "Looking for the shortest run that fails…"),
      h(
        "p",
        {},
        "The laboratory tries seeds and removes every fault that the violation does not need. This can take a minute.",
      ),
    );
  }
  try {
    if (!namesRun && !(await site).sections.includes("lab")) return await showBlank("Open a trace");
    if (!(await openLink(namesRun ? link : { ...link, recipe: FIRST_RUN }))) return;
    keepLink(namesRun ? hash : "");
  } catch (error) {
    await showBlank("This run cannot be opened", explain(error));
  }
}

/** @param {File|undefined} trace */
async function openFile(trace) {
  if (!trace) return;
  try {
    await openTrace(trace);
  } catch (error) {
    if (state.open) update({ warning: `${trace.name} cannot be opened. ${explain(error)}` });
    else await showBlank(`${trace.name} cannot be opened`, explain(error));
  }
  file.value = "";
}

readInk();
addEventListener("theme", readInk);
for (const start of [
  startTask,
  startStage,
  startPictures,
  startHeads,
  startDiagram,
  startTable,
  startOverview,
  startTransport,
  startInspector,
  startSummary,
  startFaults,
  startBranches,
  startStory,
  startSearch,
  startAddress,
  startKeys,
])
  start();

file.addEventListener("change", () => opening(() => openFile(file.files?.[0])));
addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
addEventListener("drop", (event) => {
  const trace = event.dataTransfer?.files[0];
  if (!trace) return;
  event.preventDefault();
  opening(() => openFile(trace));
});
addEventListener("hashchange", () => opening(openAddress));
opening(openAddress);
