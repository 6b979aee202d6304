// Known answers for what the SDK derives and a journal outlives.
import assert from "node:assert/strict";
import { test } from "node:test";

import { withDigest } from "../bin/step_digest.js";
import { randomFraction, randomUuid } from "../src/runtime/random.js";
import { encodeStepValue } from "../src/step_values.js";

const countingBytes = (length: number) => Uint8Array.from({ length }, (_, at) => at * 17);

test("random values never change", () => {
  const fraction = randomFraction(() => 0x0123_4567_89ab_cdefn);
  assert.equal(fraction, 0.004444444444444362);
  assert.equal(randomUuid(countingBytes), "00112233-4455-4677-8899-aabbccddeeff");
});

test("the digest of a step's type never changes", () => {
  assert.equal(
    encodeStepValue("a", withDigest({ type: "number" }, {})),
    '{"$type":"typed","digest":"0f83247feae61580","$value":"a"}',
  );
});
