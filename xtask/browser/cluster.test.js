// Checks the Cluster, member, Keys and login pages with real members.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { api, folder, freePorts, open, ready, review, start } from "./support.js";

const READY = /ready to serve client requests/;

/** Starts `synod serve` for each name. The first member has the pages. */
async function serve(names, flags = []) {
  const port = await freePorts(2 * names.length + 1);
  const url = (offset) => `http://127.0.0.1:${port + offset}`;
  const cluster = names.map((name, i) => `${name}=${url(2 * i + 2)}`).join();
  const members = await Promise.all(names.map((name, i) => start([
    "serve", "--name", name, "--data-dir", join(folder(), name), "--initial-cluster", cluster,
    "--listen-client-urls", url(2 * i + 1), "--advertise-client-urls", url(2 * i + 1),
    "--listen-peer-urls", url(2 * i + 2), "--initial-advertise-peer-urls", url(2 * i + 2),
    ...(i === 0 ? ["--web-listen", url(0), ...flags] : []),
  ], READY)));
  const client = (...words) => promisify(execFile)(process.env.SYNOD, ["--endpoints", url(1), ...words]);
  return { origin: url(0), members, client };
}

const button = (page, name) => page.getByRole("button", { name, exact: true });
const heading = (page, text) => page.locator("h1", { hasText: text }).waitFor();

