import type { Message, Problem } from "./protocol.js";

/** Error codes after which the same request can succeed. */
const TEMPORARY = ["call-timeout", "deadline", "no-quorum", "overloaded", "unavailable"];
/** Error codes of calls that may have taken effect, unless the member `outcome` says otherwise. */
const UNCERTAIN = ["call-timeout", "deadline", "internal", "no-quorum", "unavailable"];

/** Why a call, a subscription or a connection has failed. */
export class CallError extends Error {
  override readonly name: string = "CallError";
  /** A stable code of the server or the client; `function-error` for the method's own error. */
  readonly code: string;
  /** What went wrong, for people. */
  readonly detail: string;
  /** What to do about it. */
  readonly hint?: string;
  /** The method's own error. */
  readonly payload?: unknown;
  /** The id under which the server has logged the cause. */
  readonly invocationId?: string;
  /** Where the method has thrown an exception. End users do not get it. */
  readonly backtrace?: string;
  /**
   * If this is false, the method has committed nothing, and never will. The calls of other objects
   * that a method has finished before its failure stand, unless it is atomic.
   */
  readonly mayHaveTakenEffect: boolean = false;
  /** @internal The least pause before the next attempt. Absent if one is useless. */
  readonly retryAfterMs?: number;
  /** @internal The call has no outcome yet, so the application can send it again later. */
  readonly isTransient?: boolean;

  constructor(code: string, detail: string, members: Partial<CallError> = {}) {
    const advice = members.hint ? `; ${members.hint}` : "";
    super(typeof members.payload === "string" ? members.payload : `${detail} (${code})${advice}`);
    Object.assign(this, members);
    this.code = code;
    this.detail = detail;
  }
}

/** Returns a changed copy, because one error can end many calls. */
export function amended(error: CallError, members: Partial<CallError>): CallError {
  return new CallError(error.code, error.detail, { ...error, ...members });
}

export function toCallError(cause: unknown): CallError {
  return cause instanceof CallError ? cause : new CallError("internal", String(cause), { cause });
}

export function unreachable(detail: string, mayHaveTakenEffect = false): CallError {
  return new CallError("unreachable", detail, {
    mayHaveTakenEffect,
    retryAfterMs: 0,
    isTransient: true,
  });
}

export function userChanged(): CallError {
  return new CallError("user-changed", "the user has signed in or out");
}

export function problemError(problem: Problem, message: Message = {}): CallError {
  const { code, outcome = UNCERTAIN.includes(code) ? "unknown" : "not-run" } = problem;
  const { replayed = false, retry_after_ms = 0 } = message;
  // The result of an earlier attempt was too large to store.
  const tookEffect = replayed && code === "payload-too-large";
  return new CallError(code, problem.detail, {
    hint: code === "function-error" ? undefined : problem.hint,
    payload: problem.error,
    invocationId: problem.invocation_id,
    backtrace: problem.backtrace,
    mayHaveTakenEffect: outcome !== "not-run" || tookEffect,
    retryAfterMs: TEMPORARY.includes(code) && !replayed ? retry_after_ms : undefined,
    isTransient: (TEMPORARY.includes(code) || UNCERTAIN.includes(code)) && !replayed,
  });
}

/** Calls a function of the application. Its exception is uncaught, and stops nothing here. */
export function notify<T>(listener: ((value: T) => void) | undefined, value: T): void {
  try {
    listener?.(value);
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
