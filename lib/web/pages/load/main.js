// The Load page: the prefixes and the clients that cause the load, as `synod top` shows them.

import { drawChart } from "../cluster/chart.js";
import { headline, update, watch } from "../cluster/live.js";
import { sign } from "../cluster/parts.js";
import { $, h } from "../lib/dom.js";
import { wrapped } from "../lib/long.js";
import { shell } from "../lib/shell.js";
import { bytes, duration, number } from "../lib/words.js";
import { account } from "../login/account.js";

/**
 * @typedef {Record<string, any>} Row
 * @typedef {{ seconds: number, prefixes: Row[], clients: Row[], requests_per_second: number[],
 *   sizes_age_seconds: number | null, missing: { member: string, reason: string }[] }} Top
 * @typedef {[field: string, heading: string, format: (value: number) => string]} Column
 */

const STEP_MS = 10_000;
/** The shade of a cell that has all of its column, in percent. */
const SHADE_MAX = 16;

const rate = (/** @type {number} */ value) =>
  (value >= 9.95 || value === 0 ? number(Math.round(value)) : value < 0.05 ? "<0.1" : value.toFixed(1));
const size = (/** @type {number} */ value) => bytes(Math.round(value));
/** @type {Column[]} */
const COLUMNS = [
  ["reads_per_second", "Reads/s", rate], ["puts_per_second", "Puts/s", rate], ["deleted_keys", "Deleted", number],
  ["events_per_second", "Events/s", rate], ["bytes_in_per_second", "In/s", size], ["bytes_out_per_second", "Out/s", size],
  ["present_bytes", "Now", size], ["history_bytes", "History", size],
  ["requests_per_second", "Requests/s", rate], ["slowest_seconds", "Slowest", (seconds) => duration(seconds * 1e9)],
];

await shell("load", account());
const prefix = new URLSearchParams(location.search).get("prefix") ?? "";
const period = /** @type {HTMLSelectElement} */ ($("#period"));

/** @param {Top} top */
function show({ seconds, prefixes, clients, requests_per_second: rates, sizes_age_seconds: age, missing }) {
  const [all] = prefixes;
  const stored = all.present_bytes + all.history_bytes;
  headline(sign("unknown"), prefix ? `The load on ${prefix}` : "The load of the cluster",
    `The tables cover the last ${duration(seconds * 1e9)}. `,
    age === null ? "Not all sizes are counted yet."
      : `The keys take ${size(stored)}, and ${Math.round((100 * all.history_bytes) / (stored || 1))}% of that is history.`,
    age !== null && age >= 10 && ` That was counted ${duration(age * 1e9)} ago.`,
    missing.map(({ member, reason }) => [" ", h("b", {}, `The figures of ${member} are missing: ${reason}.`)]));
  $("#data").hidden = false;
  const steps = rates.map((value, step) => ({ from_ms: (step + 1) * STEP_MS, to_ms: step * STEP_MS, requests: (value * STEP_MS) / 1000 }));
  drawChart($("#chart"), steps.reverse(), [], 10);
  update($("#back"), prefix && h("a", { href: "/load" }, "← All keys"));
  table($("#prefixes"), ["Prefix"], prefixes, (row) => [h("td", { class: "name", style: { "--depth": String(row.depth) } },
    row.depth === 0 ? row.prefix || "All keys"
      : h("a", { href: `/load?prefix=${encodeURIComponent(row.prefix)}` }, wrapped(row.prefix)))]);
  table($("#clients"), ["Address", "User"], clients, (row) => [h("td", {}, row.address), h("td", { class: "name" }, row.user || "–")]);
}

/**
 * Shows the columns that the rows have. The largest values of a column have the darkest cells.
 * @param {Element} element @param {string[]} headings @param {Row[]} rows
 * @param {(row: Row) => Node[]} names
 */
function table(element, headings, rows, names) {
  if (rows.length === 0) return update(element, h("tbody", {}, h("tr", {}, h("td", { class: "nothing" }, "There were none."))));
  const columns = COLUMNS.filter(([field]) => field in rows[0]);
  /** @param {Row} row @param {Column} column */
  const cell = (row, [field, , format]) => {
    const share = row.depth === 0 ? 0 : row[field] / (Math.max(...rows.map((other) => other[field])) || 1);
    return h("td", { class: row[field] ? "n" : "n none", style: { "--shade": `${Math.round(share * SHADE_MAX)}%` } }, format(row[field]));
  };
  update(element,
    h("thead", {}, h("tr", {}, headings.map((text) => h("th", {}, text)), columns.map(([, text]) => h("th", { class: "n" }, text)))),
    h("tbody", {}, rows.map((row) => h("tr", {}, names(row), columns.map((column) => cell(row, column))))));
}

period.onchange = watch("load", show, () => ({ prefix, seconds: period.value }));
