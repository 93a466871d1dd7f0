// Shows protobuf as an indented tree without its schema. Kubernetes' objects also get the names of
// the fields that all of them have. This module uses no part of the browser.

/** @typedef {{ number: number, value: bigint | Uint8Array }} Field */
/**
 * The names of fields by their numbers, with those of their own fields.
 * @typedef {{ [number: number]: [string, Names?] }} Names
 */

const DEPTH_MAX = 24;
/** The bytes with which Kubernetes begins a value in protobuf. */
const MAGIC = [0x6b, 0x38, 0x73, 0x00];

/** @type {Names} */
const PAIR = { 1: ["key"], 2: ["value"] };
/** @type {Names} */
const TIME = { 1: ["seconds"], 2: ["nanos"] };
/** @type {Names} */
const METADATA = {
  1: ["name"], 2: ["generateName"], 3: ["namespace"], 4: ["selfLink"], 5: ["uid"], 6: ["resourceVersion"], 7: ["generation"],
  8: ["creationTimestamp", TIME], 9: ["deletionTimestamp", TIME], 10: ["deletionGracePeriodSeconds"], 11: ["labels", PAIR],
  12: ["annotations", PAIR], 13: ["ownerReferences", { 1: ["kind"], 3: ["name"], 4: ["uid"], 5: ["apiVersion"] }], 14: ["finalizers"],
  17: ["managedFields", { 1: ["manager"], 2: ["operation"], 3: ["apiVersion"], 4: ["time", TIME], 6: ["fieldsType"], 7: ["fieldsV1"] }],
};
/** @type {Names} */
const ENVELOPE = {
  1: ["type", { 1: ["apiVersion"], 2: ["kind"] }], 2: ["object", { 1: ["metadata", METADATA] }], 3: ["contentEncoding"], 4: ["contentType"],
};

/**
 * The fields of a message, or null if the bytes are none.
 * @param {Uint8Array} bytes @returns {Field[] | null}
 */
function fieldsOf(bytes) {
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
    if (number < 1 || number > 1 << 16 || first === null || (type !== 0 && (first < 0n || first > bytes.length - at))) return null;
    fields.push({ number, value: type === 0 ? first : bytes.subarray(at, (at += Number(first))) });
  }
  return fields;
}

/** The bytes as text, if every character is visible. @param {Uint8Array} bytes */
function textOf(bytes) {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  // A line break at the start is the tag of the first field of a message.
  return /^[\n\t]|[^\n\t\P{C}]|\ufffd/u.test(text) ? null : text;
}

/** @param {Field[]} fields @param {Names} names @param {number} depth @returns {string[]} */
function linesOf(fields, names, depth) {
  const indent = "  ".repeat(depth);
  return fields.flatMap(({ number, value }) => {
    const [name, inner] = names[number] ?? [String(number)];
    if (typeof value === "bigint") return `${indent}${name}: ${value}`;
    const text = inner && value.length > 0 ? null : textOf(value);
    const nested = text === null && depth < DEPTH_MAX ? fieldsOf(value) : null;
    if (nested) return [`${indent}${name}:`, ...linesOf(nested, inner ?? {}, depth + 1)];
    return `${indent}${name}: ${text === null ? `0x${[...value].map((byte) => byte.toString(16).padStart(2, "0")).join("")}` : JSON.stringify(text)}`;
  });
}

/**
 * The tree of a value of Kubernetes, or of another value that is surely protobuf.
 * @param {Uint8Array} bytes @returns {{ text: string, remark: string } | null}
 */
export function protobufTree(bytes) {
  const isKubernetes = MAGIC.every((byte, index) => bytes[index] === byte);
  const fields = fieldsOf(isKubernetes ? bytes.subarray(MAGIC.length) : bytes);
  // Short random bytes often happen to parse.
  const isLikely = fields?.some(({ value }) => typeof value !== "bigint" && value.length > 3) && bytes.length >= 16;
  if (!fields || !(isKubernetes || isLikely)) return null;
  const remark = isKubernetes ? "The value is an object of Kubernetes. Fields that depend on its kind are shown by their numbers."
    : "The value looks like protobuf, so its fields are shown by their numbers.";
  return { text: linesOf(fields, isKubernetes ? ENVELOPE : {}, 0).join("\n"), remark };
}
