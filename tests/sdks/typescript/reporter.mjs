// A reporter for `node --test` that ends with the name of each failed test and the start of its
// error. The log of scripts/test has only the first and the last lines of a long output.
import { Readable } from "node:stream";
import { spec } from "node:test/reporters";

const ERROR_CHARACTERS_MAX = 2000;

function summaryOf({ name, details: { error } }) {
  const message = String(error.cause ?? error).replace(/\s+/g, " ");
  return `failed: ${name}\n  ${message.slice(0, ERROR_CHARACTERS_MAX)}\n`;
}

export default async function* report(events) {
  const failures = [];
  const observed = Readable.from(events).map((event) => {
    if (event.type === "test:fail") failures.push(event.data);
    return event;
  });

  yield* observed.compose(new spec());
  yield* failures.map(summaryOf);
}
