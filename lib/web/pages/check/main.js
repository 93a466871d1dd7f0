// The Check page: takes a history, has the server judge it, and shows the verdict and the timeline.

import { ApiError, explain, get, isCancelled, send } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { shortcuts } from "../lib/keys.js";
import { isStatic } from "../lib/place.js";
import { ready, shell, toast } from "../lib/shell.js";
import { bytes } from "../lib/words.js";
import { EXAMPLES } from "./examples.js";
import { badge, explanation, verdict, withCode } from "./explanation.js";
import { decoded, dropped, excerpt, joined } from "./files.js";
import { Timeline } from "./timeline.js";

/** A larger file would make the text field slow, so it is checked without being shown. */
const SHOWN_BYTES_MAX = 300_000;
/** A check that ends sooner never shows that it is under way. */
const PATIENCE_MS = 300;
/** @type {Record<string, string>} */
const SIGNS = { kept: "✓", broken: "✕", unknown: "?", error: "!", busy: "…" };

const main = $("main");
const settings = /** @type {HTMLFormElement} */ ($("#settings"));
const model = /** @type {HTMLSelectElement} */ ($("[name=model]"));
const text = /** @type {HTMLTextAreaElement} */ ($("#text"));
const picker = /** @type {HTMLInputElement} */ ($("#file"));
const invitation = text.placeholder;

/** The file that is checked, until the text field is edited. @type {Blob | null} */
let file = null;
/** @type {Timeline | null} */
let timeline = null;
let request = new AbortController();

if (isStatic) fill($("#privacy"), "The history is checked in your browser, and never leaves it.");
const [, choices] = await Promise.all([shell("check"), get("histories")]).catch((error) => {
  announce("error", "The checker cannot be loaded", [explain(error)]);
  ready();
  throw error;
});
/** @type {{ name: string, title: string, transactions: boolean }[]} */
const models = choices.models;
/** @param {string} name */
const title = (name) => models.find((known) => known.name === name)?.title ?? name;

/** @param {string} kind @param {string} headline @param {(Node | string)[]} lead */
function announce(kind, headline, lead) {
  main.dataset.verdict = kind;
  fill($(".sign"), SIGNS[kind]).hidden = false;
  fill($("h1"), headline);
  fill($(".lead"), lead);
  $("#excerpt").hidden = true;
}

/** Removes the previous result. */
function clear() {
  timeline?.close();
  timeline = null;
  for (const name of Object.keys($("#timeline").dataset)) delete $("#timeline").dataset[name];
  $("#timeline").hidden = $("#why").hidden = true;
}

/** @param {import("./explanation.js").Result} result */
function show(result) {
  const { headline, lead } = verdict(result, title);
  clear();
  announce(result.verdict, headline, lead);
  $("#timeline").hidden = $("#why").hidden = false;
  const shown = new Timeline($("#timeline"), result.picture, $("#timeline").dataset);
  fill($("#why"), explanation(result, title, (bar) => shown.jump([bar])));
  if (result.picture.problems.length > 0) shown.centre(result.picture.problems[0]);
  timeline = shown;
}

/** @param {unknown} error @param {(Node | string)[]} [place] the line with the mistake */
function refuse(error, place) {
  const isMistake = error instanceof ApiError && error.status === 422;
  clear();
  announce("error", isMistake ? "This file is not a history" : "The history was not checked", withCode(explain(error)));
  fill($("#excerpt"), place).hidden = !place;
}

/** Checks the present history with the present settings, in the place of a check under way. */
async function check() {
  const history = file ?? new Blob([text.value]);
  request.abort();
  const { signal } = (request = new AbortController());
  const query = Object.fromEntries([...new FormData(settings)].map(([name, value]) => [name, String(value).trim()]));
  const waiting = setTimeout(() => announce("busy", "Checking the history…", [`The search ends after ${query.seconds} s.`]), PATIENCE_MS);
  main.ariaBusy = "true";
  try {
    if (history.size > choices.bytes_max) {
      throw new Error(`the page takes at most ${bytes(choices.bytes_max)}, and this file has ${bytes(history.size)}; use \`synod check\``);
    }
    show(await send("POST", "histories", history, query, signal));
  } catch (error) {
    if (isCancelled(error)) return;
    const { line, column } = error instanceof ApiError ? error.body : {};
    const place = line && excerpt(await decoded(history), line, column);
    if (!signal.aborted) refuse(error, place);
  } finally {
    clearTimeout(waiting);
  }
  if (signal.aborted) return;
  main.ariaBusy = "false";
  if ($("h1").getBoundingClientRect().top < 0) scrollTo(0, 0);
}

