// Opens a run: from a link, from a file, or as a branch of the open one. It also keeps a
// recording up to date while it fills.

import { explain, get, send } from "../lib/api.js";
import { toast } from "../lib/shell.js";
import { number } from "../lib/words.js";
import { eventNear, fetchMoment, fetchStretch, fetchSummary, nearestTo } from "./events.js";
import { silenceOf } from "./layout.js";
import { keyOf, partsOf, readLink, valueOf } from "./link.js";
import { settle } from "./moves.js";
import { unpack } from "./packed.js";
import { state, update } from "./state.js";

/** @import {Head, Stretch} from "./types.js" */
/** @import {Link} from "./link.js" */

const POLL_MS = 1000;
/** In a run of more events, the first picture does not wait for the past and the future. */
const LONG_RUN = 100_000;
/** The most nanoseconds by which a better alignment of the clocks moves a recorded step. */
const SHIFT_MAX = 50e6;

/** Counts the runs that were asked for, so that only the last of them is shown. */
let latest = 0;
/** Ends the request for the latest link, and with it the search behind that link. */
let opening = new AbortController();

/** The event with the point of the run, if the head names one. @param {Head} head */
function pointOf({ story, focus, roles, blocked, events }) {
  const violation = story.find(({ kind }) => kind === "violation");
  if (violation) return focus.length > 0 ? focus.at(-1) : violation.e;
  if (blocked) return events - 1;
  const note = story.find(({ kind }) => kind === "note");
  const fault = story.find(({ kind }) => ["fault", "crash", "loss"].includes(kind));
  const successor = story.find(
    ({ kind, role, e }) => kind === "role" && roles[role ?? ""] === "leader" && fault && e > fault.e,
  );
  return (note ?? successor ?? fault)?.e;
}

/** The latest news of a recording. Notes tell of the clients, and come first. @param {Head} head */
const newsOf = ({ story }) => story.findLast(({ kind }) => kind === "note") ?? story.at(-1);

/**
 * The silence to fold. Real members are often late by some milliseconds.
 * @param {Head} head
 * @param {Stretch} stretch
 */
const silenceIn = (head, stretch) => Math.max(silenceOf(stretch), head.source === "recorded" ? 20e6 : 0);

/**
 * The stretch around an event. Without a choice by the reader, routine is hidden unless the run
 * has no other messages.
 * @param {Head} head
 * @param {number} around
 * @param {boolean|null} choice
 */
async function firstStretch(head, around, choice) {
  const stretch = await fetchStretch(head.run, around, choice ?? false);
  const whole = stretch.from === 0 && stretch.next === null;
  if (choice !== null || !whole || stretch.messages.some(({ routine }) => !routine))
    return { stretch, routine: choice ?? false };
  return { stretch: await fetchStretch(head.run, around, true), routine: true };
}

/** @param {Head} head @param {Link} link */
function warningOf({ fingerprint, events }, link) {
  if (link.fingerprint && fingerprint && !fingerprint.startsWith(link.fingerprint)) {
    return (
      `This run differs from the one in the link: its fingerprint is ${fingerprint.slice(0, 8)}, and the link has ` +
      `${link.fingerprint}. The link was edited, or another version of Synod made it.`
    );
  }
  return link.at !== null && link.at >= events
    ? `The link names e${link.at}, but this run has only ${number(events)} events.`
    : "";
}

/** The first event that begins something. @param {Stretch} stretch */
const openingOf = ({ events, messages }) =>
  events.find((step) => ["command", "fire"].includes(step.in) && messages.some(({ e }) => e === step.e))?.e ??
  events[0]?.e ??
  0;

/**
 * Fetches all that the page shows of a run, and then changes the page at once.
 * @param {string} run
 * @param {Link} link
 * @param {{time?: number, request?: number}} options `time` chooses the event if the link does not
 */
async function present(run, link, { time, request = ++latest } = {}) {
  const [head, overview] = await fetchSummary(run);
  const within = (/** @type {number} */ e) => Math.max(0, Math.min(head.events - 1, e));
  const point = link.at ?? (time === undefined ? pointOf(head) : undefined);
  const around = within(point ?? (time === undefined ? 0 : eventNear(overview, time)));
  const { stretch, routine } = await firstStretch(head, around, link.routine);
  // A line of the story stands before the next step, which may be routine.
  const shown = link.at ?? stretch.events.find(({ e }) => e >= around)?.e ?? stretch.events.at(-1)?.e ?? around;
  const cursor = within(
    point !== undefined ? shown : time === undefined ? openingOf(stretch) : (nearestTo(stretch, time) ?? around),
  );
  const other = link.other === null ? null : within(link.other);
  const moment = head.events > 0 ? await fetchMoment(run, cursor, { other, causality: head.events < LONG_RUN }) : null;
  if (request !== latest) return;
  update({
    open: true,
    head,
    overview,
    stretch,
    routine,
    cursor,
    moment,
    other,
    recipe: link.recipe ?? head.recipe,
    packed: link.packed,
    silence: silenceIn(head, stretch),
    routineChoice: link.routine,
    table: link.table,
    picked: link.message,
    query: link.query,
    task: link.task,
    playing: false,
    way: null,
    reveal: state.reveal + 1,
    cones: link.at !== null && link.message === null && head.focus.length === 0,
    following: head.filling && head.source === "recorded" && link.at === null,
    warning: warningOf(head, link),
  });
  if (moment && !moment.causality) settle();
  if (head.filling) keepFilling(request);
}

