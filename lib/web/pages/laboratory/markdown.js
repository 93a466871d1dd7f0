// Renders the Markdown of an essay. It builds elements, so no text can become markup.

import { h } from "../lib/dom.js";

const ITEM = /^\s*(?:[-*]|\d+\.)\s+/;
const CODE = /\[?`([^`]+)`(?:\](?:\([^)]*\)|\[[^\]]*\])?)?/;
const BOLD = /\*\*(.+?)\*\*/;
const ITALIC = /(?<![\w*])\*(?=\S)(.+?)(?<=\S)\*(?![\w*])/;
const LINK = /\[([^\]]+)\]\([^)\s]+\)/;
const SPAN = new RegExp([CODE, BOLD, ITALIC, LINK].map(({ source }) => source).join("|"), "g");

/**
 * Code, bold and italic text. A link becomes its text, because it leads into the source code.
 * @param {string} text
 */
export function inline(text) {
  /** @type {(Node | string)[]} */
  const parts = [];
  let end = 0;
  for (const { 0: whole, 1: code, 2: bold, 3: italic, 4: link, index = 0 } of text.matchAll(SPAN)) {
    parts.push(text.slice(end, index));
    if (code) parts.push(whole.startsWith("[`") && whole.endsWith("`") ? "[" : "", h("code", {}, code));
    else parts.push(h(bold ? "strong" : italic ? "em" : "span", {}, inline(bold ?? italic ?? link)));
    end = index + whole.length;
  }
  return [...parts, text.slice(end)].map((part) => (typeof part === "string" ? part.replace(/\\([[\]*_|<>])/g, "$1") : part));
}

/** @param {string[]} source the lines @returns {HTMLElement[]} */
export function markdown(source) {
  const lines = source.filter((line) => !/^\[[^\]]+\]: \S+$/.test(line));
  /**
   * Removes the next lines up to the first one that ends the block.
   * @param {(line: string) => boolean} ends
   */
  const take = (ends) => lines.splice(0, Math.max(1,
    [...lines, ""].findIndex((line, index) => index === lines.length || (index > 0 && ends(line)))));
  const isBreak = (/** @type {string} */ line) => !line.trim() || /^(```|#+ |\|)/.test(line);
  const blocks = [];
  while (lines.length) {
    const [line] = lines;
    if (!line.trim()) lines.shift();
    else if (line.startsWith("```")) {
      blocks.push(code(take((line) => line.startsWith("```"))));
      lines.shift();
    } else if (/^#+ /.test(line)) blocks.push(h(line.startsWith("##") ? "h4" : "h3", {},
      inline(take(() => true)[0].replace(/^#+ /, ""))));
    else if (line.startsWith("|")) blocks.push(table(take((line) => !line.startsWith("|"))));
    else if (ITEM.test(line)) {
      const items = take(isBreak).reduce((items, line) =>
        (ITEM.test(line) ? [...items, line] : items.with(-1, `${items.at(-1)} ${line.trim()}`)), /** @type {string[]} */ ([]));
      blocks.push(h(/^\s*\d/.test(line) ? "ol" : "ul", {}, items.map((item) => h("li", {}, inline(item.replace(ITEM, ""))))));
    } else blocks.push(h("p", {}, inline(take((line) => isBreak(line) || /^(-|1\.) /.test(line)).join(" "))));
  }
  return blocks;
}

/**
 * A block of code. An example in Rust is folded, without the lines that rustdoc hides.
 * @param {string[]} block
 */
function code([fence, ...lines]) {
  const isRust = !fence.includes("text");
  const shown = h("pre", { class: "code", tabindex: 0 }, lines.filter((line) => !isRust || !/^\s*#( |$)/.test(line)).join("\n"));
  return isRust ? h("details", {}, h("summary", {}, "The example in Rust"), shown) : shown;
}

/** @param {string[]} lines */
function table(lines) {
  const rows = lines.filter((line) => !/^[|\s:-]+$/.test(line)).map((line) => line.split(/(?<!\\)\|/).slice(1, -1));
  return h("div", { class: "table", tabindex: 0 }, h("table", {},
    rows.map((cells, row) => h("tr", {}, cells.map((cell) => h(row ? "td" : "th", {}, inline(cell.trim())))))));
}
