// The Cluster page: health, requests, members, links, slow requests and events.

import { send } from "../lib/api.js";
import { $, h, withCode } from "../lib/dom.js";
import { shell } from "../lib/shell.js";
import { count } from "../lib/words.js";
import { account } from "../login/account.js";
import { drawChart, rateOf } from "./chart.js";
import { showExperiment, startExperiment } from "./experiment.js";
import { keyspaceCaption, keyspaceStrip } from "./keyspace.js";
import { headline, update, watch } from "./live.js";
import { ONLY_ROOT, ago, capital, nothing, sign, silentFor, slowRequests } from "./parts.js";
import { LINK_FIGURES, eventList, linkTable, memberTable } from "./tables.js";

/** @typedef {import("./parts.js").Cluster} Cluster */

const RECORDING_SECONDS = 30;
const isDevelopment = (await shell("cluster", account())).flags.includes("dev");
const period = /** @type {HTMLSelectElement} */ ($("#period"));
/** @type {Cluster | undefined} */
let shown;

/** @param {Cluster} cluster */
function show(cluster) {
  const { members, root } = (shown = cluster);
  const silent = members.filter(({ status }) => !status);
  const silences = silent.map(({ name, silence }) => [" ", h("b", {}, name), ` has not answered for ${silentFor(silence)}.`]);
  headline(sign(cluster.health), cluster.heading, withCode(cluster.text), silences);
  document.body.dataset.health = cluster.health;
  $("#data").hidden = false;
  $("#record").hidden = !root;
  update($("#record"), h("i", { class: "dot" }), cluster.recording ? "Watch the recording" : `Record ${RECORDING_SECONDS} s`);
  if (isDevelopment) showExperiment(cluster);
  update($("#members"), memberTable(members, root));
  showMove(cluster.move);
  $("#divided").hidden = !cluster.keyspace;
  if (cluster.keyspace) {
    update($("#keyspace-caption"), keyspaceCaption(cluster.keyspace));
    update($("#keyspace"), ...keyspaceStrip(cluster.keyspace, members));
  }
  const choice = /** @type {HTMLSelectElement} */ ($("#link-figure"));
  const showLinks = () => {
    update($("#link-caption"), LINK_FIGURES[choice.value]);
    update($("#links"), linkTable(members, root, choice.value));
  };
  choice.onchange = showLinks;
  showLinks();
  update($("#slow"), cluster.slow ? slowRequests(cluster.slow) : nothing(root ? "No member reports its requests." : ONLY_ROOT));
  update($("#events"), eventList(cluster.events));
  showChart();
}

/** @param {Cluster["move"]} move */
function showMove(move) {
  $("#moving").hidden = !move || ["finished", "primary"].includes(move.phase);
  if (!move) return;
  update($("#move-title"), move.is_standby || move.phase === "fenced" ? "Standby" : "Move from etcd");
  if (move.phase === "fenced") {
    update($("#move-phase"), "fenced");
    return update($("#move"), h("p", {}, "Another cluster leads. This one serves only serializable reads and watches."));
  }
  const [own, source] = move.is_standby ? ["This standby", "The primary"] : ["Synod", "etcd"];
  const [leader, follower] = ["leading", "returning"].includes(move.phase) ? [own, source] : [source, own];
  const lag = move.behind === null ? `The lag is not known: ${move.source_error}.` : `${follower} is ${count(move.behind, "revision")} behind.`;
  const hashes = move.equal_seconds_ago === null ? "The hashes are not known to be equal."
    : `The hashes were equal at revision ${move.equal_revision}, ${ago(move.equal_seconds_ago * 1000)}.`;
  const notes = Object.entries(move.notes).map(([topic, text]) => h("p", {}, h("b", {}, `${capital(topic)}: `), withCode(text)));
  update($("#move-phase"), `${move.phase}; ${move.is_standby ? leader.toLowerCase() : leader} leads`);
  update($("#move"), h("p", {}, `${lag} ${hashes}`), ...notes);
}

function showChart() {
  const samples = shown?.samples;
  $("#minute").hidden = !samples;
  if (!shown || !samples) return;
  const newest = samples.at(-1);
  // The average of a pause says nothing about the last second, unless it is zero.
  const rate = newest && newest.to_ms < 2000 && (newest.from_ms < 5000 || !newest.requests) ? Math.round(rateOf(newest)) : null;
  update($("#rate"), rate === null ? "" : rate ? `${count(rate, "request")} in the last second` : "the cluster is idle");
  drawChart($("#chart"), samples, shown.events, Number(period.value));
}

$("#record").classList.toggle("primary", !isDevelopment);
$("#record").addEventListener("click", async () => {
  const { run } = await send("POST", "recordings", { seconds: RECORDING_SECONDS });
  location.assign(`/lab/run#r=${run}`);
});
addEventListener("resize", showChart);
period.addEventListener("change", showChart);
// An election is too short to be seen among ten minutes.
$("#stop").addEventListener("click", () => (period.value = "1"));
const refresh = watch("cluster", show);
if (isDevelopment) startExperiment(refresh);
