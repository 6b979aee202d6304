// What the client reads of the gateway's messages. docs/call/websockets.md describes them.
import type { Operation } from "./patch.js";

/** The part of JSON Schema that decides which value a piece of JSON stands for. */
export interface Schema {
  type?: "null" | "boolean" | "number" | "integer" | "string" | "array" | "object";
  format?: string;
  pattern?: string;
  contentEncoding?: string;
  minimum?: number | bigint;
  maximum?: number | bigint;
  const?: unknown;
  enum?: unknown[];
  anyOf?: Schema[];
  $ref?: string;
  items?: Schema;
  prefixItems?: Schema[];
  minItems?: number;
  maxItems?: number;
  properties?: Record<string, Schema>;
  required?: string[];
  additionalProperties?: Schema | boolean;
}

export interface MethodSchema {
  /** The name in the source. */
  name: string;
  params: { name: string; required: boolean; schema: Schema }[];
  /** Only a worker knows its parameters, so the arguments go by position. */
  untyped?: boolean;
  result?: Schema;
  error?: Schema;
  $defs?: Record<string, Schema>;
}

export interface MethodDescription {
  /** The exported name. */
  name: string;
  schema: MethodSchema;
  readonly: boolean;
}

export interface ClassDescription {
  version: number;
  methods: MethodDescription[];
}

export interface Problem {
  code: string;
  detail: string;
  hint?: string;
  outcome?: "not-run" | "unknown";
  error?: unknown;
  invocation_id?: string;
  backtrace?: string;
}

export interface Invocation {
  id: string;
  state: "pending" | "running" | "paused" | "done" | "failed";
  version?: number;
  result?: unknown;
  problem?: Problem;
}

/** What a method has returned. */
export interface Returned {
  result?: unknown;
  /** Of the object; 0 if it does not exist. */
  version?: number;
  class_version?: number;
}

/** The data of the events `result` and `patch`. */
export interface LiveData extends Returned {
  /** Names the result. */
  tag?: string;
  /** The tag of the result that `patch` changes. */
  base?: string;
  patch?: Operation[];
}

export interface Message extends Returned {
  id?: string | null;
  invocation?: Invocation;
  error?: Problem;
  replayed?: boolean;
  /** The call has not run, because the one in its `after` must be repeated. */
  skipped?: boolean;
  retry_after_ms?: number;
  event?: string;
  position?: string;
  data?: unknown;
}

/** The data of the event `end`. */
export interface End {
  reason: string;
  detail?: string;
  problem?: Problem;
}

/** An object, or without `object` the functions of a class. */
export interface Address {
  class: string;
  object?: string;
}
