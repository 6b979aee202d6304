/** The error that a method returns to its caller. */
export class MethodError extends Error {
  constructor(payload) {
    super(typeof payload === "string" ? payload : JSON.stringify(payload, exact));
    this.name = "MethodError";
    this.payload = payload;
  }
}

/** Why a call of another class has no result. */
export class CallError extends Error {
  constructor(target, code, detail, payload, backtrace) {
    super(`${target}: ${detail} (${code})${backtrace ? `\n${backtrace}` : ""}`);
    this.name = "CallError";
    this.code = code;
    this.payload = payload;
  }
}

/** Why a step of a workflow has no result. */
export class StepError extends CallError {
  constructor(step, code, detail, payload) {
    super(`the step ${step}`, code, detail, payload);
    this.name = "StepError";
    this.step = step;
  }
}

/** A value cannot be stored, read or passed as it is. The message begins with the path to it. */
export class ValueError extends TypeError {
  #reason;
  #path = "";

  constructor(reason) {
    super(reason);
    this.name = "ValueError";
    this.#reason = reason;
  }

  /** Puts a step before the path. */
  static prepend(error, step) {
    error.#path = step + error.#path;
    error.message = `${error.#path}: ${error.#reason}`;
  }
}

/** Returns `error`. If it is a {@link ValueError}, its path now begins with `step`, such as `.name` or `[2]`. */
export function within(step, error) {
  if (error instanceof ValueError) ValueError.prepend(error, step);
  return error;
}

/** Returns the result of `convert`. The path of its {@link ValueError} begins with `name`. */
export function named(name, convert) {
  try {
    return convert();
  } catch (error) {
    throw within(name, error);
  }
}

/** Describes a value in an error. */
export function shown(value) {
  if (typeof value === "string") return JSON.stringify(value.slice(0, 60));
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function") return "a function";
  if (typeof value !== "object" || value === null) return String(value);
  if (value instanceof Date && Number.isNaN(value.getTime())) return "an invalid Date";
  const name = value.constructor?.name ?? "Object";
  return name === "Object" ? "a plain object" : `an object of the class ${name}`;
}

/** `JSON.stringify` rejects a bigint. */
const exact = (_key, value) => (typeof value === "bigint" ? value.toString() : value);
