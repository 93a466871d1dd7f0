// Gives out unique ids, and has a deliberate bug. Find it: synod lab test unique-ids node.js

const { Node, run } = require("./synod.js");

class Ids extends Node {
  count = 0;

  /** @param {number[]} saved */
  start(saved) {
    this.count = saved.at(-1) ?? 0;
  }

  /** @param {import("./synod.js").Message} request */
  on_generate(request) {
    this.count += 1;
    this.write(this.count);
    // The bug: the reply can leave before the write is safe. Call this.sync() here.
    this.reply(request, { id: `${this.id}-${this.count}` });
  }
}

run(Ids);
