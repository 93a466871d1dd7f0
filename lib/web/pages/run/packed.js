// Reads the trace that a link carries in its key `z`: raw DEFLATE, in base64url without padding.

import { FILE_BYTES_MAX } from "../lib/api.js";
import { bytes } from "../lib/words.js";

/** @param {string} packed @returns {Promise<string>} */
export async function unpack(packed) {
  let size = 0;
  // A short link can inflate to gigabytes, so the limit applies meanwhile.
  const limit = new TransformStream({
    transform(chunk, output) {
      if ((size += chunk.length) > FILE_BYTES_MAX) throw new RangeError();
      output.enqueue(chunk);
    },
  });
  try {
    const deflated = Uint8Array.from(atob(packed.replaceAll("-", "+").replaceAll("_", "/")), (letter) => letter.charCodeAt(0));
    const inflated = new Blob([deflated]).stream().pipeThrough(new DecompressionStream("deflate-raw")).pipeThrough(limit);
    return new TextDecoder("utf-8", { fatal: true }).decode(await new Response(inflated).arrayBuffer());
  } catch {
    throw new Error(size > FILE_BYTES_MAX
      ? `the trace in this link has more than ${bytes(FILE_BYTES_MAX)}; open its file with: synod lab serve FILE`
      : "the trace in this link is damaged or cut off; copy the whole link again");
  }
}
