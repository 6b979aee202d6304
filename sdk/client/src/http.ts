// The requests that do not use the WebSocket.
import { amended, CallError, problemError, unreachable } from "./errors.js";
import { parse, stringify } from "./json.js";
import type { Invocation, Message, Problem } from "./protocol.js";

/** A gateway that has not responded after this time counts as unreachable. */
const PROBE_MS = 5_000;

export interface Endpoint {
  url: string;
  /** Empty without credentials. */
  token: string;
}

/** The origin of the API reads the first header, and a site only the second. */
function credentials(token: string): Record<string, string> {
  const bearer = `Bearer ${token}`;
  return token ? { Authorization: bearer, "Oprc-Authorization": bearer } : {};
}

/**
 * Finds out whether a gateway has refused a handshake, whose response browsers hide. The same
 * request without the upgrade passes the same checks.
 */
export async function findRefusal(
  { url, token }: Endpoint,
  signal: AbortSignal,
): Promise<CallError | undefined> {
  try {
    const response = await fetch(`${url}/api/v1/ws`, { headers: credentials(token), signal });
    const problem = (await response.json()) as Problem;
    const isRefused = [401, 403, 421].includes(response.status) && problem.code;
    return isRefused ? problemError(problem) : undefined;
  } catch {
    return undefined;
  }
}

/** Whether one of the gateways responds. A proxy without a gateway responds with a status 5xx. */
export async function isAnyReachable(urls: string[]): Promise<boolean> {
  const signal = AbortSignal.timeout(PROBE_MS);
  const probe = async (url: string) => {
    const response = await fetch(`${url}/api/v1/ws`, { signal });
    await response.body?.cancel();
    if (response.status >= 500) throw unreachable(`no gateway has answered at ${url}`);
    return true;
  };
  return Promise.any(urls.map(probe)).catch(() => false);
}

/** Sends a call that is too large for the WebSocket, and returns the reply in the same form. */
export async function post(
  { url, token }: Endpoint,
  request: { call: object; idempotency_key: string },
  signal: AbortSignal,
): Promise<Message> {
  const headers = {
    ...credentials(token),
    Accept: "application/json",
    "Content-Type": "application/json",
    "Idempotency-Key": request.idempotency_key,
  };
  const body = stringify(request.call);
  signal.throwIfAborted();

  let response: Response | undefined;
  let json: unknown;
  try {
    response = await fetch(`${url}/api/v1/invoke`, { method: "POST", headers, body, signal });
    json = parse((await response.text()) || "null");
  } catch {
    if (signal.aborted) throw amended(signal.reason, { mayHaveTakenEffect: true });
  }

  if (!response || json === undefined || !(response.ok || (json as Problem | null)?.code)) {
    if (response?.status !== 413) throw unreachable(`no gateway has answered at ${url}`, true);
    throw new CallError("payload-too-large", `the call is too large for a proxy at ${url}`);
  }
  return replyOf(response, json);
}

function replyOf({ ok, status, headers }: Response, json: unknown): Message {
  const number = (name: string) => (headers.has(name) ? Number(headers.get(name)) : undefined);
  if (!ok) {
    throw problemError(json as Problem, {
      replayed: headers.has("Idempotency-Replayed"),
      retry_after_ms: 1_000 * (number("Retry-After") || 0),
    });
  }
  if (status === 202) return { invocation: json as Invocation };
  return {
    result: json,
    version: number("Oprc-Version"),
    class_version: number("Oprc-Class-Version"),
  };
}
