// The state of the page as the fragment of an address, and back. This module uses no part of the
// browser.

/**
 * `depth` is the number of changes at the end of the recipe that were made by hand. `routine` is
 * null if the page decides whether to show routine. `task` is the number of a chapter.
 * `packed` is a whole trace, which takes the place of a recipe.
 * @typedef {{recipe: string|null, run: string|null, depth: number, at: number|null, table: boolean,
 *   routine: boolean|null, message: number|null, other: number|null, query: string,
 *   fingerprint: string|null, task: number|null, packed: string|null}} Link
 */

const PAGE_KEYS = ["r", "b", "at", "v", "sel", "q", "h", "task", "z"];

/** Leaves room for the origin and the path in an address of 2 kB. */
const LONGEST = 1900;

/** The `key=value` parts of a recipe, as they are written. @param {string} recipe */
export const partsOf = (recipe) => recipe.split("&").filter(Boolean);

/** The key of such a part. @param {string} part */
export const keyOf = (part) => part.split("=")[0];

/** The decoded value of such a part. @param {string} part */
export const valueOf = (part) => new URLSearchParams(part).get(keyOf(part)) ?? "";

/** @param {string|null} text @param {string} prefix */
function idOf(text, prefix) {
  const digits = new RegExp(`^${prefix}(\\d+)$`).exec(text ?? "")?.[1];
  return digits === undefined ? null : Number(digits);
}

/**
 * @param {string} fragment with or without its `#`
 * @returns {Link}
 */
export function readLink(fragment) {
  const text = fragment.replace(/^#/, "");
  const values = new URLSearchParams(text);
  const views = (values.get("v") ?? "").split(",");
  const recipe = partsOf(text).filter((part) => !PAGE_KEYS.includes(keyOf(part)));
  return {
    recipe: values.has("z") ? null : recipe.join("&") || null,
    packed: values.get("z"),
    run: values.get("r"),
    depth: idOf(values.get("b"), "") ?? 0,
    at: idOf(values.get("at"), "e?"),
    table: views.includes("table"),
    routine: views.includes("routine") ? true : views.includes("folded") ? false : null,
    message: idOf(values.get("sel"), "m"),
    other: idOf(values.get("sel"), "e"),
    query: values.get("q") ?? "",
    fingerprint: values.get("h"),
    task: idOf(values.get("task"), ""),
  };
}

/**
 * The fragment without its `#`. It names the run by its id if the recipe is too long.
 * @param {Link} link
 */
export function writeLink(link) {
  const views = [link.table && "table", link.routine !== null && (link.routine ? "routine" : "folded")];
  const view = views.filter(Boolean).join(",");
  const rest = [
    link.task && `task=${link.task}`,
    link.at !== null && `at=e${link.at}`,
    view && `v=${view}`,
    link.other !== null ? `sel=e${link.other}` : link.message !== null && `sel=m${link.message}`,
    link.query && `q=${encodeURIComponent(link.query.slice(0, 150))}`,
    link.fingerprint && `h=${link.fingerprint.slice(0, 8)}`,
  ];
  if (link.packed) return [`z=${link.packed}`, ...rest].filter(Boolean).join("&");
  // Chat programs end a link at a space or a bar.
  const recipe = link.recipe?.replace(/ /g, "+").replace(/[^\x21-\x7e]+|["<>`|]/g, encodeURIComponent);
  const whole = [recipe, link.depth > 0 && `b=${link.depth}`, ...rest].filter(Boolean).join("&");
  return recipe && whole.length <= LONGEST ? whole : [`r=${link.run}`, ...rest].filter(Boolean).join("&");
}
