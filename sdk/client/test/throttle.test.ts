import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { CallError } from "../src/index.js";
import { Throttle } from "../src/throttle.js";

/** Makes attempts at a server with a capacity, on a clock of its own. Rates are per second. */
function setUp(t: TestContext) {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const throttle = new Throttle();

  return async (rate: number, capacity: number, isRetry = false) => {
    const counts = { sent: 0, accepted: 0 };
    let credit = 0;
    const server = async () => {
      counts.sent += 1;
      if (credit < 1) throw new CallError("overloaded", "full");
      credit -= 1;
      counts.accepted += 1;
    };
    for (let i = 0; i < 5 * rate; i++) {
      nowMs += 1_000 / rate;
      credit = Math.min(credit + capacity / rate, 20);
      await throttle.run(isRetry, server).catch(() => {});
    }
    return { sent: counts.sent / 5, accepted: counts.accepted / 5 };
  };
}

test("attempts follow the capacity of the server, during an overload and after it", async (t) => {
  const offer = setUp(t);
  const during = await offer(2_000, 200);
  assert.ok(during.sent < 400 && during.accepted > 180, JSON.stringify(during));

  // The first few attempts after the overload can still be held back.
  assert.ok((await offer(100, 200)).accepted >= 98);
  assert.deepEqual(await offer(100, 200), { sent: 100, accepted: 100 });
});

test("a client sends again right after a burst that the server has rejected", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const throttle = new Throttle();
  const reject = () => Promise.reject(new CallError("overloaded", "full"));
  await Promise.allSettled(Array.from({ length: 5_000 }, () => throttle.run(false, reject)));

  nowMs += 10;
  for (let call = 0; call < 1_000; call++) {
    assert.equal(await throttle.run(false, async () => call), call);
  }
});

test("rejected retries stay within their budget", async (t) => {
  const { sent, accepted } = await setUp(t)(2_000, 200, true);
  assert.ok(sent - accepted < 0.1 * accepted + 20, `${sent} sent, ${accepted} accepted`);
});

test("a client with few calls is never held back", async (t) => {
  assert.equal((await setUp(t)(5, 0, true)).sent, 5);
});
