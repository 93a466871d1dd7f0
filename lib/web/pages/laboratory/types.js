// The types of the answers of /api/laboratory and /api/hunts.

/** @typedef {{ name: string, title: string }} Named */
/**
 * @typedef {{ name: string, sentence: string, violates: string[], reasons: string[],
 *   origin: "assumption" | "limit" | "bug", source: string }} Weakness
 */
/**
 * @typedef {Named & { question: string, family: string, chapter: string, aliases: string[],
 *   lessons: (Named & { section: string })[],
 *   thumbnail: string, weaknesses: Weakness[] }} Card
 */
/** @typedef {{ name: string, subject: string, question: string, mechanisms: Card[] }} Family */
/**
 * @typedef {{ name: string, sentence: string, default: string, range: string,
 *   choices: string[] }} Parameter
 */
/**
 * @typedef {Card & { subject: string, essay: string[], notation: string[], survives: string[],
 *   papers: string[], experiments: Study[], explorations: Study[],
 *   parameters: Parameter[], properties: { name: string, sentence: string, source: string }[],
 *   costs: { name: string, formula: string }[] }} Mechanism
 */
/** @typedef {{ name: string, sentence: string }} Study */
/** @typedef {{ text: string, silent: boolean, answer: string[] }} Command */
/** A line of a trace (docs/build/trace.md). @typedef {Record<string, any>} Line */
/**
 * @typedef {{ text: string[], commands: Command[], before: Line[], after: Line[] }} Stage
 */
/**
 * @typedef {Named & { mechanism: Named, next: Named | null, nodes: { id: number, name: string }[],
 *   stages: Stage[] }} Lesson
 */
/**
 * @typedef {{ seed: string, property: string, sentence: string, events: number,
 *   recipe: string }} Finding
 */
/**
 * @typedef {{ runs: number, seconds: number, events: number, simulated_seconds: number,
 *   faults: Record<string, number>,
 *   findings: Finding[], so_far: "clean" | "violated" | "inconclusive", reason: string | null,
 *   verdict?: "clean" | "violated" | "inconclusive", error?: string }} Progress
 */

export {};
