// Chooses the light or the dark theme: the visitor's choice, or else the system's. A change fires
// the event "theme" at the window, so that canvases can be drawn again.

import { remember, setting } from "./settings.js";

const system = matchMedia("(prefers-color-scheme: dark)");

function apply() {
  document.documentElement.dataset.theme = setting("theme") || (system.matches ? "dark" : "light");
  dispatchEvent(new Event("theme"));
}

/** Switches to the other theme. The system's own theme ends the visitor's choice. */
export function toggleTheme() {
  const wantsDark = document.documentElement.dataset.theme !== "dark";
  remember("theme", wantsDark === system.matches ? "" : wantsDark ? "dark" : "light");
  apply();
}

/** The value of a colour of base.css, such as "leader". @param {string} name */
export function colour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
}

system.addEventListener("change", apply);
apply();
