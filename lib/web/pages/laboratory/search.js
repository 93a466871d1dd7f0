// Finds mechanisms by their names, their other names, their questions and their weaknesses.

/** @typedef {import("./types.js").Card} Card */

/** Words that are often added to a name. */
const FILLERS = new Set(["the", "algorithm", "protocol", "theorem", "problem"]);

/** The words of a text without case, punctuation, possessives and plurals. @param {string} text */
function words(text) {
  const all = text.toLowerCase().replaceAll("φ", "phi").replace(/['’]s\b/g, "").split(/[^a-z0-9]+/);
  return all.map((word) => word.replace(/(?<=...)s$/, "")).filter((word) => word && !FILLERS.has(word));
}

/**
 * Whether each word of the query begins a word about the mechanism.
 * @param {string} query @param {Card} card @param {import("./types.js").Family} family
 */
export function matches(query, card, family) {
  const names = [card.name, card.title, ...card.aliases];
  const wanted = words(query);
  if (names.some((name) => words(name).join("") === wanted.join(""))) return true;
  const known = [...names, card.question, family.name, family.subject, family.question,
    ...card.weaknesses.map(({ name }) => name), ...card.lessons.map(({ title }) => title)].flatMap(words);
  return wanted.every((word) => known.some((other) => other.startsWith(word)));
}

/**
 * The mechanisms whose names are the fewest edits away.
 * @param {string} query @param {Card[]} cards
 */
export function nearest(query, cards) {
  const wanted = words(query).join("");
  const distance = (/** @type {Card} */ card) =>
    Math.min(...[card.name, card.title, ...card.aliases].map((name) => edits(wanted, words(name).join(""))));
  return cards.map((card) => ({ card, distance: distance(card) })).filter(({ distance }) => distance <= wanted.length / 2)
    .sort((a, b) => a.distance - b.distance).slice(0, 3).map(({ card }) => card);
}

/** The Levenshtein distance. @param {string} a @param {string} b */
function edits(a, b) {
  let row = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (const letter of a) {
    const next = [row[0] + 1];
    for (let j = 0; j < b.length; j++) next.push(Math.min(next[j] + 1, row[j + 1] + 1, row[j] + Number(letter !== b[j])));
    row = next;
  }
  return row[b.length];
}
