// A worker with its queue of requests. A worker cannot be interrupted, so a request is cancelled by
// ending its worker, and the next request starts a new one.

/** A cancelled request gets this long to end by itself, which saves the worker's runs. */
const GRACE_MS = 300;
const NO_WORKER = "the laboratory's worker cannot start; reload the page";

/** Most servers would send the module uncompressed, so the file itself is compressed with gzip. */
async function compile() {
  const response = await fetch(new URL("../module.bin", import.meta.url));
  if (!response.ok) throw new Error(`the server answered with the status ${response.status}`);
  const inflated = response.body?.pipeThrough(new DecompressionStream("gzip"));
  return WebAssembly.compileStreaming(new Response(inflated, { headers: { "content-type": "application/wasm" } }));
}

const compiled = compile().catch((error) => `the laboratory cannot be loaded (${error.message}); reload the page`);

export class Lane {
  /** @type {Worker | null} */
  #worker = null;
  /** Ends with the latest request. @type {Promise<unknown>} */
  #queue = Promise.resolve();

  /** Starts a worker unless there is one, and gives it the module. */
  start() {
    if (this.#worker) return;
    const worker = (this.#worker = new Worker(new URL("worker.js", import.meta.url), { type: "module" }));
    worker.onerror = () => (this.#worker = null);
    compiled.then((module) => typeof module === "string" || worker.postMessage(module));
  }

  /**
   * Answers as `fetch` would.
   * @param {string} head such as "GET /api/site" @param {string | Blob} body @param {AbortSignal} signal
   * @returns {Promise<Response>}
   */
  ask(head, body, signal) {
    return new Promise((respond, reject) => {
      signal.throwIfAborted();
      const done = new AbortController();
      signal.addEventListener("abort", () => reject(signal.reason), { signal: done.signal });
      this.#queue = this.#queue.then(async () => {
        this.start();
        const module = await compiled;
        if (typeof module === "string") respond(Response.json({ error: module }, { status: 503 }));
        else if (!this.#worker) respond(Response.json({ error: NO_WORKER }, { status: 503 }));
        else if (!signal.aborted) await this.#run(this.#worker, { head, body }, signal, done.signal, respond);
      }).catch(reject).finally(() => done.abort());
    });
  }

  /**
   * Passes a request to the worker, and resolves when the next one may follow.
   * @param {Worker} worker @param {{ head: string, body: string | Blob }} request
   * @param {AbortSignal} signal @param {AbortSignal} done @param {(response: Response) => void} respond
   */
  async #run(worker, request, signal, done, respond) {
    /** @type {ResponseInit | undefined} */
    let head;
    /** @type {BufferSource | undefined} */
    let body;
    /** Takes the place of the body in a stream. @type {ReadableStreamDefaultController | undefined} */
    let events;
    /** Null after a whole response, and otherwise the reason why there is none. @type {string | null} */
    const failure = await new Promise((end) => {
      signal.addEventListener("abort", () => {
        events?.error(signal.reason);
        setTimeout(end, GRACE_MS, "the request was cancelled");
      }, { signal: done });
      worker.addEventListener("error", () => end(NO_WORKER), { signal: done });
      worker.onmessage = ({ data }) => {
        if (data === null || typeof data === "string") return end(data);
        if (signal.aborted) return;
        if (head) return events ? events.enqueue(data) : (body = data);
        head = JSON.parse(new TextDecoder().decode(data));
        if (new Headers(head?.headers).get("content-type") !== "text/event-stream") return;
        respond(new Response(new ReadableStream({ start: (controller) => void (events = controller) }), head));
      };
      worker.postMessage(request);
    });
    // A module never gives memory back, and a hunt or a study may have taken much.
    if (failure !== null || events) {
      worker.terminate();
      [worker.onmessage, this.#worker] = [null, null];
    }
    if (signal.aborted) return;
    const error = JSON.stringify({ error: failure });
    if (!events) return respond(failure ? new Response(error, { status: 500 }) : new Response(body, head));
    if (failure) events.enqueue(new TextEncoder().encode(`data: ${error}\n\n`));
    events.close();
  }
}
