// Turns a value into lines that people can read: indented JSON, a tree of protobuf, plain
// text, or a dump of bytes.

import { protobufTree, textOf } from "./protobuf.js";

const BYTES_PER_LINE = 16;
/** Deeper JSON is shown as it is stored, because its indentation would dwarf it. */
const DEPTH_MAX = 32;
/** Characters that are invisible, or change how their neighbours are shown. */
const HIDDEN = /[\r\u00ad\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;
/** The start of a Secret of Kubernetes, in protobuf as the server escapes it, or in JSON. */
const SECRET = /^k8s\\x00.{0,24}\\x12\\x06Secret|^\s*\{\s*("apiVersion":\s*"v1",\s*("data":\s*\{[^{}]*\},\s*)?("immutable":\s*\w+,\s*)?)?"kind":\s*"Secret"/;
/** The lines of `managedFields` in a tree and in indented JSON. */
const MANAGED = /^( {4}"?managedFields"?:)(?: \[\n(?: {6}.*\n?)*(?: {4}\])?|(?:\n {6}.*|\n {4}managedFields:)+)/m;

/**
 * The key of a value, and whether the visitor has asked for the parts that need a click.
 * @typedef {{ key: string, showsSecret: boolean, showsManaged: boolean }} View
 * @typedef {import("./detail.js").Revision} Revision
 */

/** @param {Revision} revision @param {View} view */
export function isSecret({ text }, { key }) {
  return key.startsWith("/registry/secrets/") || SECRET.test(text);
}

/**
 * Every value reaches the page through this function, so that none shows a Secret unasked.
 * @param {Revision} revision @param {View} view
 */
export function readable(revision, view) {
  const hides = isSecret(revision, view) && !view.showsSecret;
  const { text, remark, isDump = false } = decoded(revision, hides);
  const folded = view.showsManaged ? text : text.replace(MANAGED, "$1 (folded)");
  const shown = folded.replace(HIDDEN, (letter) => `⟨U+${letter.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}⟩`);
  const remarks = [remark, hides && "The data of this Secret is hidden.", shown !== folded && "Invisible characters are shown by their numbers."];
  return { text: shown, remark: remarks.filter(Boolean).join(" "), isDump, hides, hasManaged: MANAGED.test(text) };
}

/**
 * @param {Revision} revision @param {boolean} hides
 * @returns {{ text: string, remark: string, isDump?: boolean }}
 */
function decoded({ text, escaped, bytes, cut }, hides) {
  if (bytes === 0) return { text, remark: "The value is empty." };
  // The server also escapes a text with carriage returns, because a text field would drop them.
  const raw = Uint8Array.from(escaped ? unescape(text) : []), plain = escaped ? textOf(raw, cut) : text;
  const tree = plain === null && protobufTree(raw, bytes - raw.length, hides);
  if (tree) return tree;
  if (hides) return { text: "(hidden)", remark: "" };
  if (plain === null) return { text: dump([...raw]), remark: "The value is binary, so its bytes are shown.", isDump: true };
  const indented = indent(plain.trimEnd(), cut);
  if (indented) return { text: indented, remark: "The value is JSON, and is indented here." };
  const isWindows = plain.includes("\r\n") && !/(?<!\r)\n/.test(plain);
  return isWindows ? { text: plain.replaceAll("\r\n", "\n"), remark: "The lines end in CR LF, as on Windows." } : { text: plain, remark: "" };
}

/**
 * Indents JSON of one line token by token, because parsing would round large numbers. The beginning
 * of a large value cannot be parsed, so it only has to look like JSON.
 * @param {string} text @param {boolean} isCut
 */
function indent(text, isCut) {
  if (!(isCut ? /^\[?\{"[^"]*":.*$/ : /^[[{].*[\]}]$/).test(text)) return null;
  try {
    if (!isCut) JSON.parse(text);
  } catch {
    return null;
  }
  let [result, depth] = ["", 0];
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"?|\{\}|\[\]|[^\s]/g)) {
    const opens = token === "{" || token === "[";
    const closes = token === "}" || token === "]";
    if (closes && depth === 0) return null;
    if (closes) result += `\n${"  ".repeat(--depth)}`;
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
