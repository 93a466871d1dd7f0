// The state of the page. A change goes through `update`, which tells the parts that watch it.

/** @import {Head, Moment, Overview, Stretch} from "./types.js" */

export const state = {
  // The parts draw only after the first run is open, which sets these three.
  head: /** @type {Head} */ ({}),
  overview: /** @type {Overview} */ ({}),
  /** The events around the place in view. The page holds no others. */
  stretch: /** @type {Stretch} */ ({}),
  open: false,
  /** The recipe as the link gave it. */
  recipe: /** @type {string|null} */ (null),
  /** The trace as the link gave it. */
  packed: /** @type {string|null} */ (null),
  /** A silence of more nanoseconds than this is folded. */
  silence: Infinity,
  /** The chosen event. `moment` follows it as soon as the server has answered. */
  cursor: 0,
  moment: /** @type {Moment|null} */ (null),
  /** Counts the requests to bring the cursor into view. */
  reveal: 0,
  /** The chosen message, and a second event to compare with the first. */
  picked: /** @type {number|null} */ (null),
  other: /** @type {number|null} */ (null),
  /** Whether everything outside the past and the future of the chosen event fades. */
  cones: false,
  routine: false,
  /** The reader's own choice for `routine`, if there is one. */
  routineChoice: /** @type {boolean|null} */ (null),
  table: false,
  /** The room of the picture: beside the diagram, in its place, or there with another branch. */
  size: /** @type {"small"|"large"|"pair"} */ ("small"),
  /** The chosen one of the run's pictures. */
  tab: 0,
  pane: "diagram",
  playing: false,
  /** Whether the cursor moves to the news of a recording. The reader's first move ends this. */
  following: false,
  /** An event of the request whose way is shown alone. */
  way: /** @type {number|null} */ (null),
  query: "",
  found: /** @type {Set<number>} */ (new Set()),
  /** The times at the top and the bottom of the diagram. */
  visible: /** @type {[number, number]|null} */ (null),
  /** A sentence on a difference between the link and the run that it opened. */
  warning: "",
  /** The chapter whose task the reader tries. */
  task: /** @type {number|null} */ (null),
};

/** Whether faults can be added to the run: it has a recipe, and follows no figure's script. */
export const canBranch = () => Boolean(state.head.recipe) && !new URLSearchParams(state.head.recipe ?? "").has("figure");

/** @typedef {keyof typeof state} Key */

/** @type {{keys: Key[], react: (changed: Set<Key>) => void}[]} */
const watchers = [];

/**
 * Calls `react` after each change of one of the keys.
 * @param {Key[]} keys
 * @param {(changed: Set<Key>) => void} react
 */
export function watch(keys, react) {
  watchers.push({ keys, react });
}

/** @param {Partial<typeof state>} values */
export function update(values) {
  const keys = /** @type {Key[]} */ (Object.keys(values));
  const changed = new Set(keys.filter((key) => values[key] !== state[key]));
  Object.assign(state, values);
  if (!state.open) return;
  for (const { keys: watched, react } of watchers) if (watched.some((key) => changed.has(key))) react(changed);
}
