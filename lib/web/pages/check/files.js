// Turns chosen or dropped files into one history, and shows the place of a mistake in it.

import { h } from "../lib/dom.js";

/** The file in which etcd's robustness tests save the operations of one client. */
const OPERATIONS = "operations.json";
/** The number of characters that an excerpt shows on each side of a mistake. */
const CONTEXT = 32;

/**
 * The files of a drop. Of a folder, these are the files of a report.
 * @param {DataTransfer} transfer
 */
export async function dropped(transfer) {
  const entries = [...transfer.items].flatMap((item) => item.webkitGetAsEntry() ?? []);
  if (!entries.some((entry) => entry.isDirectory)) return [...transfer.files];
  return (await Promise.all(entries.map(filesOfReport))).flat();
}

/** @param {FileSystemEntry} entry @returns {Promise<File[]>} */
async function filesOfReport(entry) {
  if (entry.isFile) {
    return entry.name === OPERATIONS ? [await new Promise((ok, fail) => /** @type {FileSystemFileEntry} */ (entry).file(ok, fail))] : [];
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  const files = [];
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const entries = await new Promise((ok, fail) => reader.readEntries(ok, fail));
    if (entries.length === 0) return files;
    files.push(...(await Promise.all(entries.map(filesOfReport))).flat());
  }
}

/** One history with its name. Only the files of a report can be joined. @param {File[]} files */
export async function joined(files) {
  if (files.length === 1) return { name: files[0].name, blob: /** @type {Blob} */ (files[0]) };
  const beginnings = await Promise.all(files.map((file) => file.slice(0, 64).text()));
  if (files.length === 0 || !beginnings.every((text) => text.includes('"ClientId"'))) {
    throw new Error(`expected one history, or the ${OPERATIONS} files of one report of etcd's robustness tests`);
  }
  return { name: `${files.length} files, one after the other`, blob: new Blob(files.flatMap((file) => [file, "\n"])) };
}

/** The text of a file in UTF-8, or in UTF-16 as Windows saves it. @param {Blob} blob */
export async function decoded(blob) {
  const bytes = new Uint8Array(await blob.arrayBuffer());
  const isLittle = (bytes[0] === 0xff && bytes[1] === 0xfe) || bytes[1] === 0;
  const isBig = (bytes[0] === 0xfe && bytes[1] === 0xff) || bytes[0] === 0;
  return new TextDecoder(isLittle ? "utf-16le" : isBig ? "utf-16be" : "utf-8").decode(bytes);
}

/**
 * A line of a text with a caret below a column. Both count from 1.
 * @param {string} text @param {number} line @param {number} column
 */
export function excerpt(text, line, column) {
  const whole = (text.split("\n", line)[line - 1] ?? "").replace(/[\0-\x1f]/g, " ");
  // Columns count characters, and a character takes at most two units of a string.
  const characters = [...whole.slice(0, 2 * (column + CONTEXT))];
  const from = Math.max(0, column - 1 - CONTEXT);
  const before = `${line} | ${from > 0 ? "…" : ""}${characters.slice(from, column - 1).join("")}`;
  const after = characters.slice(column - 1, column + CONTEXT).join("") + (characters.length > column + CONTEXT ? "…" : "");
  return [`${before}${after.trimEnd()}\n${" ".repeat([...before].length)}`, h("b", {}, "^")];
}
