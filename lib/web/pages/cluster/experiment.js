// The experiment of a development cluster: the visitor stops the leader, and follows a put.

import { explain, get, send } from "../lib/api.js";
import { $, fill, h } from "../lib/dom.js";
import { update } from "./live.js";
import { time } from "./parts.js";
import { ring } from "./ring.js";

/**
 * @typedef {{ sentence: string, revision: number | null, steps: { ms: number, kind: string,
 *   text: string }[],
 *   run?: string, not_recorded?: string }} Outcome
 */

const [key, value] = ["#key", "#value"].map((id) => /** @type {HTMLInputElement} */ ($(id)));
let isWaiting = false;
let canStop = false;

/**
 * Binds the form. `refresh` asks for the state of the cluster at once.
 * @param {() => void} refresh
 */
export function startExperiment(refresh) {
  const run = async (/** @type {string} */ route, /** @type {string} */ waiting) => {
    if (isWaiting || !key.reportValidity()) return;
    isWaiting = true;
    enable();
    const put = { key: key.value, value: value.value };
    fill($("#outcome"), h("p", { class: "quiet" }, waiting));
    try {
      fill($("#outcome"), story(await send("POST", route, put), put.key));
    } catch (error) {
      fill($("#outcome"), h("p", { class: "problem" }, explain(error)));
    }
    isWaiting = false;
    refresh();
    $("#outcome").scrollIntoView({ block: "nearest" });
  };
  $("#experiment").addEventListener("submit", (event) => {
    event.preventDefault();
    run("cluster/put", "Your put is on its way…");
  });
  $("#stop").addEventListener("click", () => {
    if (!canStop || isWaiting || document.body.dataset.stale) return;
    canStop = false;
    run("cluster/stop-leader", "The leader stops, and your put waits for the next one…");
  });
  fill($("#outcome"), h("p", { class: "nothing" }, "The election and the outcome of your put will appear here."));
}

/** @param {import("./parts.js").Cluster} cluster */
export function showExperiment({ members, stopping, root }) {
  const leader = members.find(({ role }) => role === "leader");
  const down = members.find(({ status }) => !status);
  $("#try").hidden = false;
  fill($("#ring"), ring(members));
  canStop = root && !stopping && Boolean(leader);
  enable();
  let plan = `Stop ${leader?.name} for a few seconds. This put is then sent at once, while no member leads.`;
  if (members.length === 1) plan = "A single member cannot be replaced. Start synod dev with three members to see an election.";
  if (!leader) plan = "No member leads at the moment.";
  if (stopping) plan = `${down?.name ?? "The stopped member"} restarts in a few seconds. Then you can stop the next leader.`;
  update($("#plan"), root ? plan : "Only a user with the role root can stop the leader.");
}

/** The buttons keep the focus while they are unavailable, which `disabled` would take away. */
function enable() {
  $("#stop").setAttribute("aria-disabled", String(isWaiting || !canStop));
  $("#put").setAttribute("aria-disabled", String(isWaiting));
}

/** @param {Outcome} outcome @param {string} written */
function story({ sentence, revision, steps, run, not_recorded }, written) {
  const step = (/** @type {Outcome["steps"][0]} */ { ms, kind, text }) =>
    h("li", { "data-kind": kind }, h("time", {}, ms ? time(ms) : "0 ms"), h("span", {}, text));
  return [
    h("p", { class: "sentence" }, sentence),
    steps.length > 0 && h("ol", { class: "steps" }, steps.map(step)),
    h("div", { class: "do" },
      run && h("a", { class: "button primary", id: "replay", href: `/lab/run#r=${run}`,
        onclick: (event) => openElection(event, run) },
        "See every message of the election"),
      revision !== null && h("a", { class: "button", href: `/keys#${new URLSearchParams({ key: written })}` }, "Open the key")),
    not_recorded && h("p", { class: "quiet" }, `There is no recording: ${not_recorded}.`),
  ];
}

/**
 * Opens a recording at its last election. The event's number is looked up only now, because it can
 * change while the members record.
 * @param {MouseEvent} event @param {string} run
 */
async function openElection(event, run) {
  if (event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  /** @type {{ story: { e: number, kind: string, role?: string }[] }} */
  const { story: lines } = await get(`runs/${run}`);
  const crash = lines.findLastIndex(({ kind }) => kind === "crash");
  const elected = crash >= 0 && lines.slice(crash).find(({ role }) => role === "L");
  location.assign(`/lab/run#r=${run}${elected ? `&at=e${elected.e}` : ""}`);
}
