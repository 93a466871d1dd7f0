// Where the pages are: at the root of a program's server, or as static files below any path.

/** Whether the pages are static files, whose requests are answered within the browser. */
export const isStatic = globalThis.document?.documentElement.dataset.static !== undefined;

/** The path of the site's root. This file is `static/lib/place.js` below it. */
const ROOT = new URL("../..", import.meta.url).pathname;

/**
 * The address of a page. As static files, each page is the index of a folder.
 * @param {string} page such as "lab/run" @param {string | URLSearchParams} [keys] the part after `#`
 */
export const pageLink = (page, keys = "") => `${ROOT}${page}${isStatic && page ? "/" : ""}${String(keys) && "#"}${keys}`;

/** Whether this is the open page. @param {string} page */
export const isPage = (page) => location.pathname.startsWith(ROOT + page);
