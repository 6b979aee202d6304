import type { FailureCode } from "./error_codes.js";

/**
 * The error that a method returns to its caller, with any value as its payload. Any other exception
 * is a bug: the caller gets the problem `trap`.
 *
 * `@throws {T}` in the doc comment of a method declares the type of the payload to its callers.
 */
export class MethodError<E = string> extends Error {
  /** The error. */
  declare readonly payload: E;

  constructor(payload: E) {
    super(typeof payload === "string" ? payload : JSON.stringify(payload, exact));
    this.name = "MethodError";
    this.payload = payload;
  }
}

/**
 * Why a call of another class has no result. The called method has stored nothing. If its own error
 * is not caught, the calling method fails with the same error.
 */
export class CallError extends Error {
  /**
   * `function-error` if the method returned an error, otherwise a code such as `not-found`,
   * `denied`, `invalid` if no object can have the id, or `unique-violation` if its write would
   * repeat a value in a unique index.
   */
  declare readonly code: FailureCode;
  /** The error that the method returned. */
  declare readonly payload: unknown;

  constructor(
    target: string,
    code: FailureCode,
    detail: string,
    payload?: unknown,
    backtrace?: string,
  ) {
    super(`${target}: ${detail} (${code})${backtrace ? `\n${backtrace}` : ""}`);
    this.name = "CallError";
    this.code = code;
    this.payload = payload;
  }
}

/**
 * Why a step has no result. Its `code` is `function-error`, `timeout` or `cancelled`; after any
 * other failure, the host repeats the step. If it is not caught, the workflow fails.
 */
export class StepError extends CallError {
  /** The name of the step. */
  declare readonly step: string;

  constructor(step: string, code: FailureCode, detail: string, payload?: unknown) {
    super(`the step ${step}`, code, detail, payload);
    this.name = "StepError";
    this.step = step;
  }
}

/** A value cannot be stored, read or passed as it is. The message begins with the path to it. */
export class ValueError extends TypeError {
  #reason: string;
  #path = "";

  constructor(reason: string) {
    super(reason);
    this.name = "ValueError";
    this.#reason = reason;
  }

  /** Puts a step before the path. */
  static prepend(error: ValueError, step: string): void {
    error.#path = step + error.#path;
    error.message = `${error.#path}: ${error.#reason}`;
  }
}

/** A value that TypeScript allows for its type, but that has no JSON, such as NaN. */
export class UnrepresentableValue extends ValueError {}

/**
 * Returns `error`. If it is a {@link ValueError}, its path now begins with `step`, such as `.name`
 * or `[2]`.
 */
export function within(step: string, error: unknown): unknown {
  if (error instanceof ValueError) ValueError.prepend(error, step);
  return error;
}

/** Returns the result of `convert`. The path of its {@link ValueError} begins with `name`. */
export function named<T>(name: string, convert: () => T): T {
  try {
    return convert();
  } catch (error) {
    throw within(name, error);
  }
}

/** Describes a value in an error. */
export function shown(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value.slice(0, 60));
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function") return "a function";
  if (typeof value !== "object" || value === null) return String(value);
  if (value instanceof Date && Number.isNaN(value.getTime())) return "an invalid Date";
  const name = value.constructor?.name ?? "Object";
  return name === "Object" ? "a plain object" : `an object of the class ${name}`;
}

/** `JSON.stringify` rejects a bigint. */
const exact = (_key: string, value: unknown) =>
  typeof value === "bigint" ? value.toString() : value;
