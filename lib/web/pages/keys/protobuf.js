// Shows protobuf as an indented tree. Kubernetes' objects get the names of their fields, and other
// fields keep their numbers. This module uses no part of the browser.

import { bytes as size } from "../lib/words.js";
import { SCHEMA } from "./kubernetes.js";

/**
 * `missing` counts the bytes of the field that were cut off with the end of the value.
 * @typedef {{ number: number, value: bigint | Uint8Array, missing: number }} Field
 * @typedef {{ kind: string, hides: boolean }} Subject
 */

const DEPTH_MAX = 24;
/** The bytes with which Kubernetes begins a value in protobuf. */
const MAGIC = [0x6b, 0x38, 0x73, 0x00];

/**
 * The tree of a value of Kubernetes, or of another value that is surely protobuf.
 * @param {Uint8Array} bytes @param {number} missing @param {boolean} hides a Secret's data
 * @returns {{ text: string, remark: string } | null}
 */
export function protobufTree(bytes, missing, hides) {
  const isKubernetes = MAGIC.every((byte, index) => bytes[index] === byte);
  const fields = fieldsOf({ value: isKubernetes ? bytes.subarray(MAGIC.length) : bytes, missing });
  if (!fields) return null;
  if (isKubernetes) {
    const kind = (fieldsOf(numbered(fields, 1)) ?? []).map(stringOf).join(" ");
    return { text: linesOf(fields, "Envelope", { kind, hides }, 0).join("\n"),
      remark: "The value is an object of Kubernetes. Empty texts are left out, and unknown fields are shown by their numbers." };
  }
  // Random bytes often happen to parse, if they are few or their end is not known.
  const isLikely = bytes.length >= 16 && fields.some(({ value }) => typeof value !== "bigint" && value.length > 3)
    && fields.every((field) => !field.missing || stringOf(field) || fieldsOf(field));
  return !isLikely ? null : { text: linesOf(fields, "?", { kind: "", hides }, 0).join("\n"),
    remark: "The value looks like protobuf, so its fields are shown by their numbers." };
}

/**
 * The bytes as text, if they have no control characters but tabs and the ends of lines.
 * @param {Uint8Array} bytes @param {boolean} isCut whether the last character may be incomplete
 */
export function textOf(bytes, isCut) {
  try {
    const text = new TextDecoder("utf-8", { ignoreBOM: true, fatal: true }).decode(bytes, { stream: isCut });
    return /[^\t\n\r\P{Cc}]/u.test(text) ? null : text;
  } catch {
    return null;
  }
}

/** @param {Field} field */
function stringOf({ value, missing }) {
  return typeof value === "bigint" ? null : textOf(value, missing > 0);
}

/** A field that is left out counts as empty. @param {Field[]} fields @param {number} number */
function numbered(fields, number) {
  return fields.find((field) => field.number === number) ?? { number, value: new Uint8Array(), missing: 0 };
}

/**
 * The fields of a message, or null if the bytes are none.
 * @param {Omit<Field, "number">} message @returns {Field[] | null}
 */
function fieldsOf({ value: bytes, missing }) {
  if (typeof bytes === "bigint") return null;
  let at = 0;
  const varint = () => {
    for (let [value, shift] = [0n, 0n]; at < bytes.length && shift < 70n; shift += 7n) {
      value |= BigInt(bytes[at] & 0x7f) << shift;
      if (bytes[at++] < 0x80) return BigInt.asIntN(64, value);
    }
    return null;
  };
  const fields = [];
  while (at < bytes.length) {
    const tag = varint() ?? 0n, [number, type] = [Number(tag >> 3n), Number(tag & 7n)];
    const first = type === 0 || type === 2 ? varint() : type === 1 ? 8n : type === 5 ? 4n : null;
    if (first === null) return missing > 0 && at === bytes.length ? fields : null;
    if (number < 1 || number > 1 << 16 || (type !== 0 && (first < 0n || first > bytes.length + missing - at))) return null;
    const value = type === 0 ? first : bytes.subarray(at, (at += Number(first)));
    fields.push({ number, value, missing: Math.max(0, at - bytes.length) });
  }
  return fields;
}

