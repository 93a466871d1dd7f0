// The states of all nodes at the chosen event.

import { h } from "../lib/dom.js";
import { count } from "../lib/words.js";
import { entryText, isClient, isListed, roleName } from "./phrases.js";

/** @import {Head, Moment} from "./types.js" */

/** The most nodes in the list. */
const NODES = 12;

/**
 * The state of each node. The node of the chosen event comes first if there are many.
 * @param {Head} head
 * @param {Moment} moment
 */
export function statesOf(head, { nodes, step }) {
  if (Object.values(nodes).every((node) => Object.keys(node.state).length === 0)) return null;
  const members = head.nodes.filter(({ id }) => !isClient(head, id));
  if (members.length > NODES) members.sort((a, b) => Number(b.id === step.n) - Number(a.id === step.n));
  const rows = members.slice(0, NODES).map(({ id, name }) => {
    const { role: _, ...entries } = nodes[id].down ? {} : nodes[id].state,
      role = roleName(head, id, nodes[id]);
    const pairs = Object.entries(entries)
      .filter(([key]) => isListed(key))
      .map(([key, value]) => h("span", {}, h("i", {}, key), ` ${entryText(head, key, value)} `));
    return h("tr", {}, h("th", { scope: "row" }, name), h("td", {}, role && h("b", {}, `${role} `), pairs));
  });
  const more = members.length > NODES && `The list leaves out ${count(members.length - NODES, "node")}.`;
  return h("table", { class: "states" }, rows, more && h("tr", {}, h("td", { colspan: 2, class: "quiet" }, more)));
}
