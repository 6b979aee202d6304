// The reply to a task or request. It travels as `{ key, value }` or `{ key, failure }`, and a method gets it as an `Outcome`.
import { named, shown, ValueError } from "./errors.js";
import { parse, stringify } from "./json.js";
import { ANY } from "./values.js";

/** Returns `encode` and `decode` for an `Outcome<T>`. `schema` is that of `T`. */
export function outcomeConverter(codec, schema) {
  const valueOf = (json) => {
    if (json !== undefined) return codec.decode(schema, json);
    // throws unless `T` allows a method without a result
    codec.encode(schema, undefined);
    return undefined;
  };
  return {
    decode(json) {
      const { key, value, failure } = json ?? {};
      if (typeof key !== "string") throw new ValueError(`expected a reply with a key, found ${shown(json)}`);
      if (!failure) return { key, ok: true, value: named(".value", () => valueOf(value)) };
      const { code, detail, error } = failure;
      return { key, ok: false, code, detail, error: error ? codec.decode(ANY, parse(error)) : undefined };
    },
    encode({ key, ok, value, code, detail, error }) {
      if (ok) return { key, value: named(".value", () => codec.encode(schema, value)) };
      return { key, failure: { code, detail, error: error === undefined ? null : stringify(codec.encode(ANY, error)) } };
    },
  };
}
