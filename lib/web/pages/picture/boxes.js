// The kind `boxes`: the sealed parts of messages, or the places through which a call passes.

import { count } from "../lib/words.js";
import { chainOf, nameIn } from "./film.js";
import { filled, holds, listOf, match, slot, slots } from "./pattern.js";
import { HEIGHT, WIDTH, widthOf } from "./sheet.js";

/** @import {Sheet} from "./sheet.js" */
/** @import {Message} from "../run/types.js" */
/** @import {Picture, Scene} from "./types.js" */

/** @typedef {{key: string, content: string, inner: string}} Part */

/** The most messages and the most nodes of the table of keys. */
const MESSAGES_MAX = 3, HOLDERS_MAX = 6;

/** @param {Picture} picture @param {Message} message @returns {Part[]} */
function partsOf(picture, message) {
  const declared = slots(picture, "part"), pattern = declared.find(([pattern]) => match(pattern, message.b))?.[0];
  const names = match(pattern ?? "", message.b) ?? {};
  return declared.filter(([other]) => other === pattern)
    .map(([, key, content, inner]) => ({ key: filled(key, names), content: filled(content, names), inner: filled(inner, names) }));
}

/**
 * Who can open which part. A node also has the keys inside the parts that it can open.
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene
 */
function drawSealed(sheet, picture, scene) {
  const { members, step } = scene, [[keys], [caption]] = ["keys", "caption"].map((name) => slot(picture, name) ?? [""]);
  // A name such as "Alice (p5)" gives the word by which messages mean its node.
  const short = (/** @type {string} */ name) => name.split(" (")[0];
  const sent = scene.messages.filter(({ e }) => e <= step.e).map((message) => ({ message, parts: partsOf(picture, message) }))
    .filter(({ parts }) => parts.length > 0);
  // A message that is only passed on keeps its first sender, and gets its last receiver.
  const distinct = [...Map.groupBy(sent, ({ message }) => message.b).values()];
  /** The keys that travel in messages, in their order. A part shows one only in its first message. */
  const sessions = /** @type {string[]} */ ([]);
  for (const [{ parts }] of distinct) {
    for (const part of parts) if (sessions.includes(part.inner)) part.inner = "";
    sessions.push(...new Set(parts.flatMap(({ inner }) => inner || [])));
  }
  const named = (/** @type {string} */ text) => (sessions.includes(text) ? `session ${sessions.indexOf(text) + 1}`
    : text.replace(/\w+/g, (word) => short(members.find(({ name }) => name.endsWith(` (${word})`))?.name ?? word)));
  const carriers = distinct.flatMap(([{ parts }]) => parts.filter(({ inner }) => inner));
  const holders = members.filter(({ id }, index) => index < HOLDERS_MAX - 1 || id === step.n || members.length <= HOLDERS_MAX).map((member) => {
    const held = listOf(member.state[keys]), opens = (/** @type {string} */ key) => held.some((pattern) => match(pattern, key));
    for (const { key, inner } of [...carriers, ...carriers]) if (opens(key) && !opens(inner)) held.push(inner);
    return { ...member, opens };
  });
  const right = WIDTH - 30 * holders.length - 4, x = (/** @type {number} */ index) => right + 19 + 30 * index;
  const own = holders.find(({ id }) => id === step.n);
  sheet.text(own ? `Dashed parts are closed to ${short(own.name)}.` : "", 2, 20, { anchor: "start", tone: "quiet", size: 11.5, most: right - 4 });
  holders.forEach(({ id, name, state }, index) => {
    if (id === step.n) sheet.box(x(index) - 15, 0, 30, HEIGHT, "wash", "focus", 0);
    sheet.text(short(name), x(index), 10, { bold: true, size: 10, most: 32, tone: id === step.n ? "focus" : undefined });
    if (state[caption]?.toLowerCase() !== name.toLowerCase()) sheet.text(state[caption] ?? "", x(index), 25, { tone: "quiet", size: 10.5, most: 29 });
  });
  const current = distinct.findLastIndex((all) => all.some(({ message }) => message.e === step.e));
  const focus = current >= 0 ? current : distinct.findLastIndex(([{ message }]) => message.b === step.b);
  const end = Math.max(MESSAGES_MAX, focus >= 0 ? focus + 1 : distinct.length);
  if (distinct.length === 0) sheet.text("No message has been sent yet.", right / 2, HEIGHT / 2, { tone: "quiet" });
  let y = 38;
  for (const [{ message, parts }] of distinct.slice(end - MESSAGES_MAX, end)) {
    const height = 26 + 28 * parts.length, isCurrent = message.b === distinct[focus]?.[0].message.b;
    sheet.box(1, y, right - 2, height, isCurrent ? "line strong" : "rule", isCurrent ? "ink" : undefined);
    sheet.text(`${message.kind}, from ${short(nameIn(scene, message.from))}`, 9, y + 13, { anchor: "start", size: 11.5, bold: isCurrent, most: right - 20 });
    parts.forEach(({ key, content, inner }, row) => {
      const top = y + 24 + 28 * row, isOpen = own?.opens(key), tone = isOpen ? "focus" : "quiet";
      sheet.box(7, top, right - 14, 24, isOpen ? "cell" : "cell dashed", tone);
      sheet.path(`M13 ${top + 11}h8v7h-8zm1.5 0v-2.5a2.5 2.5 0 0 1 5 0${isOpen ? "" : "v2.5"}`, "line", tone);
      sheet.text(named(key), 25, top + 12, { anchor: "start", bold: true, size: 11, tone, most: 58 });
      sheet.path(`M85 ${top}v24`, "line thin", tone);
      const room = inner ? widthOf(named(inner), { size: 11, bold: true }) + 18 : 0;
      sheet.text(named(content), 91, top + 12, { anchor: "start", size: 11.5, tone: isOpen ? undefined : tone, most: right - 102 - room });
      if (inner) sheet.label(named(inner), [[right - 10, top + 12, "end"]], { box: "cell", tone: "plain", bold: true, size: 11 });
      holders.forEach(({ id, opens }, index) =>
        opens(key) ? sheet.dot([x(index), top + 12], 4.5, "solid", id === step.n ? "focus" : "ink") : sheet.path(`M${x(index) - 4} ${top + 12}h8`, "line", "quiet"));
    });
    y += height + 6;
  }
  sheet.height = Math.max(HEIGHT, y);
}