/**
 * @param {Field[]} fields @param {string} message @param {Subject} subject @param {number} depth
 * @returns {string[]}
 */
function linesOf(fields, message, subject, depth) {
  const meanings = SCHEMA.get(message === "Object" && subject.kind.includes(" ") && SCHEMA.has(subject.kind) ? subject.kind : message);
  return fields.flatMap((field, index) => {
    const meaning = meanings?.[field.number], { name = String(field.number), type = "?" } = meaning ?? {};
    const [follows, precedes] = [-1, 1].map((side) => fields[index + side]?.number === field.number);
    const isHidden = subject.hides && (meaning?.isSecret ?? true);
    const pair = meaning?.isMap && fieldsOf(field), key = pair && stringOf(numbered(pair, 1));
    if (pair && key) {
      const entry = lines(/^[\w./-]+$/.test(key) ? key : JSON.stringify(key), numbered(pair, 2), type, isHidden, subject, depth + 1);
      return follows ? entry : [`${"  ".repeat(depth)}${name}:`, ...entry];
    }
    // Kubernetes stores a text that is not set as an empty one.
    const isUnset = ["", "Time"].includes(type) && stringOf(field) === "" && !follows && !precedes;
    return isUnset ? [] : lines(name, field, type, isHidden, subject, depth);
  });
}

/**
 * The lines of one field. Its type is "" for a text or a number, and "?" if it is not known.
 * @param {string} name @param {Field} field @param {string} type @param {boolean} isHidden
 * @param {Subject} subject @param {number} depth @returns {string[]}
 */
function lines(name, field, type, isHidden, subject, depth) {
  const { value, missing } = field, indent = "  ".repeat(depth), head = `${indent}${name}:`;
  if (typeof value === "bigint") return [`${head} ${type === "bool" ? value !== 0n : value}`];
  const hidden = [`${head} (${size(value.length + missing)} hidden)`], cut = missing > 0 ? "…" : "";
  if (isHidden) return hidden;
  const text = stringOf(field);
  // A tab or the end of a line at the start is the tag of the first field of a message.
  if (text !== null && (type === "" || (type === "?" && /^[^\t\n\r]/.test(text)))) {
    if (!text.includes("\n")) return [`${head} ${JSON.stringify(text)}${cut}`];
    return [head, ...(text + cut).split("\n").map((line) => `${indent}  | ${line.replaceAll("\r", "␍")}`)];
  }
  const inner = depth < DEPTH_MAX ? fieldsOf(field) : null;
  const brief = inner && !missing && inOneLine(type, inner);
  if (brief) return [`${head} ${brief}`];
  const nested = inner && linesOf(inner, type, subject, depth + 1);
  if (nested) return nested.length ? [head, ...nested] : [`${head} ${cut || (type === "?" && !inner.length ? '""' : "{}")}`];
  return subject.hides ? hidden : [`${head} 0x${[...value].map((byte) => byte.toString(16).padStart(2, "0")).join("")}${cut}`];
}

/** A message that stands for one value. @param {string} type @param {Field[]} fields */
function inOneLine(type, fields) {
  const [first, second, third] = [1, 2, 3].map((number) => numbered(fields, number));
  const plain = (/** @type {Field} */ field) =>
    (typeof field.value === "bigint" ? String(field.value) : stringOf(field) && JSON.stringify(stringOf(field)));
  if (type === "Wrapped") return plain(first);
  if (type === "IntOrString") return plain(first.value === 1n ? third : second);
  if (type !== "Time" || typeof first.value !== "bigint") return null;
  const nanoseconds = typeof second.value === "bigint" ? Number(second.value) : 0;
  const fraction = nanoseconds > 0 ? (nanoseconds / 1e9).toFixed(6).slice(1) : "";
  // A time beyond the calendar has no JSON.
  return new Date(Number(first.value) * 1000).toJSON()?.replace(".000", fraction);
}
