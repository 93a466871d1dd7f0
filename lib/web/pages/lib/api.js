// Calls the server's API, and turns every failure into a sentence.

import { isStatic } from "./place.js";
import { quoted } from "./words.js";

/** The largest file that the pages open. The API takes 64 MiB, and JSON adds a backslash to each quote. */
export const FILE_BYTES_MAX = 48e6;

/** A refusal of the server, or its silence (status 0). `body` has the further fields. */
export class ApiError extends Error {
  /** @param {string} message @param {number} status @param {Record<string, any>} body */
  constructor(message, status, body = {}) {
    super(message);
    this.status = status;
    this.body = body;
  }
}

/** @typedef {Record<string, string | number | boolean | null | undefined>} Query */

/**
 * The address of a route.
 * @param {string} path the part after `/api/` @param {Query} [query]
 */
export function url(path, query = {}) {
  const pairs = Object.entries(query).filter(([, value]) => value !== null && value !== undefined);
  const search = new URLSearchParams(pairs.map(([name, value]) => [name, String(value)])).toString();
  return `/api/${path}${search && "?"}${search}`;
}

/**
 * Reads JSON from a route.
 * @param {string} path @param {Query} [query] @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function get(path, query, signal) {
  return (await request(url(path, query), { signal })).json();
}

/**
 * Sends JSON, or the bytes of a file, and reads JSON.
 * @param {"POST" | "PUT" | "DELETE"} method @param {string} path
 * @param {unknown} [body] @param {Query} [query] @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function send(method, path, body = {}, query, signal) {
  const isFile = body instanceof Blob;
  const headers = { "content-type": isFile ? "application/octet-stream" : "application/json" };
  return (await request(url(path, query), { method, headers, body: isFile ? body : JSON.stringify(body), signal })).json();
}

/**
 * Saves the file that a route returns.
 * @param {string} path @param {Query} [query]
 */
export async function download(path, query) {
  const response = await request(url(path, query), {});
  const link = document.createElement("a");
  link.download = /filename="(.*)"/.exec(response.headers.get("content-disposition") ?? "")?.[1] ?? "synod";
  link.href = URL.createObjectURL(await response.blob());
  link.click();
  // The browser reads the blob after the click has returned.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/**
 * Passes on each server-sent event of a route, and resolves when the stream ends.
 * @param {string} path @param {(value: any) => void} receive @param {AbortSignal} [signal]
 */
export async function stream(path, receive, signal) {
  const response = await request(url(path), { signal });
  const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ; ) {
    const { value, done } = await reader.read().catch(silence);
    if (done) return;
    const events = (rest + value).split("\n\n");
    rest = events.pop() ?? "";
    for (const event of events) receive(JSON.parse(event.slice("data: ".length)));
  }
}

/** Whether a request failed only because the page cancelled it. @param {unknown} error */
export function isCancelled(error) {
  return error instanceof DOMException && error.name === "AbortError";
}

/** A failure as a sentence. @param {unknown} error */
export function explain(error) {
  const text = error instanceof Error ? error.message : String(error);
  // Ids such as n3 and f0 keep their small letter.
  return quoted(text).replace(/^[a-z](?=[a-z]*[ :,])/, (letter) => letter.toUpperCase()).replace(/(?<![.?!])$/, ".");
}

/** @param {string} address @param {RequestInit} options */
async function request(address, options) {
  const ask = isStatic ? (await import("../local/host.js")).answer : fetch;
  const response = await ask(address, options).catch(silence);
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  if (response.status === 401 && location.pathname !== "/login") {
    location.assign(`/login#${encodeURIComponent(location.pathname + location.search + location.hash)}`);
  }
  throw new ApiError(body.error ?? `the server answered with the status ${response.status}`, response.status, body);
}

/** @param {unknown} error @returns {never} */
function silence(error) {
  throw isCancelled(error) ? error : new ApiError("the server of this page does not answer; check that it still runs", 0);
}