/**
 * Takes in the news of a recording. The numbers of its events may shift, so times are kept.
 * @param {number} request
 */
async function refresh(request) {
  const { run } = state.head,
    { following, reveal, routineChoice, visible, cursor: chosen, moment: before } = state;
  const [head, overview] = await fetchSummary(run);
  const last = Math.max(0, head.events - 1);
  const news = newsOf(head) ?? { e: last, t: head.end };
  const around = following ? news.e : eventNear(overview, visible?.[0] ?? before?.step.t ?? 0);
  const { stretch, routine } = await firstStretch(head, around, routineChoice);
  const kept = stretch.events
    .filter(
      (step) =>
        step.n === before?.step.n && step.text === before.step.text && Math.abs(step.t - before.step.t) < SHIFT_MAX,
    )
    .sort((a, b) => Math.abs(a.t - (before?.step.t ?? 0)) - Math.abs(b.t - (before?.step.t ?? 0)))[0];
  const cursor = Math.min(last, (following ? nearestTo(stretch, news.t) : kept?.e) ?? chosen);
  const moment = head.events > 0 ? await fetchMoment(run, cursor, { other: null, causality: true }) : null;
  // If the reader has moved meanwhile, the next round takes the news in.
  if (request !== latest || reveal !== state.reveal || chosen !== state.cursor || routineChoice !== state.routineChoice)
    return;
  const picked = moment?.messages.some(({ m }) => m === state.picked) ? state.picked : null;
  const moved = following && moment?.step.t !== before?.step.t;
  update({
    head,
    overview,
    stretch,
    routine,
    cursor,
    moment,
    picked,
    other: null,
    way: null,
    following: state.following && head.filling,
    silence: silenceIn(head, stretch),
    reveal: reveal + Number(moved),
  });
}

/** @param {number} request */
function keepFilling(request) {
  setTimeout(async () => {
    if (request !== latest) return;
    await refresh(request).catch((error) => toast(explain(error)));
    if (state.head.filling) keepFilling(request);
  }, POLL_MS);
}

/**
 * Runs a recipe. Its last `depth` changes become branches, which brings their family back.
 * @param {string} recipe
 * @param {number} depth
 * @param {boolean} preview whether the beginning of a long run is enough at first
 * @param {AbortSignal} signal
 */
async function simulate(recipe, depth, preview, signal) {
  const parts = partsOf(recipe);
  let root = parts.length;
  while (root > parts.length - depth && root > 1 && ["f", "x"].includes(keyOf(parts[root - 1]))) root--;
  /** @type {{run: string}} */
  let { run } = await send("POST", "runs", { recipe: parts.slice(0, root).join("&"), preview }, {}, signal);
  for (const part of parts.slice(root)) {
    const change = keyOf(part) === "f" ? { fault: valueOf(part) } : { without: Number(valueOf(part)) };
    ({ run } = await send("POST", `runs/${run}/branches`, change, {}, signal));
  }
  return run;
}

/**
 * Opens the run that a link names. Returns false if another link has come first.
 * @param {Link} link
 */
export async function openLink(link) {
  const request = ++latest;
  opening.abort();
  const { signal } = (opening = new AbortController());
  try {
    let { run } = link;
    if (link.packed !== null) ({ run } = await send("POST", "runs", { trace: await unpack(link.packed) }, {}, signal));
    else if (link.recipe) run = await simulate(link.recipe, link.depth, link.at === null, signal);
    await present(run ?? "", link, { request });
  } catch (error) {
    if (!signal.aborted) throw error;
  }
  return !signal.aborted;
}

/** Opens a saved trace. @param {File} file */
export async function openTrace(file) {
  const request = ++latest;
  opening.abort();
  const { run } = await send("POST", "runs", { trace: await file.text() });
  await present(run, readLink(""), { request });
}

/** The present view, to be kept in another run. @returns {Link} */
function sameView() {
  const { table, routineChoice: routine, query, task } = state;
  return { ...readLink(""), table, routine, query, task };
}

/** Opens another run of the family at the same moment. @param {string} run */
export async function openBranch(run) {
  const { head, cursor, moment } = state;
  /** @type {{same: boolean, same_to: number}} */
  const { same, same_to } = await get("compare", { a: head.run, b: run });
  if (same || cursor < same_to) await present(run, { ...sameView(), at: cursor });
  else await present(run, sameView(), { time: moment?.step.t ?? 0 });
  update({ cones: false });
}

/**
 * Makes a branch and opens it.
 * @param {{after: number, fault: string}|{fault: string}|{lose: number}|{without: number}} change
 */
export async function branch(change) {
  const { head, cursor, stretch, moment } = state;
  /** @type {{run: string, same_to: number}} */
  const { run, same_to } = await send("POST", `runs/${head.run}/branches`, change);
  const lost =
    "lose" in change
      ? [...(moment?.messages ?? []), ...stretch.messages].find(({ m }) => m === change.lose)
      : undefined;
  const at = lost?.e ?? ("after" in change ? cursor : Math.max(0, same_to - 1));
  await present(run, { ...sameView(), at, message: lost?.m ?? null });
  update({ cones: false, warning: "" });
}
