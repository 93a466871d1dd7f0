// Words for the things of a run. This module uses no part of the browser.

import { quoted } from "../lib/words.js";

/** @import {Fault, Head, Message, NodeState, WorldEvent} from "./types.js" */

/** @param {Head} head @param {number} n */
export const nameOf = (head, n) => head.nodes.find((node) => node.id === n)?.name ?? `n${n}`;

/**
 * Whether a column stands for the clients of a recording, which have no role.
 * @param {Head} head
 * @param {number} n
 */
export const isClient = (head, n) => head.source !== "simulated" && nameOf(head, n).startsWith("client");

/** @param {string} text */
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** The unit of all times of a run. @param {Head} head */
export const unitOf = (head) => (head.end >= 1e10 ? "s" : "ms");

/** A time of the run without its unit. @param {Head} head @param {number} t */
export function clock(head, t) {
  if (unitOf(head) === "s") return (t / 1e9).toFixed(t < 1e11 ? 4 : t < 1e12 ? 3 : 1);
  return (t / 1e6).toFixed(t < 1e8 ? 2 : 1);
}

/** A time of the run with its unit. @param {Head} head @param {number} t */
export const instant = (head, t) => `${clock(head, t)} ${unitOf(head)}`;

/** A message without its term, which the band of its sender shows. @param {string} text */
export const bare = (text) => text.replace(/, term \d+$/, "");

/** Whether an entry is meant for people, and not only for pictures. @param {string} key */
export const isListed = (key) => !/(^|\.)_/.test(key);

/**
 * An entry of a state, with names for nodes and without Rust's notation.
 * @param {Head} head
 * @param {string} key
 * @param {string} value
 */
export function entryText(head, key, value) {
  const text = value.replace(/Some\(((?:[^()]|\([^()]*\))*)\)/g, "$1").replace(/\bNone\b/g, "none") || "empty";
  return ["leader", "vote"].includes(key) && /^\d+$/.test(text) ? nameOf(head, Number(text)) : text;
}

/** A fault without its time and its length. @param {Fault} fault */
export const faultText = (fault) => fault.line.replace(/^at \S+ /, "").replace(/ for \S+$/, "");

/** The fate with its reason: "blocked by f1". @param {Message} message */
export function fateOf({ fate, fault, by }) {
  if (fault !== null && fault !== undefined) return `${fate} by f${fault}`;
  if (!by) return fate;
  if (by === "by hand") return `${fate} by hand`;
  return by === "loss" ? `${fate} by the network` : `${fate}: ${by}`;
}

/** @param {Head} head @param {Message} message */
export function messageSentence(head, message) {
  const subject = `“${bare(message.b)}” from ${nameOf(head, message.from)} to ${nameOf(head, message.to)}`;
  if (message.fate === "delivered") return `${subject} arrives`;
  if (message.fate === "duplicated") return `${subject} arrives ${message.received.length} times`;
  return message.fate === "in flight" ? `${subject} is still in flight` : `${subject} is ${fateOf(message)}`;
}

/**
 * The role of a node as a word, or an empty text if it has none.
 * @param {Head} head
 * @param {number} n
 * @param {NodeState|undefined} node
 */
export function roleName(head, n, node) {
  if (isClient(head, n)) return "";
  if (!node || node.down) return "down";
  // The dot stands for the ordinary role, but also for a node of which nothing is known.
  if (node.role !== "·") return head.roles[node.role ?? ""] ?? node.role ?? "";
  return Object.keys(node.state).length > 0 ? (head.roles["·"] ?? "") : "";
}

/** How the line of each kind of fault is said. @type {[RegExp, string][]} */
const FAULTS = [
  [/^partition (.*) \| ([^|]*)$/, "A partition separates $1 from $2"],
  [/^flap \S+ (.*) \| ([^|]*)$/, "A partition comes and goes between $1 and $2"],
  [/^block (.*) -> (.*)/, "Messages from $1 to $2 are blocked"],
  [/^slow (\S+) -> (\S+) x(\d+)/, "Messages from $1 to $2 take $3 times as long"],
  [/^lose (\S+) (\S+) -> (\S+)/, "The link from $2 to $3 loses $1 of its messages"],
  [/^reset (\S+) (\S+)/, "The connection between $1 and $2 breaks"],
  [/^pause (\S+)/, "$1 is paused"],
  [/^stall (\S+)/, "The disk of $1 stalls"],
  [/^fill (\S+)/, "The disk of $1 is full"],
  [/^rot (\S+)/, "A bit flips on the disk of $1"],
  [/^fail-sync (\S+)/, "The next sync of $1 will fail"],
  [/^crash-at-sync (\S+)/, "$1 will lose power during its next sync"],
  [/^jump (\S+) (\S+)/, "The clock of $1 jumps by $2"],
  [/^drift (\S+) (\S+)/, "The clock of $1 drifts by $2"],
];

/** @param {Fault} fault */
export function faultSentence(fault) {
  const text = faultText(fault).replace(/(?<=n\d+) (?=n\d)/g, fault.kind === "reset" ? " " : ", ");
  const [pattern, sentence] = FAULTS.find(([each]) => each.test(text)) ?? [/^/, ""];
  return `${text.replace(pattern, sentence).replaceAll(" | ", " from ")} (f${fault.id})`;
}

/** @param {Fault} fault */
export function faultEndSentence({ kind, id }) {
  const noun = { flap: "partition", slow: "delay", lose: "loss of messages", reset: "outage of the connection" }[kind];
  return `The ${noun ?? kind} ends (f${id})`;
}

/** @param {Head} head @param {WorldEvent} event */
export function worldSentence(head, { w, n, what, fault }) {
  const name = n === null ? "" : nameOf(head, n),
    cause = head.faults.find(({ id }) => id === fault);
  if (w === "fault" && cause) return faultSentence(cause);
  if (w === "fault end" && cause) return faultEndSentence(cause);
  if (w === "crash") return `${name} goes down: ${what}`;
  if (w === "lost") return `${name} is lost: ${what}`;
  if (w === "resume") return `${name} continues`;
  if (w === "start") return `${name} starts`;
  if (w === "heal") return "All faults end";
  return w === "violation" ? quoted(what) : what;
}
