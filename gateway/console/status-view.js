// @ts-check
// The frame of a page that reads the present state again and again, and judges that state.

import { h, refresh, sequential, update } from "./dom.js";
import { clockText } from "./times.js";

/**
 * Shows the elements that `describe` returns, and calls it again after pauses of `ms`. If a read
 * fails, the last state stays with its time, but without its statements that all is well.
 * @param {AbortSignal} signal
 * @param {number} ms
 * @param {() => Promise<unknown>} describe
 */
export async function statusView(signal, ms, describe) {
  const content = h("div");
  const updated = h("p", { class: "state" });
  let readAt = "";
  const read = sequential(async () => {
    try {
      update(content, await describe());
      readAt = clockText(Date.now());
      updated.textContent = `Updated at ${readAt}`;
    } catch (error) {
      for (const statement of content.querySelectorAll(".answer.good")) statement.remove();
      updated.textContent = `Not updated since ${readAt}`;
      throw error;
    }
  });
  await read();
  return { updated, content: [refresh(signal, ms, read), content], read };
}
