// Starts the program and Chromium for the checks of the pages, and has the checks that every page
// must pass. `cargo xtask browser` sets SYNOD, CHROMIUM, SCREENSHOTS and NODE_PATH, and with
// `--site` also SITE, the folder of the static site.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { after } from "node:test";

// Only `require` looks in NODE_PATH.
const { chromium } = createRequire(import.meta.url)("playwright-core");

export const WIDE = { width: 1440, height: 900 };
export const PHONE = { width: 390, height: 844 };
/** The longest wait for anything. It is generous, because a loaded machine is no failure. */
const PATIENCE_MS = 90_000;

const cleanups = [];
let browser;
after(async () => {
  for (const cleanup of cleanups.reverse()) await cleanup();
});

/** A folder that is removed after the last test of the file. */
export function folder() {
  const path = mkdtempSync(join(tmpdir(), "synod-browser-"));
  cleanups.push(() => rmSync(path, { recursive: true, force: true }));
  return path;
}

/**
 * The first of `count` consecutive free ports, below those of outgoing connections. Their blocks
 * stay claimed while this process runs, as in `test/test-support`.
 */
export async function freePorts(count) {
  const BLOCK = 20;
  const claim = (port) => new Promise((resolve) => {
    const socket = createSocket("udp4").on("error", () => (socket.close(), resolve(false)));
    socket.bind(port, "127.0.0.1", () => (socket.unref(), resolve(true)));
  });
  const isFree = (port) => new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
  const all = async (ports, check) => (await Promise.all(ports.map(check))).every(Boolean);
  for (;;) {
    const first = 15_000 + BLOCK * Math.floor(Math.random() * (16_000 / BLOCK));
    const ports = Array.from({ length: count }, (_, i) => first + i);
    if ((await all(ports.filter((port) => port % BLOCK === 0), claim)) && (await all(ports, isFree))) return first;
  }
}

/**
 * Starts the program, and waits until its output matches `pattern`. `origin` is the first match,
 * which by default is the first address.
 */
export async function start(args, pattern = /https?:\/\/[\d.]+:\d+/, program = process.env.SYNOD) {
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
  const exited = once(child, "exit");
  const stop = (signal = "SIGKILL") => (child.kill(signal), exited);
  cleanups.push(stop);
  let output = "";
  const origin = await new Promise((resolve, reject) => {
    const read = (chunk) => {
      const found = pattern.exec((output += chunk));
      if (found) resolve(found[0]);
    };
    child.stdout.on("data", read);
    child.stderr.on("data", read);
    exited.then(() => reject(new Error(`${program} ${args.join(" ")} ended: ${output}`)), reject);
    setTimeout(() => reject(new Error(`expected ${pattern}, found: ${output}`)), PATIENCE_MS).unref();
  });
  return { origin, child, stop, output: () => output };
}

/** The path below which the pages are. */
const ROOT = process.env.SITE ? `/${basename(process.env.SITE)}` : "";

/** Starts `synod lab serve` on a free port, or a plain web server for the static site. */
export async function laboratory() {
  if (!process.env.SITE) return start(["lab", "serve", "--listen", "127.0.0.1:0"]);
  const flags = ["-u", "-m", "http.server", "0", "--bind", "127.0.0.1", "--directory", dirname(process.env.SITE)];
  const server = await start(flags, /http:\/\/[\d.]+:\d+/, "python3");
  return { ...server, origin: server.origin + ROOT };
}

/** Calls the API as a page would. Returns the JSON, also that of an error. */
export async function api(origin, path, body, method = "POST") {
  const options = body === undefined ? {} : { method, headers: { origin }, body: JSON.stringify(body) };
  return (await fetch(`${origin}/api/${path}`, options)).json();
}

/**
 * Opens an address in a fresh profile, and waits until the page is ready. The test `t` fails if the
 * page logs an error or requests anything from outside its site. `options` are those of a Playwright
 * context; `phone: true` gives a small touch screen. In the page, `load("lib/api")` imports one of
 * its modules.
 */
