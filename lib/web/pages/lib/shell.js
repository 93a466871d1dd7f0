// The frame of every page: the bar at the top, short notices, and the sign that the page is ready.

import { explain, get, isCancelled } from "./api.js";
import { $, fill, h, svg } from "./dom.js";
import { isStatic, pageLink } from "./place.js";
import { toggleTheme } from "./theme.js";

/** @typedef {{ sections: string[], flags: string[], version: string }} Site */

/** @type {Record<string, string>} */
const TITLES = { cluster: "Cluster", keys: "Keys", load: "Load", lab: "Laboratory", check: "Check", manual: "Manual" };
const NOTICE_MS = 5000;

const notice = h("div", { class: "toast", role: "status" });
let noticeTimer = 0;

/**
 * Fills `<header class="top">`, and returns the sections and flags of this server.
 * @param {"cluster" | "keys" | "load" | "lab" | "check" | null} current
 * @param {...Node} tools further buttons at the right end
 * @returns {Promise<Site>}
 */
export async function shell(current, ...tools) {
  const menu = h("nav", { "aria-label": "Pages" });
  const theme = h("button", { class: "button plain", "aria-label": "Switch between light and dark", onclick: toggleTheme },
    svg("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" },
      svg("circle", { cx: 8, cy: 8, r: 6.2, fill: "none", stroke: "currentColor", "stroke-width": 1.5 }),
      svg("path", { d: "M8 2a6 6 0 0 1 0 12z", fill: "currentColor" })));
  const logo = svg("svg", { viewBox: "0 0 20 20", "aria-hidden": "true", fill: "currentColor" },
    svg("path", { d: "M10 4 4 15h12z", fill: "none", stroke: "currentColor", "stroke-width": 1.6 }),
    [[10, 4], [4, 15], [16, 15]].map(([cx, cy]) => svg("circle", { cx, cy, r: 3 })));
  const brand = h("a", { class: "brand", href: pageLink(""), "aria-label": "Synod" }, logo, h("span", {}, "Synod"));
  fill($("header.top"), brand, menu, h("div", { class: "end" }, tools, theme));
  document.body.append(notice);
  addEventListener("unhandledrejection", ({ reason }) => isCancelled(reason) || toast(explain(reason)));
  /** @type {Site} */
  const site = await get("site");
  const pages = site.sections.flatMap((name) => (name === "keys" && site.flags.includes("load") ? [name, "load"] : name));
  if (isStatic) pages.push("manual");
  fill(menu, pages.map((name) => h("a", { href: pageLink(name), "aria-current": name === current && "page" }, TITLES[name])));
  return site;
}

/** Shows a sentence for a few seconds. @param {string} text */
export function toast(text) {
  fill(notice, text);
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => fill(notice), NOTICE_MS);
}

/** Marks the page as showing its data, or an error instead of them. */
export function ready() {
  document.body.dataset.ready = "true";
}
