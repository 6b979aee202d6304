// The reply to a task or request. It travels as `{ key, value }` or `{ key, failure }`, and a
// method gets it as an `Outcome`.
import type { FailureCode } from "./error_codes.js";
import { named, shown, ValueError } from "./errors.js";
import type { HostFailure } from "./imports.js";
import { parse, stringify, type Json } from "./json.js";
import { ANY, type Codec, type Converter, type Schema } from "./values.js";

/**
 * The only parameter of a method that gets the reply to a task or request. Such a method can be
 * `private`, and cannot be `@public`.
 */
export type Outcome<T = unknown> = Success<T> | Failure;

export interface Success<T> {
  ok: true;
  /** The key of the task or request. */
  key: string;
  value: T;
}

export interface Failure {
  ok: false;
  /** The key of the task or request. */
  key: string;
  /**
   * `function-error` for a {@link MethodError}, `cancelled`, or the problem of the last attempt,
   * such as `trap`.
   */
  code: FailureCode;
  /** A description for people. */
  detail: string;
  /** The payload of the {@link MethodError}. */
  error?: unknown;
}

type Reply = { key?: Json; value?: Json; failure?: HostFailure };

/** Returns `encode` and `decode` for an `Outcome<T>`. `schema` is that of `T`. */
export function outcomeConverter(codec: Codec, schema: Schema): Converter {
  const valueOf = (json: Json | undefined) => {
    if (json !== undefined) return codec.decode(schema, json);
    // throws unless `T` allows a method without a result
    codec.encode(schema, undefined);
    return undefined;
  };
  return {
    decode(json): Outcome {
      const { key, value, failure } = (json ?? {}) as Reply;
      if (typeof key !== "string") {
        throw new ValueError(`expected a reply with a key, found ${shown(json)}`);
      }
      if (!failure) return { key, ok: true, value: named(".value", () => valueOf(value)) };
      const { code, detail, error } = failure;
      return {
        key,
        ok: false,
        code,
        detail,
        error: error ? codec.decode(ANY, parse(error)) : undefined,
      };
    },
    encode(outcome: Outcome): Json {
      const { key } = outcome;
      if (outcome.ok) {
        return { key, value: named(".value", () => codec.encode(schema, outcome.value)) };
      }
      const { code, detail, error } = outcome;
      return {
        key,
        failure: {
          code,
          detail,
          error: error === undefined ? null : stringify(codec.encode(ANY, error)),
        },
      };
    },
  };
}
