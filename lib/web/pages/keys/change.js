// The forms that save and delete a key. The server makes a change only if the key still has the
// revision that the page shows.

import { ApiError, explain, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { toast } from "../lib/shell.js";
import { number } from "../lib/words.js";

/**
 * @typedef {import("./detail.js").Revision} Revision
 * @typedef {import("./detail.js").Context} Context
 */

/**
 * The form for a key's value. Without a revision, it creates a key that begins as `key`.
 * @param {string} key @param {Revision | null} seen @param {Context} context
 */
export function editor(key, seen, context) {
  const name = h("input", { class: "field code", value: key, required: true, spellcheck: "false", autocapitalize: "off" });
  const value = h("textarea", { class: "field code", rows: 10, spellcheck: "false", autocapitalize: "off" }, seen?.text);
  const escaped = h("input", { type: "checkbox", checked: seen?.escaped });
  const [problem, save] = [h("div", { role: "alert" }), h("button", { class: "button primary" }, "Save")];
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    save.disabled = true;
    // A text field would drop some characters of a key.
    const target = seen ? key : name.value;
    try {
      const body = { key: target, value: value.value, escaped: escaped.checked, if_revision: seen?.revision ?? 0 };
      toast(`Saved at revision ${number((await send("PUT", "key", body)).revision)}.`);
      await context.changed(target);
    } catch (error) {
      const advice = seen && error instanceof ApiError && error.status === 409
        && " Copy your text, and cancel to see the present value.";
      fill(problem, h("p", { class: "problem" }, explain(error), advice));
    }
    save.disabled = false;
  };
  return h("form", { class: "editor", onsubmit: submit },
    !seen && h("label", {}, "Key", name),
    h("label", {}, "Value", value),
    h("label", { class: "choice" }, escaped,
      h("span", {}, "Read ", h("code", {}, "\\xNN"), " as a byte and ", h("code", {}, "\\\\"), " as a backslash")),
    problem,
    h("div", { class: "do" }, save,
      h("button", { class: "button", type: "button", onclick: () => context.changed(seen ? key : undefined) }, "Cancel")));
}

/**
 * Asks the visitor to type the key, and then deletes it.
 * @param {string} key @param {Revision} seen @param {Context} context
 */
export function confirmDeletion(key, seen, context) {
  const remove = h("button", { class: "button danger", disabled: true }, "Delete this key");
  const typed = h("input", { class: "field code", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
  const problem = h("div", { role: "alert" });
  typed.addEventListener("input", () => (remove.disabled = typed.value !== key));
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    remove.disabled = true;
    try {
      const { revision } = await send("DELETE", "key", { key, confirm: typed.value, if_revision: seen.revision });
      dialog.close();
      toast(`Deleted at revision ${number(revision)}.`);
      await context.changed();
    } catch (error) {
      fill(problem, h("p", { class: "problem" }, explain(error)));
      remove.disabled = false;
    }
  };
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-label": "Delete a key" }, h("form", { class: "editor", onsubmit: submit },
    h("h2", {}, "Delete ", h("code", {}, key), "?"),
    h("p", { class: "quiet" }, `The key is deleted only if it still has revision ${number(seen.revision)}.`),
    h("label", {}, "Type the key to confirm", typed),
    problem,
    h("div", { class: "do" }, remove, h("button", { class: "button", type: "button", onclick: () => dialog.close() }, "Cancel"))));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}
