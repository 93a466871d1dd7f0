// The types of pictures, and of what they are drawn from.

/** @import {Fault, Head, Message, Step as Event, WorldEvent} from "../run/types.js" */

/** @typedef {{kind: string, title: string, slots: string[][]}} Picture */
/**
 * @typedef {{id: number, name: string, roleName: string, down: boolean,
 *   state: Record<string, string>}} Member
 */
/**
 * A step with its node's whole state before and after it, and the message that it received.
 * @typedef {Event & {state: Record<string, string>, before: Record<string, string>,
 *   roleName: string, roleBefore: string|null, cause: Message|undefined}} Step
 */
/**
 * Consecutive steps of a run, with the nodes before the first of them.
 * @typedef {{head: Head, start: Member[], steps: Step[], messages: Message[],
 *   world: WorldEvent[]}} Film
 */
/**
 * @typedef {{n: number|null, name: string,
 *   points: [e: number, t: number, value: string|null][]}} Series
 */
/**
 * All that a picture depends on. `past` ends with `step`, and `members` are as that step leaves
 * them.
 * @typedef {Film & {step: Step, past: Step[], members: Member[], faults: Fault[], series: Series[],
 *   go: (place: {e?: number, t?: number}) => void}} Scene
 */

export {};
