// Turns a value into lines that people can read: indented JSON, a tree of protobuf, plain
// text, or a dump of bytes.

import { protobufTree } from "./protobuf.js";

const BYTES_PER_LINE = 16;
/** Deeper JSON is shown as it is stored, because its indentation would dwarf it. */
const DEPTH_MAX = 32;
/** Characters that are invisible, or change how their neighbours are shown. */
const HIDDEN = /[\u00ad\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/** @param {import("./detail.js").Revision} revision @returns {{ text: string, remark: string }} */
export function readable({ text, escaped, bytes, cut }) {
  if (bytes === 0) return { text, remark: "The value is empty." };
  if (escaped) {
    const raw = unescape(text);
    return (!cut && protobufTree(Uint8Array.from(raw))) || { text: dump(raw), remark: "The value is binary, so its bytes are shown." };
  }
  const indented = indent(text), shown = (indented ?? text).replace(HIDDEN, (letter) => `⟨U+${letter.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}⟩`);
  const remarks = [indented && "The value is JSON, and is indented here.",
    shown !== (indented ?? text) && "Invisible characters are shown by their numbers."];
  return { text: shown, remark: remarks.filter(Boolean).join(" ") };
}

/**
 * Indents JSON of one line token by token, because parsing would round large numbers.
 * @param {string} text
 */
function indent(text) {
  if (!/^[[{].*[\]}]$/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let [result, depth] = ["", 0];
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[^\s]/g)) {
    const opens = token === "{" || token === "[";
    if (token === "}" || token === "]") result += `\n${"  ".repeat(--depth)}`;
    result += token === ":" ? ": " : token;
    if (opens && ++depth > DEPTH_MAX) return null;
    if (opens || token === ",") result += `\n${"  ".repeat(depth)}`;
  }
  return result === text ? null : result;
}

/** The bytes of a text in which `\xNN` is a byte and `\\` a backslash. @param {string} text */
function unescape(text) {
  const encoder = new TextEncoder();
  return [...text.matchAll(/\\x(..)|\\(\\)|[^\\]+/g)]
    .flatMap(([plain, digits, backslash]) => (digits ? [parseInt(digits, 16)] : [...encoder.encode(backslash ?? plain)]));
}

/** @param {number[]} bytes */
function dump(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += BYTES_PER_LINE) {
    const line = bytes.slice(offset, offset + BYTES_PER_LINE);
    const digits = line.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = line.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${offset.toString(16).padStart(4, "0")}  ${digits.padEnd(3 * BYTES_PER_LINE)} ${letters}`);
  }
  return lines.join("\n");
}
