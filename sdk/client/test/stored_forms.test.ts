// The client reads and writes the JSON that the SDKs store.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { parse, stringify } from "../src/json.js";
import type { Schema } from "../src/protocol.js";
import { Decoder, Encoder } from "../src/values.js";

type Form = { stored: string; except?: Record<string, string | null>; schema?: Schema };

const FORMS = new URL("../../../tests/sdks/stored_forms.json", import.meta.url);
const VALUES: Record<string, unknown> = {
  flag: true,
  wide: 2n ** 64n - 1n,
  fraction: 0.1 + 0.2,
  words: 'ä😀"\n\0',
  blob: Uint8Array.of(0, 255),
  items: [1, null],
  pair: ["a", false],
  labels: new Set(["a", "b"]),
  corner: { x: 1, y: -2 },
  named: new Map(Object.entries({ a: 1, b: 2 })),
  numbered: new Map([[7, "a"]]),
  moment: new Date("2026-12-24T18:00:00Z"),
  tagged: Uint8Array.of(0, 255),
};

const { fields }: { fields: Record<string, Form> } = JSON.parse(readFileSync(FORMS, "utf8"));
for (const [name, { stored, except, schema }] of Object.entries(fields)) {
  if (!schema) continue;
  test(`the value ${name} has its stored form`, () => {
    const written = stringify(new Encoder().part(name, schema, VALUES[name]));
    assert.equal(written, except?.client ?? stored);
    const read = new Decoder().part(name, schema, parse(except?.typescript ?? stored));
    assert.deepEqual(read, VALUES[name]);
  });
}
