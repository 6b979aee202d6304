// The types of a method, which the client learns from the gateway. It keeps them until a value
// does not fit them, or a result comes from another version of the class.
import type { MethodTarget } from "./core.js";
import { amended, CallError, toCallError } from "./errors.js";
import { rounded } from "./json.js";
import type { ClassDescription, MethodDescription, Returned } from "./protocol.js";
import type { Link } from "./session.js";
import { ANY, Decoder, Encoder, Misfit, type Decoded } from "./values.js";
import { until } from "./waits.js";

export interface Signature {
  version: number;
  /** Absent for a generic handler, and for a method that the server will refuse with its reason. */
  method?: MethodDescription;
}

/** A call whose arguments are JSON. */
export interface Prepared extends Signature {
  call: object;
}

/** Whether the kept types will do, or the version whose types are needed. */
type Wanted = "kept" | "fresh" | number;

/** What all spellings of a name share. The SDKs export a letter beyond ASCII as its code. */
function letters(name: string): string {
  const ascii = name.replace(/[^ -~]/g, (letter) => `u${letter.charCodeAt(0).toString(16)}`);
  return ascii.toLowerCase().replace(/[^a-z\d]/g, "");
}

export async function describe(
  { socket, descriptions }: Link,
  { core, address, method }: MethodTarget,
  wanted: Wanted,
  signal: AbortSignal,
): Promise<Signature> {
  const version = typeof wanted === "number" ? wanted : undefined;
  const key = version === undefined ? address.class : `${address.class} ${version}`;
  let description = descriptions.get(key);
  if (!description || wanted === "fresh") {
    description = socket.request({ describe: { ...address, version } }).then(
      ({ result }) => rounded(result) as ClassDescription,
      (error) => {
        descriptions.delete(key);
        descriptions.delete(address.class);
        throw amended(toCallError(error), { mayHaveTakenEffect: false });
      },
    );
    descriptions.set(key, description).set(address.class, description);
  }

  const described = await until(description, signal);
  core.descriptions.set(address.class, described);
  return { version: described.version, method: findMethod(described, method) };
}

/** Whether the last description of the class says that a method is read-only. */
export function isKnownAsReadonly({ core, address, method }: MethodTarget): boolean {
  const described = core.descriptions.get(address.class);
  return described !== undefined && findMethod(described, method)?.readonly === true;
}

function findMethod({ methods }: ClassDescription, name: string): MethodDescription | undefined {
  return (
    methods.find(({ schema }) => schema.name === name) ??
    methods.find(({ schema }) => letters(schema.name) === letters(name))
  );
}

/** Converts the arguments. Only by fresh types are any of them rejected or left out. */
export async function prepare(
  link: Link,
  target: MethodTarget,
  args: unknown[],
  signal: AbortSignal,
  wanted: Wanted = "kept",
): Promise<Prepared> {
  const { version, method } = await describe(link, target, wanted, signal);
  const encoder = new Encoder(method?.schema.$defs);
  try {
    const isTyped = method && !method.schema.untyped;
    const payload = isTyped ? byName(encoder, method, args) : encoder.part("arguments", ANY, args);
    const call = { ...target.address, method: method?.name ?? target.method, payload };
    if (wanted === "fresh" || (method && encoder.undeclared === 0)) {
      return { version, method, call };
    }
  } catch (error) {
    if (!(error instanceof Misfit)) throw error;
    if (wanted === "fresh") {
      throw new CallError("invalid", `${target.method}(${error.path}): ${error.reason}`);
    }
  }
  return prepare(link, target, args, signal, "fresh");
}

function byName(encoder: Encoder, method: MethodDescription, args: unknown[]): object {
  const rest = [...args];
  const members = method.schema.params.flatMap(({ name, required, schema }) => {
    const value = schema.format === "rest" ? rest.splice(0) : rest.shift();
    return value === undefined && !required ? [] : [[name, encoder.part(name, schema, value)]];
  });
  // As for any function, `ids.map(board.remove)` may pass more than it takes.
  encoder.undeclared += rest.length;
  return Object.fromEntries(members);
}

/** Converts a result by the types of the version that has run, which `learn` gets if necessary. */
export async function decodeResult(
  known: Signature,
  { result = null, class_version = known.version }: Returned,
  learn: (wanted: Wanted) => Promise<Signature>,
  parts?: Decoded,
): Promise<unknown> {
  const signature = class_version === known.version ? known : await learn(class_version);
  let decoded = decode(signature, result, "result", parts);
  // A class that is deleted and deployed again counts its versions anew.
  if (!decoded.isExact) decoded = decode(await learn("fresh"), result);

  if (!decoded.misfit) return decoded.value;
  throw new CallError("unexpected-response", `${decoded.misfit.path}: ${decoded.misfit.reason}`);
}

function decode(
  { method }: Signature,
  json: unknown,
  part: "result" | "error" = "result",
  parts?: Decoded,
) {
  const schema = method ? method.schema[part] : ANY;
  if (!schema) return { value: undefined, isExact: json === null };
  const decoder = new Decoder(method?.schema.$defs);
  decoder.decoded = parts;
  try {
    return { value: decoder.part(part, schema, json), isExact: decoder.undeclared === 0 };
  } catch (misfit) {
    if (misfit instanceof Misfit) return { misfit, isExact: false };
    throw misfit;
  }
}

/** Converts the method's own error by the present types, because an error names no version. */
export async function withPayload(
  link: Link,
  target: MethodTarget,
  known: Signature,
  error: CallError,
  signal: AbortSignal,
): Promise<CallError> {
  if (error.payload === undefined) return error;
  const signature = await describe(link, target, "fresh", signal).catch(() => known);
  signal.throwIfAborted();
  // An error that the method passes on from a callee can have any type, and then stays JSON.
  const { value, isExact } = decode(signature, error.payload, "error");
  return amended(error, { payload: isExact ? value : rounded(error.payload) });
}
