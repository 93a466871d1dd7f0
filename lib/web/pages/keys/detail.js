// One key: its value, its lease, and its revisions with their differences.

import { download, explain, get, isCancelled } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { bytes, duration, number } from "../lib/words.js";
import { confirmDeletion, editor } from "./change.js";
import { differences } from "./difference.js";
import { isSecret, readable } from "./value.js";

/**
 * @typedef {{ revision: number, created: number, version: number, lease: string | null,
 *   bytes: number,
 *   text: string, escaped: boolean, cut: boolean }} Revision
 * @typedef {import("./value.js").View} View
 * @typedef {{ mayWrite: boolean, back: () => string,
 *   changed: (key?: string) => Promise<void> }} Context
 */

let reading = new AbortController();

/** Cancels the reading of the key before. */
function begin() {
  reading.abort();
  reading = new AbortController();
  return reading.signal;
}

/**
 * @param {Context} context @param {import("../lib/dom.js").Child} title
 * @param {...import("../lib/dom.js").Child} content
 */
function frame(context, title, ...content) {
  const back = h("a", { class: "button plain back", href: context.back(),
    onclick: () => $("#keys").classList.remove("chosen") }, "← All keys");
  fill($("#detail"), back, h("h2", {}, title), ...content);
}

/** @param {Context} context */
export function showNoKey(context) {
  begin();
  fill($("#detail"), h("div", { class: "hint" }, h("h2", {}, "Choose a key"),
    h("p", {}, "You will see its value, its lease, and the changes from revision to revision."),
    h("p", {}, "In a key, ", h("code", {}, "\\x00"), " stands for a byte and ", h("code", {}, "\\\\"), " for a backslash."),
    !context.mayWrite && h("p", {}, "To change keys here, start the member with ", h("code", {}, "--web-write"), ".")));
}

/** @param {string} prefix @param {Context} context */
export function showNewKey(prefix, context) {
  begin();
  frame(context, "New key", editor(prefix, null, context));
  $("#detail input").focus();
}

/** @param {string} key @param {Context} context */
export async function showKey(key, context) {
  const signal = begin();
  const title = h("code", {}, key);
  frame(context, title, h("p", { class: "quiet" }, "Reading the key…"));
  try {
    const { key: written, revisions, end, lease } = await get("key", { key }, signal);
    if (!revisions.length) return frame(context, title,
      h("p", { class: "quiet" }, "This key does not exist. It may have been deleted."));
    /** @type {Revision} */
    const newest = revisions[0];
    const [value, past] = [h("div", { id: "value" }), h("div", { id: "revisions" })];
    /** @type {View} */
    const view = { key: written, showsSecret: false, showsManaged: false };
    const history = { revisions, end };
    const edit = () => $("textarea", fill(value, editor(written, newest, context))).focus();
    /** @param {"showsSecret" | "showsManaged"} part @param {string} name */
    const toggle = (part, name) => h("button", { class: "button", id: part, onclick() {
      view[part] = !view[part];
      show();
      $(`#${part}`).focus();
    } }, `${view[part] ? "Hide" : "Show"} ${name}`);
    const show = () => {
      const shown = readable(newest, view);
      fill(value, whole(newest, view, shown), h("div", { class: "do" },
        history.revisions.some((/** @type {Revision} */ revision) => isSecret(revision, view)) && toggle("showsSecret", "the data"),
        shown.hasManaged && toggle("showsManaged", "managedFields"),
        context.mayWrite && !newest.cut && !shown.hides && h("button", { class: "button", onclick: edit }, "Edit"),
        downloadButton(written, newest),
        h("button", { class: "button", onclick: () => context.changed(key) }, "Read again"),
        context.mayWrite && h("button", { class: "button danger", onclick: () => confirmDeletion(written, newest, context) },
          "Delete")));
      showRevisions(past, view, history, show);
    };
    frame(context, title,
      h("p", { class: "quiet" },
        `Version ${number(newest.version)}, ${bytes(newest.bytes)}. Created at revision ${number(newest.created)}`,
        newest.version > 1 && `, last changed at revision ${number(newest.revision)}`, ". ",
          newest.lease && leaseText(newest.lease, lease)),
      value, h("h3", {}, "Revisions"), past);
    show();
  } catch (error) {
    if (!isCancelled(error)) frame(context, title, h("p", { class: "problem" }, explain(error)));
  }
}

/** @param {string} id @param {{ remaining: number, granted: number, error?: string }} lease */
function leaseText(id, { remaining, granted, error }) {
  const seconds = (/** @type {number} */ value) => (value < 120 ? `${value} s` : duration(value * 1e9));
  const at = new Date().toLocaleTimeString();
  const state = error ? `has an unknown time left: ${error}` : remaining < 0 ? "has expired"
    : `had ${seconds(remaining)} of ${seconds(granted)} left at ${at}`;
  return h("span", { id: "lease" }, "Its lease ", h("code", {}, id), ` ${state}.`);
}

/** @param {string} key @param {Revision} revision */
function downloadButton(key, { revision }) {
  return h("button", { class: "button", onclick: () => download("key/value", { key, revision }) }, "Download");
}

/**
 * A value, with a remark if it is not shown as it is stored.
 * @param {Revision} revision @param {View} view
 */
function whole(revision, view, { text, remark, isDump } = readable(revision, view)) {
  const cut = revision.cut && `Only the beginning of these ${bytes(revision.bytes)} is shown. Download the value to see all of it.`;
  return h("div", { class: "whole" },
    revision.bytes > 0 && h("pre", { class: `code${isDump ? " dump" : ""}`, tabindex: 0, role: "group",
      "aria-label": `Value of ${view.key}` }, text),
    (remark || cut) && h("p", { class: "quiet" }, [remark, cut].filter(Boolean).join(" ")));
}

/**
 * Lists the revisions that were read so far. Those that are open stay open.
 * @param {HTMLElement} place @param {View} view
 * @param {{ revisions: Revision[], end: string }} history @param {() => void} redraw
 */
function showRevisions(place, view, history, redraw) {
  const [{ key }, { revisions, end }] = [view, history];
  const opened = [...place.querySelectorAll("details")].map(({ open }) => open);
  const more = async () => {
    const older = await get("key", { key, before: revisions[revisions.length - 1].revision });
    Object.assign(history, { revisions: [...revisions, ...older.revisions], end: older.end });
    redraw();
  };
  const entry = (/** @type {Revision} */ revision, /** @type {number} */ index) => {
    const [before, body] = [revisions[index + 1], h("div", { class: "change" })];
    // A comparison can be large, so it is made when the entry is opened.
    const compare = () => body.firstChild
      || fill(body, before ? differences(before, revision, view) : whole(revision, view), downloadButton(key, revision));
    const isOpen = opened[index] ?? (index === 0 && Boolean(before));
    if (isOpen) compare();
    const lease = before && before.lease !== revision.lease && (revision.lease ? ", new lease" : ", lease removed");
    return h("details", { open: isOpen, ontoggle: compare },
      h("summary", {}, h("b", {}, `Revision ${number(revision.revision)}`),
        h("span", { class: "quiet" }, revision.version === 1 ? "created" : `version ${number(revision.version)}`,
          `, ${bytes(revision.bytes)}`, lease)),
      body);
  };
  fill(place, revisions.map(entry),
    end === "more" && h("button", { class: "button", onclick: more }, "Show older revisions"),
    end === "compacted" && h("p", { class: "quiet" }, "Older revisions were compacted."));
}
