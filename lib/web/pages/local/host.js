// Takes the server's place on the static site: passes each request of the API to a worker, and
// makes the runs again that a new worker does not have.

import { Lane } from "./lane.js";
import { shelve, shelved } from "./shelf.js";

/** Below this length, a request for a run has a recipe that fits into a link. */
const LINKED_CHARS_MAX = 1000;

const main = new Lane();
main.start();
/** Long work has workers of its own, so that it delays no other request. @type {Record<string, Lane>} */
const LANES = { hunts: new Lane(), studies: new Lane(), histories: new Lane() };
/** For each run of this page, the request that has made it. @type {Map<string, [address: string, body: string]>} */
const origins = new Map();

/**
 * Answers as `fetch` would.
 * @param {string} address such as "/api/runs" @param {RequestInit} options
 * @returns {Promise<Response>}
 */
export async function answer(address, { method = "GET", body, signal }) {
  const { pathname, searchParams } = new URL(address, location.href), [, , route, id] = pathname.split("/");
  const ask = () => (LANES[route] ?? main)
    .ask(`${method} ${address}`, /** @type {string | Blob} */ (body ?? ""), signal ?? new AbortController().signal);
  let response = await ask();
  if (response.status === 404 && ["runs", "compare"].includes(route)) {
    for (const run of id ? [id] : searchParams.values()) {
      const kept = origins.has(run) ? undefined : await shelved(run), origin = kept ? ["/api/runs", kept] : origins.get(run);
      const gone = `this browser has no run ${run}: a link with an id works only where it was made, for the latest runs, and if the browser lets the page store them`;
      if (!origin) return Response.json({ error: gone }, { status: 404 });
      const remade = await answer(origin[0], { method: "POST", body: origin[1], signal });
      if (!remade.ok) return remade;
    }
    response = await ask();
  }
  if (route === "runs" && typeof body === "string" && response.ok) {
    const { run, recipe } = await response.clone().json(), whole = recipe ? JSON.stringify({ recipe }) : body;
    origins.set(run, [address, body]);
    if (whole.length > LINKED_CHARS_MAX || whole.startsWith('{"trace"')) await shelve(run, whole);
  }
  return response;
}
