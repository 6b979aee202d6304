import { CallError } from "oprc-client";
import { expect, test } from "vitest";

import { explain } from "../web/failure";

test("the page shows only texts that were written for users", () => {
  const own = new CallError("function-error", "failed", { payload: "This card was removed." });
  expect(explain(own)).toBe("This card was removed.");
  expect(explain(new CallError("denied", "`authorize` has refused"))).toMatch(
    /^This board was deleted, or/,
  );
  expect(explain(new CallError("trap", "see the logs"))).toMatch(/^Something went wrong/);
});
