// Sends a trace or a scenario file to the server, and finds the address of its run.

import { FILE_BYTES_MAX, send } from "../lib/api.js";
import { bytes } from "../lib/words.js";
import { runLink } from "./links.js";

const LINK_CHARS_MAX = 2000;

/** @param {File} file @param {AbortSignal} signal */
export async function openFile(file, signal) {
  if (file.size > FILE_BYTES_MAX) {
    throw new Error(`this page opens files of up to ${bytes(FILE_BYTES_MAX)}; open a larger one with: synod lab serve FILE`);
  }
  const text = (await file.text()).trimStart();
  if (!text) throw new Error("the file is empty");
  if (text.startsWith("{")) return runLink({ r: (await send("POST", "runs", { trace: text }, {}, signal)).run });
  if (!/^\s*mechanism\s*=/m.test(text)) {
    throw new Error("expected a trace or a scenario; synod lab run writes them with --trace FILE and --save FILE");
  }
  const { run } = await send("POST", "runs", { recipe: String(new URLSearchParams({ scenario: text })) }, {}, signal);
  const link = runLink({ scenario: text });
  return link.length <= LINK_CHARS_MAX ? link : runLink({ r: run });
}
