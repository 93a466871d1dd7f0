// The page of one member: its log as Raft sees it, its store, clients, links and slow requests.

import { ONLY_ROOT, lastKnown, pageOf, roleIcon, sign, silentFor, time } from "../cluster/parts.js";
import { headline, update, watch } from "../cluster/live.js";
import { $, h, withCode } from "../lib/dom.js";
import { shell } from "../lib/shell.js";
import { account } from "../login/account.js";
import { cards } from "./cards.js";

/**
 * @typedef {import("../cluster/parts.js").Member} Member
 * @typedef {{ member: Member, members: Member[], details: any, client_urls: string[],
 *   peer_urls: string[], root: boolean }} Answer
 */

const { sections } = await shell("cluster", account());
/**
 * The newest answer that had details. A silent member's page keeps showing it.
 * @type {{ answer: Answer, at: Date } | null}
 */
let last = null;

/** @param {Answer} answer */
function show(answer) {
  const { member, members, details, root } = answer;
  if (details) last = { answer, at: new Date() };
  update($("#siblings"), h("a", { class: "button plain", href: "/cluster" }, "← Cluster"), members.map((other) =>
    h("a", { class: "button plain", href: pageOf(other, members), "aria-current": other.id === member.id && "page" },
      roleIcon(other.role), other.name)));
  if (member.status) {
    const { term, errors } = member.status;
    const leader = members.find(({ role }) => role === "leader")?.name;
    /** @type {Record<string, string>} */
    const doings = {
      leader: `leads term ${term}`,
      candidate: "asks for votes",
      learner: "is a learner, without a vote",
      observer: "is an observer: it answers clients, without a vote",
      follower: leader && !errors.some((error) => error.endsWith("no leader")) ? `follows ${leader} in term ${term}`
        : "knows no leader",
    };
    const complaints = errors.filter((error) => !error.endsWith("no leader")).map((error) => [" ", h("b", {}, withCode(complaint(error)))]);
    const version = details && `It runs Synod ${details.version}, and started ${time(details.uptime_ms)} ago. `;
    headline(errors.length ? sign("degraded") : roleIcon(member.role), `${member.name} ${doings[member.role]}`,
      version, `Its id is ${member.id}.`, complaints);
  } else {
    const known = lastKnown(member);
    headline(sign("unhealthy"), `${member.name} does not answer`,
      `It has been silent for ${silentFor(member.silence)}: ${member.reason}.`,
      known && ` At its last answer it ${known}.`,
        last && [" The figures below are those of ", h("b", {}, last.at.toLocaleTimeString()), "."]);
  }
  const shown = member.status ? answer : last?.answer ?? answer;
  $("#cards").classList.toggle("old", shown !== answer);
  const missing = !member.status ? "The member does not answer." : !root ? ONLY_ROOT
    : "The member gives only its status. It waits for a leader after a restart, or it runs an older version.";
  update($("#cards"), cards(shown, missing, sections.includes("lab")));
}

watch(`members/${location.pathname.split("/")[2]}`, show);

/**
 * An error of a member's status as a sentence, with the meaning of an alarm.
 * @param {string} error
 */
function complaint(error) {
  const alarm = /^memberID:\d+ alarm:(\w+)/.exec(error)?.[1];
  if (alarm === "NOSPACE")
    return "The alarm NOSPACE is raised: a store has reached its quota or filled its disk, so puts are refused. Compact the history or "
      + "delete keys, and then disarm the alarm.";
  if (alarm === "CORRUPT")
    return "The alarm CORRUPT is raised: the data of one member differs from that of the others. Replace that member, "
      + "and then disarm the alarm.";
  return `${error.trim()}.`;
}
