import assert from "node:assert/strict";
import { test } from "node:test";

import {
  cancelTask,
  cancelWorkflows,
  config,
  context,
  emit,
  message,
  remote,
  signal,
  task,
  timer,
} from "../src/index.js";
import type { Untyped } from "./untyped.js";

test("messages, events, tasks and signals have no effect, and calls fail", () => {
  message<Untyped>("Stock", "apple").release(3);
  timer<Untyped>("expiry", { delay: 1000 }).expire();
  emit("paid", 5);
  message<Untyped>("Stock", "apple", { reply: "taken" }).take(3);
  task((text: string) => assert.fail(text), { key: "job", reply: "done" })("the task has run");
  cancelTask("job");
  signal("shipped");
  cancelWorkflows();
  assert.equal(context.hasUser, false);
  assert.throws(
    () => remote<Untyped>("Stock", "apple").take(3),
    /a unit test cannot call other objects/,
  );
});

test("the configuration is the environment", () => {
  process.env.OPRC_TEST_CURRENCY = "EUR";
  assert.equal(config("OPRC_TEST_CURRENCY"), "EUR");
  assert.equal(config("OPRC_TEST_ABSENT"), undefined);
});
