// A Web Worker that runs the WebAssembly module of `lab/site`. Its first message is the compiled
// module, and each further one is a request. It posts the parts of each response, and then null,
// or a sentence if the module has ended.

/** @typedef {{ memory: WebAssembly.Memory, answer(head: number, body: number): void, perform(act: number): void }} Exports */

/** @type {Exports} */
let module;
/** The head and the body of the present request. @type {Uint8Array[]} */
let parts = [];
let complaint = "";

/** A pointer arrives as a signed number. @param {number} at @param {number} length */
const bytes = (at, length) => new Uint8Array(module.memory.buffer, at >>> 0, length);

const worker = {
  now: () => performance.now(),
  read: (/** @type {number} */ part, /** @type {number} */ at) => bytes(at, parts[part].length).set(parts[part]),
  post(/** @type {number} */ at, /** @type {number} */ length) {
    const copy = bytes(at, length).slice();
    postMessage(copy, { transfer: [copy.buffer] });
  },
  complain: (/** @type {number} */ at, /** @type {number} */ length) => void (complaint = new TextDecoder().decode(bytes(at, length))),
  attempt(/** @type {number} */ act) {
    try {
      return module.perform(act), true;
    } catch {
      return false;
    }
  },
};

/** @type {Promise<unknown> | undefined} */
let started;

addEventListener("message", async ({ data }) => {
  if (data instanceof WebAssembly.Module) {
    started = WebAssembly.instantiate(data, { worker }).then(({ exports }) => (module = /** @type {any} */ (exports)));
    return;
  }
  try {
    await started;
    const encoder = new TextEncoder(), { head, body } = data;
    parts = [encoder.encode(head), body instanceof Blob ? new Uint8Array(await body.arrayBuffer()) : encoder.encode(body)];
    module.answer(parts[0].length, parts[1].length);
    postMessage(null);
  } catch (error) {
    postMessage(complaint ? `the computation has panicked: ${complaint}`
      : `the computation has probably used up the memory that this browser gives it (${error}); the program \`synod\` has more`);
  }
  parts = [];
});

export {};