/**
 * Notes where the history came from.
 * @param {string} name @param {Blob | null} blob @param {string} [example]
 */
function setSource(name, blob, example) {
  file = blob;
  text.placeholder = invitation;
  fill($("#name"), name);
  for (const button of document.querySelectorAll("#examples button")) button.ariaPressed = String(button.id === `example-${example}`);
  history.replaceState(null, "", example ? `#${example}` : location.pathname);
}

/** @param {File[]} files */
async function openFiles(files) {
  const { name, blob } = await joined(files);
  setSource(`${name}, ${bytes(blob.size)}`, blob);
  const isShown = blob.size <= SHOWN_BYTES_MAX;
  text.value = isShown ? await decoded(blob) : "";
  if (!isShown) text.placeholder = "The file is too long to be shown here. Paste or drop another history to replace it.";
  await check();
}

/** @param {import("./examples.js").Example} example */
function openExample(example) {
  settings.reset();
  [text.value, model.value] = [example.text, example.model ?? ""];
  setSource(example.title, null, example.id);
  return check();
}

/** Opens the example that the address names, if it names one. */
async function followLink() {
  const example = EXAMPLES.find(({ id }) => location.hash === `#${id}`);
  if (example) await openExample(example);
}

function offerChoices() {
  for (const [label, transactions] of [["Single operations", false], ["Transactions", true]]) {
    const options = models.filter((known) => known.transactions === transactions).map(({ name, title }) => h("option", { value: name }, title));
    model.append(h("optgroup", { label }, options));
  }
  $("[name=spec]").append(...choices.objects.map((/** @type {string} */ name) => h("option", {}, name)));
  fill($("#examples ul"), EXAMPLES.map((example) => h("li", {},
    h("button", { id: `example-${example.id}`, type: "button", "aria-pressed": "false", onclick: () => openExample(example) },
      h("b", {}, example.title), badge(example.verdict), h("span", { class: "quiet" }, example.about)))));
}

function listen() {
  const hasHistory = () => file !== null || text.value.trim() !== "";
  settings.addEventListener("change", () => hasHistory() && check());
  settings.addEventListener("submit", (event) => {
    event.preventDefault();
    if (hasHistory()) return check();
    toast("Paste a history, choose a file, or pick an example.");
    text.focus();
  });
  text.addEventListener("input", (event) => {
    setSource("", null);
    if (/** @type {InputEvent} */ (event).inputType === "insertFromPaste") check();
  });
  text.addEventListener("keydown", (event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && settings.requestSubmit());
  $("#choose").addEventListener("click", () => picker.click());
  picker.addEventListener("change", () => {
    const files = [...(picker.files ?? [])];
    // The same file can then be chosen again after it was mended.
    picker.value = "";
    if (files.length > 0) openFiles(files);
  });
  /** @param {DragEvent} event */
  const hasFiles = (event) => event.dataTransfer?.types.includes("Files");
  addEventListener("dragover", (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    main.classList.add("dragging");
  });
  addEventListener("dragleave", (event) => event.relatedTarget || main.classList.remove("dragging"));
  addEventListener("drop", async (event) => {
    if (!event.dataTransfer || !hasFiles(event)) return;
    event.preventDefault();
    main.classList.remove("dragging");
    await openFiles(await dropped(event.dataTransfer));
  });
  addEventListener("theme", () => timeline?.recolour());
  addEventListener("hashchange", followLink);
  shortcuts(Object.fromEntries([..."pcf+=-?"].map((key) => [key, () => timeline?.letters[key]()])));
}

offerChoices();
listen();
await followLink();
ready();
