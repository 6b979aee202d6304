// Reads tokens without verifying them, which is the gateway's task.

/** A token is renewed this long before it expires, or after half of its remaining time. */
const MARGIN_MS = 60_000;
const RENEWAL_MS_MIN = 1_000;

/** The claims of a JWT; none for an API key. */
function claimsOf(token: string): { iss?: unknown; sub?: unknown; exp?: unknown } {
  const [, payload = ""] = token.split(".");
  try {
    return { ...JSON.parse(atob(payload.replaceAll("-", "+").replaceAll("_", "/"))) };
  } catch {
    return {};
  }
}

/** A text that is the same for all tokens of one user. */
export function userOf(token: string): string {
  const { iss, sub } = claimsOf(token);
  return sub === undefined ? token : JSON.stringify([iss, sub]);
}

/** When to ask for the next token. A source that has none yet is asked ever more often. */
export function renewalInMs(token: string, nowMs: number): number {
  const { exp } = claimsOf(token);
  const left = typeof exp === "number" ? exp * 1_000 - nowMs : Infinity;
  return Math.max(left - MARGIN_MS, left / 2, RENEWAL_MS_MIN);
}

/** Whether a token stands for none. Under `oprc dev`, `dev.` does too. */
export const isOfVisitor = (token: string): boolean => token === "" || token === "dev.";
