// Remembers the visitor's choices. A browser may refuse storage, and then they last for one page.

/** @type {Map<string, string>} */
const chosen = new Map();

/** @param {string} name @returns {string | null} */
export function setting(name) {
  try {
    return chosen.get(name) ?? localStorage.getItem(`synod.${name}`);
  } catch {
    return null;
  }
}

/** @param {string} name @param {string} value */
export function remember(name, value) {
  chosen.set(name, value);
  try {
    localStorage.setItem(`synod.${name}`, value);
  } catch {
    // The map above keeps the choice.
  }
}
