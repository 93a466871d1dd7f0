// Keeps the latest runs that no link can carry in the browser's storage, so that the next page
// finds them. A browser may refuse storage, and then they last for one page.

const KEPT_MAX = 8;

/**
 * Resolves with the result of a request to the store, once its changes are written.
 * @param {(store: IDBObjectStore) => IDBRequest} act @returns {Promise<any>}
 */
const transact = (act) => new Promise((resolve, reject) => {
  const opening = indexedDB.open("synod");
  opening.onerror = reject;
  opening.onupgradeneeded = () => opening.result.createObjectStore("runs").createIndex("at", "at");
  opening.onsuccess = () => {
    // Another site of this origin may have a database of the same name.
    if (!opening.result.objectStoreNames.contains("runs")) return reject(opening.result.close());
    const transaction = opening.result.transaction("runs", "readwrite"), request = act(transaction.objectStore("runs"));
    [transaction.oncomplete, transaction.onabort] = [() => resolve(request.result), reject];
    opening.result.close();
  };
}).catch(() => undefined);

/** @param {string} run @param {string} body the request that makes the run */
export const shelve = (run, body) => transact((store) => {
  store.put({ body, at: Date.now() }, run);
  const byAge = store.index("at").getAllKeys();
  byAge.onsuccess = () => byAge.result.slice(0, -KEPT_MAX).forEach((old) => store.delete(old));
  return byAge;
});

/** @param {string} run @returns {Promise<string | undefined>} */
export const shelved = async (run) => (await transact((store) => store.get(run)))?.body;
