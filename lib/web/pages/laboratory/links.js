// The addresses of the laboratory's views and runs.

import { pageLink } from "../lib/place.js";

/** @typedef {Record<string, string> | string[][]} Keys */

/** @param {Keys} keys */
export const runLink = (keys) => pageLink("lab/run", new URLSearchParams(keys));

/** @param {string} name */
export const mechanismLink = (name) => pageLink("lab", new URLSearchParams({ m: name }));

/** @param {string} name */
export const lessonLink = (name) => pageLink("lab/learn", new URLSearchParams({ figure: name }));

/** @param {number} number */
export const chapterLink = (number) => pageLink("lab/learn", `chapter=${number}`);

/** @param {number} chapter @param {string} recipe */
export const taskLink = (chapter, recipe) => pageLink("lab/run", `${recipe}&task=${chapter}`);

/** @param {Keys} keys */
export const studyLink = (keys) => pageLink("lab/measure", new URLSearchParams(keys));

/** The keys of this page's address. */
export const keysOfPage = () => new URLSearchParams(location.hash.slice(1));
