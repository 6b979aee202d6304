// @ts-check
// Adapts the gateway's hints, which address the author of an HTTP client, to a user of the console.

/** The hints of the codes whose remedy is an action in the console. */
const OWN_HINTS = new Map([
  ["version-mismatch", "check the current state, and try again"],
  ["overloaded", "wait a moment, and try again"],
  ["deadline", "check the current state before you try again"],
]);

/** Parts of the HTTP interface, which the console controls for its user. */
const HTTP_DETAIL = new RegExp(
  [
    /\b(If-(None-)?Match|ETag|Idempotency-Key|Retry-After|X-Request-Timeout-Ms|Prefer:)/,
    /\b(GET|POST|PUT|PATCH|DELETE) (\/|\.\.\.|the )/,
    /\?\w+=|\bAuthorization: |\bsee member\b|\bof the API\b/,
  ]
    .map(({ source }) => source)
    .join("|"),
);

/**
 * The hint of a problem document without its clauses about HTTP. It can be empty.
 * @param {{ code?: string, hint?: string }} problem
 */
export function consoleHint({ code = "", hint = "" }) {
  const clauses = hint.replaceAll(" (force=true)", "").split("; ");
  const kept = clauses.filter((clause) => !HTTP_DETAIL.test(clause));
  return (kept.length < clauses.length && OWN_HINTS.get(code)) || kept.join("; ");
}
