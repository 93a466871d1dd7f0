// Numbers, sizes and times as people read them.

/** 1284 as "1,284". @param {number} value */
export function number(value) {
  return value.toLocaleString("en-US");
}

/** "1 key", "1,284 keys". @param {number} value @param {string} one @param {string} [many] */
export function count(value, one, many = `${one}s`) {
  return `${number(value)} ${value === 1 ? one : many}`;
}

/** "48.1 MB". @param {number} value */
export function bytes(value) {
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, value)) / 3));
  return power === 0 ? `${value} B` : `${(value / 1000 ** power).toFixed(1)} ${"kMGT"[power - 1]}B`;
}

/** "0.42 ms", "212 ms", "8.2 s", "4 min", "3 h". @param {number} nanoseconds */
export function duration(nanoseconds) {
  const ms = nanoseconds / 1e6;
  if (ms > 0 && ms < 0.01) return `${(ms * 1000).toPrecision(2)} µs`;
  if (ms < 999.5) return `${ms.toFixed(ms < 1 ? 2 : ms < 100 ? 1 : 0)} ms`;
  const seconds = ms / 1000;
  if (seconds < 120) return `${seconds.toFixed(seconds < 10 ? 1 : 0)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`;
}

/** "n1, n2 and n3". @param {string[]} names */
export function list(names) {
  return new Intl.ListFormat("en-GB").format(names);
}

/**
 * Long names without the words that they all begin with: "1a-0" for "etcd-prod-eu-west-1a-0".
 * @param {string[]} names
 */
export function shortened(names) {
  const long = names.filter((name) => name.length > 7);
  if (long.length < 2) return names;
  const beginnings = [...long[0].matchAll(/[-._]/g)].map(({ index }) => long[0].slice(0, index + 1));
  const common = beginnings.findLast((start) => long.every((name) => name.startsWith(start) && name !== start));
  return common ? names.map((name) => (long.includes(name) ? `…${name.slice(common.length)}` : name)) : names;
}

/** The server's sentences quote with backticks, as in a terminal. @param {string} text */
export const quoted = (text) => text.replace(/`([^`]*)`/g, "“$1”");