export async function open(t, address, { phone = false, ...options } = {}) {
  browser ??= chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--disable-quic"] });
  const launched = await browser;
  cleanups.push(() => launched.close());
  const context = await launched.newContext({
    viewport: phone ? PHONE : WIDE, hasTouch: phone, permissions: ["clipboard-read", "clipboard-write"], ...options,
  });
  context.setDefaultTimeout(PATIENCE_MS);
  const root = new URL(address).pathname.startsWith(`${ROOT}/`) ? ROOT : "";
  await context.addInitScript((root) => (globalThis.load = (name) => import(`${root}/static/${name}.js`)), root);
  const page = await context.newPage();
  const [problems, origin] = [[], new URL(address).origin];
  page.on("pageerror", (error) => problems.push(error.stack));
  page.on("console", (message) => {
    // Chromium logs every refusal of the API, also those that the page explains.
    const isRefusal = message.text().startsWith("Failed to load resource") && message.location().url.includes("/api/");
    if (message.type() === "error" && !isRefusal) problems.push(`${message.text()} (${message.location().url})`);
  });
  context.on("request", (request) => {
    if (![origin + root, "data:", `blob:${origin}`].some((start) => request.url().startsWith(start))) problems.push(request.url());
  });
  t.after(async () => {
    await context.close();
    assert.deepEqual(problems, [], "errors or foreign requests");
  });
  await page.goto(address);
  await ready(page);
  return page;
}

/** Waits until the page has its data. */
export function ready(page) {
  return page.waitForSelector("body[data-ready=true]", { state: "attached" });
}

/**
 * Checks the page as it stands, light and dark, wide and as a phone, and saves the four screenshots
 * as `NAME-light.png`, `NAME-dark-phone.png` and so on.
 */
export async function review(page, name) {
  const original = page.viewportSize();
  for (const [viewport, suffix] of [[WIDE, ""], [PHONE, "-phone"]]) {
    await page.setViewportSize(viewport);
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
      await page.waitForSelector(`html[data-theme=${colorScheme}]`, { state: "attached" });
      await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}-${colorScheme}${suffix}.png`) });
      assert.deepEqual(await page.evaluate(flaws, suffix !== ""), [], `${name}, ${colorScheme}${suffix}`);
    }
  }
  await page.setViewportSize(original);
}

/** Runs in the page, and lists its violations of the rules for all pages. */
function flaws(isPhone) {
  const found = new Set();
  const all = (selector) => [...document.querySelectorAll(selector)];
  const isShown = (element) => element.checkVisibility({ opacityProperty: true, visibilityProperty: true })
    && !element.closest(".spoken");
  const name = (element) => `${element.localName}.${element.getAttribute("class") ?? ""} "${element.textContent.slice(0, 30)}"`;
  const channels = (colour) => {
    const [r, g, b, a = 1] = colour.match(/[\d.]+/g).map(Number);
    return [...[r, g, b].map((value) => (colour.startsWith("color(") ? value : value / 255)), a];
  };
  const over = (top, below) => [0, 1, 2].map((i) => top[i] * top[3] + below[i] * (1 - top[3]));
  const background = (element) => element
    ? over(channels(getComputedStyle(element).backgroundColor), background(element.parentElement)) : [1, 1, 1];
  const luminance = (colour) => [0.2126, 0.7152, 0.0722]
    .reduce((sum, share, i) => sum + share * (colour[i] <= 0.04045 ? colour[i] / 12.92 : ((colour[i] + 0.055) / 1.055) ** 2.4), 0);

  if (document.documentElement.scrollWidth > innerWidth) found.add("the page scrolls sideways");
  if (all("script:not([type=module])").length) found.add("a script is no ES module");
  if (all("main").length !== 1 || !all("h1").length || !document.title) found.add("main, h1 or title is missing");
  if (document.getAnimations().some((animation) => animation.playState === "running")) found.add("an animation runs");
  for (const element of all("body *").filter((element) => element instanceof HTMLElement && isShown(element))) {
    const hasText = [...element.childNodes].some((node) => node instanceof Text && node.data.trim());
    if (hasText && !element.closest(":disabled")) {
      const below = background(element);
      const pair = [below, over(channels(getComputedStyle(element).color), below)].map((colour) => luminance(colour) + 0.05);
      const contrast = Math.max(...pair) / Math.min(...pair);
      if (contrast < 4.5) found.add(`contrast ${contrast.toFixed(2)}: ${name(element)}`);
    }
    if (!element.matches("button, a[href], input, select, textarea")) continue;
    const label = element.labels?.[0];
    const spoken = ["aria-label", "aria-labelledby", "title"].some((attribute) => element.getAttribute(attribute));
    if (!spoken && !(label ?? element).textContent.trim()) found.add(`no name: ${name(element)}`);
    // WCAG 2.5.8 excepts links inside a sentence.
    const isLarge = (target) => target && Math.min(target.offsetWidth, target.offsetHeight) >= 24;
    const isInline = getComputedStyle(element).display === "inline";
    if (isPhone && !isInline && !isLarge(element) && !isLarge(label)) found.add(`smaller than 24 px: ${name(element)}`);
  }
  return [...found].slice(0, 12);
}
