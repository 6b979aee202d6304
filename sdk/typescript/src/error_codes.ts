/** The `code` of a problem. docs/reference/errors.md says what each one means. */
export type ErrorCode =
  | "call-depth"
  | "call-timeout"
  | "conflict"
  | "cpu-limit"
  | "deadline"
  | "denied"
  | "disk-full"
  | "function-error"
  | "idempotency-mismatch"
  | "internal"
  | "invalid"
  | "invalid-component"
  | "key-expired"
  | "memory-limit"
  | "missing-index"
  | "no-quorum"
  | "no-worker"
  | "nondeterministic-replay"
  | "not-found"
  | "object-too-large"
  | "overloaded"
  | "payload-too-large"
  | "reentrant-call"
  | "suspended"
  | "trap"
  | "unauthenticated"
  | "unavailable"
  | "unique-violation"
  | "version-mismatch"
  | "wall-limit"
  | "worker-lost"
  | "write-limit";

/**
 * Why a call, a task or a step has no result. A task or step can be `cancelled`, and the wait for a
 * signal can end with `timeout`.
 */
export type FailureCode = ErrorCode | "cancelled" | "timeout";
