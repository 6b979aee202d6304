import { createHash } from "node:crypto";

import type { StepType } from "../src/step_values.js";
import type { Definitions, Schema } from "../src/values.js";

/** Journals store the digest with the values of steps, so it must never change. */
export function withDigest(schema: Schema, definitions: Definitions): StepType {
  const shape = { schema, definitions };
  const digest = createHash("sha256").update(JSON.stringify(shape)).digest("hex").slice(0, 16);
  return { ...shape, digest };
}