/** Waits until a search finds something in the recording that a page shows. */
async function recorded(page, origin, query) {
  await page.waitForURL(/\/lab\/run#.*r=/);
  const run = new URLSearchParams(new URL(page.url()).hash.slice(1)).get("r");
  for (;;) {
    const found = await api(origin, `runs/${run}/search?q=${encodeURIComponent(query)}`);
    if (found.count > 0) return;
    assert.ok((await api(origin, `runs/${run}`)).filling, `expected ${query} in the recording`);
    await page.waitForResponse(/\/api\/runs\//);
  }
}

test("a newcomer stops the leader, and sees the election and the fate of the put", async (t) => {
  const port = await freePorts(7);
  const dev = await start(["dev", "--data", folder(), "--listen", `127.0.0.1:${port + 1}`], READY);
  const origin = `http://127.0.0.1:${port}`;
  assert.equal(dev.output().split("\n")[0], origin);
  const page = await open(t, origin);
  await heading(page, "Healthy: 1 member may fail");
  await review(page, "cluster-idle");
  const leader = await page.locator("#members [data-role=leader]").getAttribute("data-member");

  await page.getByLabel("Value").fill("<b>mine</b>");
  // The member is down for only a few seconds, so the waits begin before the click.
  await Promise.all([
    page.locator(`#members [data-member=${leader}]`, { hasText: /No answer for .*led term \d/ }).waitFor(),
    heading(page, "Degraded: no more member may fail"),
    button(page, "Stop the leader").dblclick(),
  ]);
  const sentence = await page.locator(".sentence").textContent();
  assert.match(sentence, /^Your put (waited .*s for n\d to be elected and )?was stored at revision 2/);
  assert.equal((await api(origin, "key?key=greeting")).revisions[0].text, "<b>mine</b>");
  await review(page, "cluster-stopped");

  await heading(page, "Healthy");
  const events = await page.locator("#events span").allTextContents();
  assert.equal(events.filter((text) => text.includes("is stopped")).length, 1, "a double click stops one member");
  const next = await page.locator("#members [data-role=leader]").getAttribute("data-member");
  const member = await open(t, `${origin}/cluster/${next}`);
  await heading(member, `${next} leads term`);
  await member.locator("[data-card=Log] tr", { hasText: leader }).getByText("up to date").waitFor();
  await review(member, "member");

  await page.getByRole("link", { name: "See every message of the election" }).click();
  await recorded(page, origin, "type:vote");
  await page.locator(".sentence", { hasText: `${next} leads term` }).waitFor();

  await page.close();
  await dev.stop("SIGINT");
  await heading(member, "this page has lost its server");
  await review(member, "member-lost");
});

test("a hanging member stays in its row, and a recording shows a put", async (t) => {
  const { origin, members, client } = await serve(["n1", "n2", "n3"]);
  const page = await open(t, origin);
  await heading(page, "Healthy");
  assert.equal(await button(page, "Stop the leader").count(), 0);
  members[2].child.kill("SIGSTOP");
  await page.locator("[data-member=n3]", { hasText: /No answer for .*no answer within/ }).waitFor();
  await heading(page, "Degraded: no more member may fail");
  await review(page, "cluster-degraded");

  await button(page, "Record 30 s").click();
  await page.waitForURL(/\/lab\/run#/);
  await client("put", "recorded", "1");
  for (const query of ["put recorded", "type:append fate:delivered", "type:appended fate:delivered"]) {
    await recorded(page, origin, query);
  }
  const run = await page.locator("body").getAttribute("data-run");
  const [put] = (await api(origin, `runs/${run}/search?q=in:command+recorded`)).events;
  const { events } = await api(origin, `runs/${run}/events?way=${put}`);
  assert.deepEqual([...new Set(events.filter(({ set }) => set.commit).map(({ n }) => n))].sort(), [1, 2], "both members commit it");
});

test("keys are found, compared and saved, and a deletion needs the key typed", async (t) => {
  const { origin, client } = await serve(["n1"], ["--web-write"]);
  const put = (key, value, if_revision = 0) => api(origin, "key", { key, value, if_revision, escaped: true }, "PUT");
  await put("/app/config", '{"replicas":3,"id":9007199254740993,"zones":["a","b"]}');
  await put("/app/config", '{"replicas":5,"id":9007199254740993,"zones":["a","b"]}', 2);
  await Promise.all([put("/app/<script>\\xff", "\\x00\\x01binary"), put("/other", "")]);
  const page = await open(t, `${origin}/keys#prefix=/none`);
  assert.match(await page.locator("#found").textContent(), /No key begins with \/none\. There are 3 keys elsewhere/);
  await page.getByLabel("Prefix").fill("/");
  await page.locator("#groups li", { hasText: /app\/2 keys\d+ B/ }).getByRole("link").click();
  await page.getByRole("link", { name: "<script>" }).click();
  await page.locator("#value", { hasText: "00 01 62 69" }).waitFor();
  await page.getByRole("link", { name: "/app/config" }).click();
  await page.locator("ins").waitFor();
  assert.deepEqual(await page.locator("del, ins").allTextContents(), ['-   "replicas": 3,', '+   "replicas": 5,']);
  assert.match(await page.locator("#value").textContent(), /9007199254740993/);
  await review(page, "keys");

  await button(page, "Edit").click();
  await client("put", "/app/config", "theirs");
  await button(page, "Save").click();
  await page.getByText("Another client has changed the key").waitFor();

  const phone = await open(t, `${origin}/keys#prefix=/app/`, { phone: true });
  await phone.getByRole("link", { name: "/app/config" }).tap();
  await button(phone, "Delete").tap();
  await phone.getByLabel("Type the key").fill("/app/confi");
  assert.ok(await button(phone, "Delete this key").isDisabled());
  await phone.getByLabel("Type the key").fill("/app/config");
  await button(phone, "Delete this key").tap();
  await phone.locator("#found", { hasText: "1 key." }).waitFor();
  assert.equal((await client("get", "/app/config")).stdout, "");
});

const varint = (value) => (value < 128 ? [value] : [(value % 128) + 128, ...varint(Math.floor(value / 128))]);
const integer = (number, value) => [...varint(number << 3), ...varint(value)];
/** A field of protobuf whose parts are texts or further fields. */
function field(number, ...parts) {
  const content = parts.flatMap((part) => [...Buffer.from(part)]);
  return [...varint((number << 3) | 2), ...varint(content.length), ...content];
}
const object = (version, kind, ...fields) => [...Buffer.from("k8s\0"), ...field(1, field(1, version), field(2, kind)), ...field(2, ...fields)];
const pair = (number, key, value) => field(number, field(1, key), field(2, value));

/** Puts the values one after the other, and shows the key. */
async function showValues(page, origin, key, ...values) {
  let revision = 0;
  for (const bytes of values) {
    const value = Buffer.from(bytes).toString("latin1").replace(/[^ -[\]-~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);
    ({ revision } = await api(origin, "key", { key, value, if_revision: revision, escaped: true }, "PUT"));
  }
  await page.goto(`${origin}/keys#key=${key}`);
  return page.getByLabel(`Value of ${key}`).first().textContent();
}

test("an object of Kubernetes has names and dates, and so has the difference between two revisions", async (t) => {
  const { origin } = await serve(["n1"], ["--web-write"]);
  const page = await open(t, `${origin}/keys`);
  const deployment = (replicas, manager) => object("apps/v1", "Deployment",
    field(1, field(1, "web"), field(2, ""), field(8, integer(1, 1_700_000_000)), pair(11, "app", "a"), field(17, field(1, manager))),
    field(2, integer(1, replicas), integer(7, 0), field(99, "new")));
  const tree = await showValues(page, origin, "/registry/deployments/web", deployment(3, "helm"), deployment(5, "kubectl"));
  assert.equal(tree.split("object:\n")[1], ["  metadata:", '    name: "web"', "    creationTimestamp: 2023-11-14T22:13:20Z", "    labels:",
    '      app: "a"', "    managedFields: (folded)", "  spec:", "    replicas: 5", "    paused: false", '    99: "new"'].join("\n"));
  assert.deepEqual(await page.locator("del, ins").allTextContents(), ["-     replicas: 3", "+     replicas: 5"]);
  await review(page, "kubernetes");
  await button(page, "Show managedFields").click();
  await page.locator("ins", { hasText: 'manager: "kubectl"' }).waitFor();
  const custom = `${JSON.stringify({ kind: "Thing", metadata: { managedFields: [{ manager: "helm" }], name: "a" } })}\n`;
  assert.match(await showValues(page, origin, "/custom", custom), /"managedFields": \(folded\),\n {4}"name": "a"/);
});

test("no view shows the data of a Secret before a click", async (t) => {
  const { origin } = await serve(["n1"], ["--web-write"]);
  const page = await open(t, `${origin}/keys`);
  const secret = (word) => object("v1", "Secret", field(1, field(1, "db"), pair(12, "last-applied", word)), pair(2, "password", word));
  for (const [key, encode] of Object.entries({
    "/tree": secret,
    "/dump": (word) => [...secret(word), 0xff],
    "/broken": (word) => object("v1", "Secret", pair(2, "password", word), [0xff]),
    "/json": (word) => JSON.stringify({ kind: "Secret", apiVersion: "v1", data: { password: word } }),
    "/registry/secrets/other": (word) => word,
  })) {
    await showValues(page, origin, key, encode("hunter2"), encode("hunter3"));
    await page.locator("summary", { hasText: "created" }).click();
    await page.locator("#revisions .whole").waitFor();
    assert.doesNotMatch(await page.locator("#detail").textContent(), /hunt|68 ?75|Edit/, key);
    await button(page, "Show the data").click();
    await page.locator("ins", { hasText: /r3|7233|33 / }).first().waitFor();
  }
});

test("large values and the line ends of Windows stay readable, and a large group gets an estimate", async (t) => {
  const { origin } = await serve(["n1"], ["--web-write"]);
  const page = await open(t, `${origin}/keys`);
  assert.equal(await showValues(page, origin, "/windows", "a=1\r\nb=é\r\n"), "a=1\nb=é\n");
  await button(page, "Edit").click();
  await button(page, "Save").click();
  await page.getByText("The same value was written again.").waitFor();
  assert.equal(await showValues(page, origin, "/mixed", "a\r\nb\n"), "a⟨U+000D⟩\nb\n");
  const map = object("v1", "ConfigMap", field(1, field(1, "large")), pair(2, "prices", `${"€".repeat(99)}\n`.repeat(300)));
  assert.match(await showValues(page, origin, "/map", map), /data:\n {4}prices:\n {6}\| €{99}\n[^]*…$/);
  const json = JSON.stringify({ items: Array(9000).fill("a, b, c") });
  assert.match(await showValues(page, origin, "/json", json), /^\{\n {2}"items": \[\n {4}"a, b, c",\n/);
  // One round of measuring ends after about 4 MB.
  for (let i = 10; i < 70; i++) await api(origin, "key", { key: `/group/${i}`, value: "x".repeat(100_000), if_revision: 0 }, "PUT");
  await page.getByLabel("Prefix").fill("/g");
  await button(page, "about 6.0 MB").click();
  await page.locator("#groups").getByText("6.0 MB", { exact: true }).waitFor();
});

test("long names and keys keep the ends that differ, and the strip marks the shards of the headline", async (t) => {
  const names = ["1a-0", "1b-1", "1c-2"].map((end) => `etcd-production-europe-west-${end}`);
  const { origin, client, members } = await serve(names);
  const isEndShown = (element) => {
    const [range, walker] = [document.createRange(), document.createTreeWalker(element, NodeFilter.SHOW_TEXT)];
    while (walker.nextNode()) if (walker.currentNode.length) range.setStart(walker.currentNode, walker.currentNode.length - 1);
    range.setEnd(range.startContainer, range.startOffset + 1);
    return range.getBoundingClientRect().right <= element.getBoundingClientRect().right + 1;
  };
  const assertEnds = async (page, selector) => {
    await page.locator(selector).first().waitFor();
    for (const element of await page.locator(selector).all()) assert.ok(await element.evaluate(isEndShown), selector);
  };
  await client("put", "/registry/apiregistration.k8s.io/apiservices/v1.admissionregistration.k8s.io", "1");
  const page = await open(t, `${origin}/keys`, { viewport: { width: 1280, height: 900 } });
  await assertEnds(page, "#list code");

  await members[2].stop();
  const shards = [[0, 1], [0, 1, 2], [1, 2]].map((holders) => holders.map((i) => names[i]))
    .map((replicas, rank) => ({ start: "k".repeat(rank), bytes: 1000, changes: 0, replicas, target: replicas }));
  await page.route("**/api/cluster", async (route) => route.fulfill({
    json: { ...(await api(origin, "cluster")), text: "Run `synod shard rebalance`.", keyspace: { auto: "on", shards } },
  }));
  await page.goto(`${origin}/cluster`);
  await page.locator(".shard-numbers .short").waitFor();
  assert.deepEqual(await page.locator(".shard-numbers :is(.short, .stopped)").allTextContents(), ["2", "3"]);
  assert.equal(await page.locator("#text code").textContent(), "synod shard rebalance");
  await assertEnds(page, "#members a, .holder");
  await review(page, "cluster-shards");
  await page.unrouteAll({ behavior: "wait" });
});

test("the chart has the requests from before the page was opened", async (t) => {
  const { origin, client } = await serve(["n1"]);
  await client("put", "early", "1");
  // The counter of a member that has only just started would tell the time of the put.
  while ((await api(origin, "load")).seconds < 5);
  assert.ok((await api(origin, "cluster")).samples.some(({ requests }) => requests > 0));
  const page = await open(t, origin);
  assert.match(await page.locator("#chart").getAttribute("aria-label"), /^In the last 10 minutes/);
  await page.getByLabel("The period of the chart").selectOption("1");
  assert.match(await page.locator("#chart").getAttribute("aria-label"), /^In the last minute/);
});

test("the Load page names the prefix and the client of a deletion, and keys stay text", async (t) => {
  const { origin, client } = await serve(["n1"]);
  for (const line of ["put /app/<b>/a 1", "put /app/<b>/b 1", "put /web/a 1", "del --prefix /app/<b>/"]) await client(...line.split(" "));
  const page = await open(t, `${origin}/load`);
  await page.getByText(/of that is history/).waitFor();
  await review(page, "load");
  await page.getByRole("link", { name: "/app/<b>/", exact: true }).click();
  await heading(page, "The load on /app/<b>/");
  const cells = await page.locator("#clients td").allTextContents();
  assert.deepEqual([cells[0], cells[4]], ["127.0.0.1", "2"]);
});

test("a cluster with users shows its status to everybody while it has no leader", async (t) => {
  const { origin, client, members } = await serve(["n1", "n2", "n3"], []);
  for (const command of ["user add root:secret", "user grant-role root root", "auth enable"]) await client(...command.split(" "));
  await Promise.all(members.slice(1).map((member) => member.stop()));
  while (!(await api(origin, "login")).outage);
  const page = await open(t, `${origin}/login`);
  await page.getByRole("link", { name: "The Cluster page" }).click();
  await page.locator("body[data-health=unhealthy]").waitFor();
  assert.ok((await api(origin, "keys")).error);
});

test("a user logs in, and read-only pages have no controls that write", async (t) => {
  const { origin, client } = await serve(["n1"], ["--bcrypt-cost", "4"]);
  for (const line of ["put /app/a 1", "user add root:r", "user grant-role root root", "user add ann:a", "role add app",
    "role grant-permission app readwrite /app/ --prefix", "user grant-role ann app", "auth enable"]) {
    await client(...line.split(" "));
  }
  const page = await open(t, `${origin}/keys`);
  await page.waitForURL(/\/login#/);
  await ready(page);
  await page.getByLabel("Name").fill("ann");
  await button(page, "Log in").click();
  await page.getByText("The name or the password is wrong.").waitFor();
  await review(page, "login");
  await page.getByLabel("Password").fill("a");
  await button(page, "Log in").click();
  await page.getByRole("link", { name: "/app/" }).click();
  await page.getByRole("link", { name: "/app/a" }).click();
  await button(page, "Download").first().waitFor();
  assert.equal(await page.getByRole("button", { name: /Edit|Delete|New key/ }).count(), 0);
  await button(page, "Log out ann").click();
  await page.waitForURL(/\/login$/);
  await page.goto(`${origin}/cluster`);
  await page.waitForURL(/\/login#/);
});
