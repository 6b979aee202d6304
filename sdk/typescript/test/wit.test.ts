import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { kebab } from "../src/names.js";

test("each identifier has a name in WIT", () => {
  const names = {
    sendMessage: "send-message",
    parseURLText: "parse-url-text",
    userIDs: "user-ids",
    _a__b_2: "a-b2",
    $1: "x1",
    é: "ue9",
  };
  assert.deepEqual(Object.keys(names).map(kebab), Object.values(names));
});

test("the SDK has the package oprc:odgm of the repository", () => {
  const lines = (path: string) =>
    readFileSync(new URL(path, import.meta.url), "utf8")
      .split("\n")
      .filter((line) => !/^\s*(\/\/|$)/.test(line));
  assert.deepEqual(lines("../wit/odgm.wit"), lines("../../../wit/odgm.wit"));
  assert.deepEqual(lines("../wit/net.wit"), lines("../../../wit/net/net.wit"));
  assert.deepEqual(lines("../wit/primitives.wit"), lines("../../../wit/primitives/primitives.wit"));
});
