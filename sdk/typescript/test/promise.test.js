import assert from "node:assert/strict";
import { test } from "node:test";

import { QueuedPromise, settle } from "../src/promise.js";

/** Uses promises of the class `P` in many ways, and returns a promise of what happened in which order. */
function scenario(P) {
  const log = [];
  const note = (name) => (value) => void log.push([name, value]);
  const twice = new P((resolve, reject) => (resolve(1), resolve(2), reject(3)));
  const cycle = P.resolve().then(() => cycle);
  const done = [
    P.resolve(P.resolve(0)).then(() => twice).then(note("nested")),
    twice.then(undefined, note("never")).then(note("twice")),
    P.resolve({ then: (resolve) => resolve("a") }).then(note("thenable")),
    new P(() => JSON.parse("{")).catch((error) => error.name).then(note("executor")),
    P.reject("b").then(note("never")).finally(note("finally")).catch(note("caught")),
    P.race([new P(() => {}), twice]).then(note("race")),
    P.any([P.reject("c"), twice]).then(note("any")),
    P.allSettled([P.reject("d"), 4]).then(note("allSettled")),
    cycle.catch((error) => error.name).then(note("cycle")),
  ];
  return P.all(done).then(() => log);
}

test("promises have the results and the order of native ones", async () => {
  assert.deepEqual(settle(scenario(QueuedPromise)), await scenario(Promise));
});

test("a rejected promise is an exception, also if the method does not wait for it", () => {
  assert.throws(() => settle(QueuedPromise.reject(new Error("returned"))), /returned/);
  QueuedPromise.resolve().then(() => assert.fail("forgotten"));
  assert.throws(() => settle(5), /forgotten/);
  assert.equal(settle(5), 5);
});

test("a promise that is never resolved is an exception", () => {
  assert.throws(() => settle(new QueuedPromise(() => {})), /never resolved/);
});

test("jobs also run outside of a method", async () => {
  assert.equal(await QueuedPromise.resolve(1).then((value) => value + 1), 2);
});
