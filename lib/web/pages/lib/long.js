// Fits long names and keys into little room, and keeps the parts that tell them apart.

import { h } from "./dom.js";
import { shortened } from "./words.js";

/** The characters that a very long key keeps of its beginning and of its end. */
const [HEAD, TAIL] = [48, 96];

/**
 * A name in one line. If room is short, it loses the words that it shares with similar names first.
 * @param {string} name @param {string[]} all
 */
export function fitted(name, all) {
  const similar = all.filter((other) => other.split(/[-._]/)[0] === name.split(/[-._]/)[0]);
  const short = shortened([name, ...similar.filter((other) => other !== name)])[0];
  const own = short === name ? name : short.slice(1);
  return h("span", { class: "fitted", title: name },
    own !== name && h("span", { class: "shared" }, name.slice(0, -own.length)), h("span", {}, own));
}

/**
 * A key in as many lines as it needs. A very long one loses its middle.
 * @param {string} key @param {string} [prefix] a beginning that the reader knows
 */
export function wrapped(key, prefix = "") {
  const letters = [...key];
  const text = letters.length > HEAD + TAIL + 1 ? [...letters.slice(0, HEAD), "…", ...letters.slice(-TAIL)].join("") : key;
  const known = text.startsWith(prefix) && text !== prefix ? prefix : "";
  return h("code", { class: "wrapped", title: key }, h("span", {}, known), text.slice(known.length));
}