/**
 * The places of a call, with its moves so far.
 * @param {Sheet} sheet @param {Picture} picture @param {Scene} scene
 */
function drawStages(sheet, picture, scene) {
  const { step, members } = scene, stages = slots(picture, "stage");
  const moves = picture.slots.filter(([kind]) => kind === "arrow" || kind === "touch")
    .map(([kind, when = "", from, to]) => ({ isCopy: kind === "arrow", when, from: Number(from) - 1, to: Number(to) - 1 }))
    .filter(({ from, to }) => stages[from] && stages[to] && from !== to);
  const isWhole = slot(picture, "whole_run"), chain = isWhole ? scene.past : chainOf(scene, step);
  const startOf = (/** @type {number} */ index) => chain.findLastIndex((it) => moves[index] && holds(moves[index].when, it));
  // A script has its own words for the first move, so the second one may begin a call too.
  const begin = isWhole ? 0 : startOf(0) >= 0 ? startOf(0) : startOf(1);
  const made = chain.slice(begin < 0 ? chain.length : begin)
    .flatMap((it, index) => moves.filter(({ when }, rank) => (!isWhole && index + rank === 0) || holds(when, it)).map((move) => ({ move, e: it.e })))
    .filter(({ move }, index, all) => all.findIndex((other) => other.move === move) === index);
  const pitch = WIDTH / stages.length, x = (/** @type {number} */ index) => pitch * (index + 0.5), [top, bottom] = [122, 178];
  stages.forEach(([domain], index) => {
    if (stages[index - 1]?.[0] === domain) return;
    const width = pitch * (stages.slice(index).findIndex(([other]) => other !== domain) + 1 || stages.length - index + 1) - pitch;
    sheet.box(pitch * index + 2, 8, width - 4, HEIGHT - 44, "wash", "quiet", 0);
    sheet.text(domain, pitch * index + width / 2, 24, { tone: "quiet", bold: true, most: width - 8 });
  });
  const merged = slots(picture, "merge").find(([when]) => members.some((member) => member.id === step.n && holds(when, member)));
  const [first, last] = merged ? [Number(merged[1]) - 1, Number(merged[2]) - 1] : [-1, -1];
  const here = made.at(-1)?.move.to;
  stages.forEach(([, name], index) => {
    if (index > first && index <= last) return;
    const end = index === first ? last : index, tone = here !== undefined && here >= index && here <= end ? "focus" : "plain";
    const width = pitch * (end - index + 1) - 12;
    sheet.box(pitch * index + 6, top, width, bottom - top, "cell", tone);
    const lines = (index === first ? (merged?.[3] ?? "") : name).split(", ").slice(0, 3);
    lines.forEach((line, row) =>
      sheet.text(line, (x(index) + x(end)) / 2, (top + bottom) / 2 + 16 * (row - (lines.length - 1) / 2), { bold: row === 0, tone, most: width - 4 }));
  });
  let number = 0;
  for (const { move: { isCopy, from, to }, e } of made) {
    const [isOut, way] = [to > from, Math.sign(to - from)], y = isOut ? top - 2 : bottom + 2, tone = isOut ? "focus" : "settled";
    const reach = (isOut ? -1 : 1) * (38 + 44 * Math.abs(to - from) ** 0.9 - 20);
    const kind = `${isCopy ? "" : "dashed"} ${e === step.e ? "strong" : ""}`;
    const middle = sheet.arrow([x(from) + 8 * way, y], [x(to) - 8 * way, y], kind, isCopy ? tone : "quiet", { via: [(x(from) + x(to)) / 2, y + reach] });
    if (isCopy) sheet.badge(++number, [middle], tone);
    else sheet.label("in place", [[middle[0], middle[1] + (isOut ? -10 : 10)]], { tone: "quiet", size: 11, kind: "bare" });
  }
  const counted = (/** @type {boolean} */ isOut) => made.filter(({ move }) => move.isCopy && move.to > move.from === isOut).length;
  // Only data can be used in place, so such a picture counts copies.
  const there = slot(picture, "touch") ? count(counted(true), "copy", "copies") : count(counted(true), "step");
  const summary = made.length > 0 ? `${there} on the way there, ${counted(false)} on the way back` : "This step is not part of a call.";
  if (made.length > 0 || !isWhole) sheet.text(summary, WIDTH / 2, HEIGHT - 16, { tone: "quiet" });
}

/** @param {Sheet} sheet @param {Picture} picture @param {Scene} scene */
export function drawBoxes(sheet, picture, scene) {
  (slot(picture, "stage") ? drawStages : drawSealed)(sheet, picture, scene);
}
