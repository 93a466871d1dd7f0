// Runs a node in Synod's simulated time.
//
// Derive a class from Node, and pass it to run(). Each message of the type `x` calls its method
// `on_x(message)`. A message has its fields, and the sender as `src`. console.log() writes to
// standard error, which the Run page shows at each step.
//
// A node must do the same whenever it gets the same inputs. So use this.now instead of Date, and
// setTimer instead of setTimeout or promises. Math.random() is safe, because the simulator seeds it.

const { inspect } = require("node:util");

/** @typedef {{src: string, type: string, msg_id?: number} & Record<string, any>} Message */

/** The codes of errors that clients understand. */
const [NOT_SUPPORTED, UNAVAILABLE, NO_SUCH_KEY, PRECONDITION_FAILED] = [10, 11, 20, 22];

/** The lines of the present step. */
let output = "";
/** @type {(new () => Node) | undefined} */
let NodeClass;
/** @type {Node} */
let node;

/** One life of a node. A crash loses everything but its writes. */
class Node {
  id = "";
  /** All nodes, in the same order everywhere. @type {string[]} */
  nodes = [];
  /** All other nodes. @type {string[]} */
  peers = [];
  /** Milliseconds on a clock that never goes back, until a crash. */
  now = 0;
  /** Milliseconds since 1970 on a clock that may be wrong, and may jump. */
  wall = 0;

  /** Is called first. @param {any[]} saved the values of the writes that have survived, oldest first */
  start(saved) {}

  /** Is called when a timer has run out. @param {string} name */
  on_timer(name) {}

  /** What the Run page shows of this node. The entry `role` colours its line. @returns {Record<string, unknown>} */
  state() {
    const { id, nodes, peers, now, wall, ...own } = this;
    return own;
  }

  /** Sends a message, which may be lost, late or delivered twice. @param {string} dest @param {string} type */
  send(dest, type, fields = {}) {
    output += `${JSON.stringify({ src: this.id, dest, body: { ...fields, type } })}\n`;
  }

  /** Answers a client's request with success. @param {Message} request */
  reply(request, fields = {}) {
    this.send(request.src, `${request.type}_ok`, { ...fields, in_reply_to: request.msg_id });
  }

  /** Tells a client that its request has no effect, and never will have. @param {Message} request */
  refuse(request, code = UNAVAILABLE) {
    this.send(request.src, "error", { code, in_reply_to: request.msg_id });
  }

  /**
   * Calls on_timer(name) once, after `least` to `most` milliseconds. It replaces a timer of that name.
   * @param {string} name @param {number} least
   */
  setTimer(name, least, most = least) {
    this.send("synod", "set_timer", { name, after: [least, most] });
  }

  /** @param {string} name */
  cancelTimer(name) {
    this.send("synod", "cancel_timer", { name });
  }

  /** Appends a value to the disk. A crash soon afterwards may lose it, with all later ones. @param {unknown} value */
  write(value) {
    this.send("synod", "write", { value });
  }

  /** Holds back all later messages and replies until the writes so far are safe, as fsync would. */
  sync() {
    this.send("synod", "sync");
  }
}

/** Runs the node. Each life loads the program anew, so a crash also resets its variables. @param {new () => Node} Class */
function run(Class) {
  const isRunning = NodeClass !== undefined;
  NodeClass = Class;
  if (isRunning) return;
  if (process.stdin.isTTY) throw new Error("This program is a node. Run it with `synod lab test` or `synod lab grade`.");
  console.log = console.info = console.debug = console.error;
  require("node:readline").createInterface({ input: process.stdin }).on("line", (line) => {
    step(JSON.parse(line));
    process.stdout.write(output);
    output = "";
  });
}

/** @param {{src: string, body: any, now: number, wall: number, inspect?: boolean}} envelope */
function step({ src, body, now, wall, inspect: isInspected }) {
  const message = { ...body, src }, own = src === "synod" && body.type;
  if (body.type === "init" && NodeClass) {
    const [id, nodes] = [body.node_id, /** @type {string[]} */ (body.node_ids)];
    node = Object.assign(new NodeClass(), { id, nodes, peers: nodes.filter((other) => other !== id) });
    return node.reply(message, { simulated: true, reusable: require.main !== undefined });
  }
  Object.assign(node, { now, wall });
  const handler = Reflect.get(node, `on_${body.type}`);
  if (own === "stop" && require.main) {
    for (const file of Object.keys(require.cache)) if (file !== __filename) delete require.cache[file];
    require("node:module").runMain(require.main.filename);
  } else if (own === "start") {
    Math.random = generator(body.seed);
    node.start(body.saved);
  } else if (own === "timer") node.on_timer(body.name);
  else if (handler) handler.call(node, message);
  else if (src.startsWith("c")) node.refuse(message, NOT_SUPPORTED);
  else throw new Error(`the node has no method on_${body.type}`);
  const shown = (/** @type {unknown} */ value) => (typeof value === "string" ? value : inspect(value, { breakLength: Infinity }));
  const state = Object.entries(isInspected ? node.state() : {}).map(([name, value]) => [name, shown(value)]);
  node.send("synod", "done", { state: Object.fromEntries(state) });
}

/** Numbers from 0 to below 1, by Lehmer's method with the multiplier of Park and Miller. @param {number} seed */
function generator(seed) {
  const modulus = 2 ** 31 - 1;
  let state = (seed % (modulus - 1)) + 1;
  return () => (state = (state * 48271) % modulus) / modulus;
}

module.exports = { Node, run, NOT_SUPPORTED, UNAVAILABLE, NO_SUCH_KEY, PRECONDITION_FAILED };
