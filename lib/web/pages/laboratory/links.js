// The addresses of the laboratory's views and runs.

/** @typedef {Record<string, string> | string[][]} Keys */

/** @param {Keys} keys */
export const runLink = (keys) => `/lab/run#${new URLSearchParams(keys)}`;

/** @param {string} name */
export const mechanismLink = (name) => `/lab#${new URLSearchParams({ m: name })}`;

/** @param {string} name */
export const lessonLink = (name) => `/lab/learn#${new URLSearchParams({ figure: name })}`;

/** @param {number} number */
export const chapterLink = (number) => `/lab/learn#chapter=${number}`;

/** @param {number} chapter @param {string} recipe */
export const taskLink = (chapter, recipe) => `/lab/run#${recipe}&task=${chapter}`;

/** @param {Keys} keys */
export const studyLink = (keys) => `/lab/measure#${new URLSearchParams(keys)}`;

/** The keys of this page's address. */
export const keysOfPage = () => new URLSearchParams(location.hash.slice(1));
