// Keyboard shortcuts. Those of a single character can be switched off (WCAG 2.1.4).

import { remember, setting } from "./settings.js";

/** Whether shortcuts of a single character are on. */
export function lettersAreOn() {
  return setting("letters") !== "off";
}

/** @param {boolean} on */
export function switchLetters(on) {
  remember("letters", on ? "on" : "off");
}

/**
 * Binds actions to values of `event.key`, or to "Shift+ArrowLeft" and the like. Keys that are typed
 * into a field or a dialog trigger nothing, and Space and Enter stay with a focused control.
 * @param {Record<string, (event: KeyboardEvent) => unknown>} actions
 */
export function shortcuts(actions) {
  addEventListener("keydown", (event) => {
    if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.isComposing) return;
    const isCharacter = event.key.length === 1 && event.key !== " ";
    // Some layouts need Alt for brackets, but Alt with an arrow belongs to the browser.
    if (isCharacter ? !lettersAreOn() : event.altKey) return;
    const target = event.target instanceof Element ? event.target : document.body;
    if (target.closest("input:not([type=checkbox]), textarea, select, dialog")) return;
    if ([" ", "Enter"].includes(event.key) && target.closest("button, a, summary, input")) return;
    const action = actions[event.shiftKey && !isCharacter ? `Shift+${event.key}` : event.key];
    if (!action) return;
    event.preventDefault();
    action(event);
  });
}
