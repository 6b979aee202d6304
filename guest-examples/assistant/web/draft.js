import { resumeOutput } from "oprc-client";

/** Yields the text so far of the answer to the call of `ask` with this key, after each token. */
export async function* drafts(assistant, key) {
  let text = "";
  let shownAttempt;
  for await (const { attempt, payload } of resumeOutput(assistant, key)) {
    // Each attempt of the task writes a whole answer.
    text = attempt === shownAttempt ? text + payload : payload;
    shownAttempt = attempt;
    yield text;
  }
}
