// The parts of the Run page that need no browser: heights, columns, shapes and links.

import assert from "node:assert/strict";
import { test } from "node:test";

import { columnsOf, orderOf } from "../../lib/web/pages/run/columns.js";
import { hit } from "../../lib/web/pages/run/hit.js";
import { SPACE, heightOf, layout, timeOf } from "../../lib/web/pages/run/layout.js";
import { readLink, writeLink } from "../../lib/web/pages/run/link.js";
import { sceneOf } from "../../lib/web/pages/run/scene.js";

const FOLDED = { routine: false, silence: 1000 };
const NODES = [1, 2, 3].map((id) => ({ id, name: `n${id}` }));

const step = (e, t, n) => ({ e, t, n, in: "receive", role: "·", set: {} });
const message = (m, sender, to, more) => ({
  m,
  e: sender.e,
  t: sender.t,
  from: sender.n,
  to,
  fate: "delivered",
  received: [],
  routine: false,
  fault: null,
  ...more,
});
const stretch = (events, messages = [], world = []) => ({ from: 0, next: null, before: {}, events, messages, world });

test("steps keep their order and their distances, and every message runs downwards", () => {
  const events = Array.from({ length: 500 }, (_, e) => step(e, 100 * Math.floor(e / 3), 1 + ((e * e + (e >> 2)) % 3)));
  const messages = events
    .slice(0, -7)
    .filter(({ e }) => e % 2)
    .map((from, m) => message(m, from, events[from.e + 7].n, { received: [from.e + 7] }));
  const sheet = layout(stretch(events, messages), FOLDED);
  const last = new Map();
  sheet.rows.forEach(({ y, n }, i) => {
    assert.ok(i === 0 || y - sheet.rows[i - 1].y >= SPACE.events);
    assert.ok(y - (last.get(n) ?? -Infinity) >= SPACE.onNode);
    last.set(n, y);
  });
  assert.equal(sheet.arrows.length, messages.length);
  assert.ok(sheet.arrows.every(({ y1, y2 }) => y2 - y1 >= SPACE.message));
  assert.equal(Math.round(timeOf(sheet, heightOf(sheet, 1250))), 1250);
});

test("a silence of any length becomes one fold, which counts the hidden steps", () => {
  const heights = [5000, 30e9].map((t) => {
    const { folds, height } = layout(stretch([step(0, 0, 1), step(41, t, 2)]), FOLDED);
    assert.deepEqual(
      folds.map(({ lasts, hidden }) => [lasts, hidden]),
      [[t, 40]],
    );
    return height;
  });
  assert.equal(heights[0], heights[1]);
});

test("a routine message is drawn if it explains a step, or is the first that a fault stops", () => {
  const events = [step(0, 0, 1), step(1, 10, 1), step(9, 90, 3)],
    blocked = { routine: true, fate: "blocked", fault: 0 };
  const messages = [
    message(0, events[0], 2, blocked),
    message(1, events[1], 2, blocked),
    message(2, events[1], 3, { routine: true, received: [4], end: 40 }),
    message(3, step(7, 70, 2), 3, { routine: true, received: [9] }),
  ];
  const drawn = (options) => layout(stretch(events, messages), options).arrows.map((arrow) => arrow.message.m);
  assert.deepEqual(drawn(FOLDED), [0, 3]);
  assert.deepEqual(drawn({ ...FOLDED, routine: true }), [0, 1, 2, 3]);
});

test("the groups of a partition stand side by side, and a blocked message ends at the wall", () => {
  const head = {
    nodes: NODES,
    roles: {},
    focus: [],
    faults: [{ id: 0, kind: "partition", from: 0, to: null, groups: [[2], [1, 3]] }],
  };
  assert.deepEqual(orderOf(head), [1, 3, 2]);
  const events = [step(0, 5, 1)],
    part = stretch(events, [message(0, events[0], 2, { fate: "blocked", fault: 0 })]);
  const columns = columnsOf(orderOf(head), 800),
    scene = sceneOf(head, part, layout(part, FOLDED), columns);
  const [{ walls }] = scene.bands,
    [path] = scene.paths;
  assert.deepEqual(walls, [(columns.x(3) + columns.x(2)) / 2]);
  assert.ok(path.x2 < walls[0] && path.x2 > walls[0] - 10);
  assert.equal(hit(scene, path.x2, path.y2, 6).path, path);
  assert.equal(hit(scene, path.x1, path.y1, 6).row.e, 0);
});

test("many nodes widen the diagram, so that each head can be hit", () => {
  const { gap, width, x } = columnsOf(
    Array.from({ length: 200 }, (_, i) => i),
    390,
  );
  assert.ok(gap >= 24 && x(0) > 0 && x(199) < width);
});

test("a link is read as it was written, and names a long recipe by the run's id", () => {
  const text = "m=raft&f=at+1s+partition+n1+%7C+n2&b=1&task=6&at=e250&v=table,routine&sel=m22&q=term%3E2&h=01e5db7a";
  assert.equal(writeLink(readLink(`#${text}`)), text);
  assert.equal(
    writeLink({ ...readLink("at=e3"), run: "7c1e", recipe: `scenario=${"x".repeat(2000)}` }),
    "r=7c1e&at=e3",
  );
  assert.deepEqual([readLink("at=soon&sel=x").at, readLink("at=soon&sel=x").message], [null, null]);
});
