// The members in a circle, with their roles and links. A pulse on each live link of the leader
// stands for its heartbeats.

import { svg } from "../lib/dom.js";
import { roleShapes } from "./parts.js";

/** @typedef {import("./parts.js").Member} Member */

/** @param {Member[]} members */
export function ring(members) {
  const r = members.length > 5 ? 10 : 15;
  const places = members.map((member, index) => {
    const angle = (2 * Math.PI * (index + (members.length === 2 ? 0.5 : 0))) / members.length;
    const [reach, drop] = members.length === 1 ? [0, 0] : members.length === 3 ? [70, 16] : [62, 0];
    return { member, x: 1.15 * reach * Math.sin(angle), y: drop - reach * Math.cos(angle) };
  });
  const leader = places.find(({ member }) => member.role === "leader");
  const links = places.flatMap((one, index) => places.slice(index + 1).map((other) => {
    const [from, to] = other === leader ? [other, one] : [one, other];
    const isUp = from.member.status && to.member.status && from.member.links?.find(({ id }) => id === to.member.id)?.up !== false;
    const share = (r + 5) / Math.hypot(to.x - from.x, to.y - from.y);
    const at = (/** @type {number} */ part) => `${from.x + (to.x - from.x) * part} ${from.y + (to.y - from.y) * part}`;
    const d = `M${at(share)}L${at(1 - share)}`;
    const isLed = isUp && from === leader;
    return [svg("path", { d, class: isLed ? "led" : isUp ? "idle" : "lost" }),
      isLed && svg("path", { d, class: "pulse", pathLength: 1 })];
  }));
  const nodes = places.map(({ member, x, y }) => {
    const word = members.length > 5 ? "" : member.status ? ` ${member.role}` : " is down";
    return svg("g", { transform: `translate(${x} ${y})`, "data-role": member.role }, roleShapes(member.role, r),
      svg("text", { y: y < 0 ? -r - 8 : r + 17 }, svg("tspan", { class: "name" }, member.name), word));
  });
  const label = members.map(({ name, role }) => `${name}: ${role}`).join(", ");
  return svg("svg", { viewBox: "-130 -98 260 196", class: "ring", role: "img", "aria-label": label }, links, nodes);
}
