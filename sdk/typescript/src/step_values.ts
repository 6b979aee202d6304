// The values of steps and signals in the journal.
//
// A value has the JSON of an `unknown`, and is empty for `undefined`. A local step can also record
// one of two tags. No value has them, because the codec wraps an object that looks like a tag.
// - `error` has the payload of a `MethodError`.
// - `typed` has a value with the digest of its static type, and needs no check while that type is
//   the same. It is for large objects, whose check would slow each replay, and for values that lack
//   their type from the start, as `list[0]` of an empty list does.
import { MethodError, named, ValueError } from "./errors.js";
import { host } from "./host.js";
import { parse, stringify, type JsonObject } from "./json.js";
import { textCodec } from "./text_codec.js";
import { ANY, Codec, type Definitions, type Schema } from "./values.js";
import { ANY_ERROR } from "./passed.js";
import { misfit } from "./shape.js";

/** The static type of a `flow.step` or `flow.signal`. bin/steps.ts adds it as a last argument. */
export interface StepType {
  schema: Schema;
  definitions: Definitions;
  /** A hash of the other two. */
  digest: string;
}

/** The length of JSON text up to which an object is recorded without a tag. */
const UNTAGGED_MAX = 256;

const codec = new Codec();
const unknown = textCodec(codec, ANY);

/** `subject` names the value in an error. */
export const encodeValue = (subject: string, value: unknown): string =>
  value === undefined ? "" : named(subject, () => unknown.stringify(value));

function parseValue(text: string): unknown {
  if (text === "") return undefined;
  // `encodeValue` tags all that the native function would not read back, also each `bigint`.
  return text[0] !== '"' && text.includes('$type"') ? unknown.parse(text) : JSON.parse(text);
}

/** Throws a `ValueError` if the value does not have the type. */
export function decodeValue(text: string, type?: StepType): unknown {
  const value = parseValue(text);
  return type ? checked(value, type.schema, type.definitions) : value;
}

/** The text of the tag `typed` before its value. */
const typedPrefix = ({ digest }: StepType) => `{"$type":"typed","digest":"${digest}","$value":`;

export function encodeStepValue(value: unknown, type?: StepType): string {
  const text = encodeValue("its value", value);
  const isLarge = typeof value === "object" && text.length > UNTAGGED_MAX;
  if (!type || !(isLarge || misfit(type.schema, value, type.definitions))) return text;
  return `${typedPrefix(type)}${text || unknown.stringify(value)}}`;
}

export const encodeStepError = ({ payload }: MethodError<unknown>): string =>
  stringify({ $type: "error", $value: ANY_ERROR.encode(payload) });

/** Returns the value of a local step, or its `MethodError`. */
export function decodeStep(text: string, type?: StepType): unknown {
  if (!text.startsWith('{"$type":')) return decodeValue(text, type);
  const prefix = type && typedPrefix(type);
  if (prefix && text.startsWith(prefix)) return parseValue(text.slice(prefix.length, -1));

  const { $type, $value } = parse(text) as JsonObject;
  if ($value === undefined) return decodeValue(text, type);
  if ($type === "error") return new MethodError(codec.decode(ANY, $value));
  return decodeValue($type === "typed" ? stringify($value) : text, type);
}

function checked(value: unknown, schema: Schema | undefined, definitions: Definitions): unknown {
  const problem = misfit(schema, value, definitions);
  if (problem) throw new ValueError(`value${problem}`);
  return value;
}

/** Returns the result of `decode`. If that throws, the workflow pauses at this step. */
export function readRecorded<T>(step: string, decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    return host("workflows").rejectValue(step, (error as Error).message);
  }
}
