// The answers of the API of runs. Times are nanoseconds since the start of the run.

/** @typedef {Record<string, string>} Entries */
/** @typedef {{role: string|null, down: boolean, state: Entries}} NodeState */
/** @typedef {Record<string, NodeState>} NodeStates */

/**
 * @typedef {{id: number, line: string, kind: string, from: number, to: number|null, e: number,
 *   nodes: number[], groups: number[][], lost: number}} Fault
 */
/**
 * @typedef {{e: number, t: number, n: number|null, kind: string, role?: string, text: string}}
 *   Chapter
 */
/**
 * @typedef {{run: string, recipe: string, parent: string|null, change: string|null,
 *   same_to: number|null, events: number}} Branch
 */
/**
 * @typedef {{holds: string[], violated: {property: string, text: string}[], unjudged: string[],
 *   later?: string[]}} Verdict
 */

/**
 * The summary of a run.
 * @typedef {{run: string, source: "simulated"|"trace"|"recorded", recipe: string|null,
 *   title: string, mechanism: string, seed: string|null, nodes: {id: number, name: string}[],
 *   roles: Entries, events: number, start: number, end: number, fingerprint: string|null,
 *   filling: boolean, remarks: string[], fates: Record<string, number>, kinds: string[],
 *   verdict: Verdict|null, focus: number[], faults: Fault[], story: Chapter[],
 *   story_omitted: number, blocked: string|null, has_logs: boolean,
 *   pictures: import("../picture/types.js").Picture[],
 *   branches: Branch[], exports: string[]}} Head
 */

/**
 * @typedef {{start: number, end: number, events: number[], first: (number|null)[], lost: number[],
 *   lanes: {n: number, spans: {from: number, to: number, role: string|null}[]}[]}} Overview
 */

/** @typedef {{k: string, b?: string, to?: number, most?: number}} Effect */
/**
 * One step of one node.
 * @typedef {{e: number, t: number, n: number, in: string, b: string|null, m?: number, id?: number,
 *   role: string|null, set: Record<string, string|null>, was: Record<string, string|null>,
 *   weight: string, text: string, lamport: number, out: Effect[], hidden: number}} Step
 */
/**
 * @typedef {{m: number, e: number, t: number, from: number, to: number, kind: string, b: string,
 *   routine: boolean, left: number|null, fate: string, end: number|null, received: number[],
 *   by: string|null, fault: number|null}} Message
 */
/**
 * @typedef {{w: string, t: number, n: number|null, what: string, e: number, fault?: number}}
 *   WorldEvent
 */
/**
 * A stretch of a run. `next` is null at the end of the run. The page sets `guest` when it adds a
 * hidden step because the cursor is on it.
 * @typedef {{from: number, next: number|null, before: NodeStates, events: Step[],
 *   messages: Message[], world: WorldEvent[], guest?: number}} Stretch
 */

/**
 * @typedef {{lamport: number, vector: number[], before: number, after: number, concurrent: number,
 *   past: Record<string, number|null>, future: Record<string, number|null>, relation?: string,
 *   via?: number[]}} Causality
 */
/**
 * The facts about the chosen event.
 * @typedef {{step: Step, messages: Message[], nodes: NodeStates, causality: Causality|null}} Moment
 */

export {};
