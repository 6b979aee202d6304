// @ts-check
// Sends every request of the console that changes something. A write ends in one of three ways: it
// returns the response, it throws the gateway's refusal, or it throws `UnknownOutcome`.
//
// Writes of objects and calls of methods accept an idempotency key, so they are retried. The
// administrative routes accept no key, and most accept no condition. They are sent once, and the
// caller reads the state before and after the request.

import { ApiError, key as credentials, NoResponse, path, send } from "./api.js";
import { exclusively } from "./dom.js";

/** Time after the first unknown outcome for which a request is retried, or its effect is read. */
const RETRY_MS = 3000;
/** The first backoff. Each further backoff is twice as long. */
const BACKOFF_MS = 250;
/** The gateway responds to a call within 125 s, so a connection that takes longer is dead. */
const ATTEMPT_MS = 130_000;
/** A class may keep the outcome of a call for only an hour. */
const KEY_LIFETIME_MS = 50 * 60_000;
/** The statuses with which the gateway rejects a retry without a look at its idempotency key. */
const REJECTING_STATUSES = new Set([401, 403, 429, 502, 503, 504, 507]);

/** A write may have taken effect, or may still do so. */
export class UnknownOutcome extends Error {
  /**
   * @param {Error} cause
   * @param {string} advice What the user can do.
   */
  constructor(cause, advice) {
    const reason = cause.message.replace(/\.$/, "");
    super(`It is unknown whether this has taken effect. ${advice} (${reason})`, { cause });
  }
}

/** The object that the user has seen was deleted. */
export class ObjectGone extends Error {
  constructor() {
    super("This object no longer exists. Nothing was written.");
  }
}

/** The target of a write differs from what the user has seen. */
export class ChangedMeanwhile extends Error {
  /** @param {string} subject Such as `the object`. */
  constructor(subject) {
    super(`Nothing was written: ${subject} has changed meanwhile.`);
  }
}

/**
 * The idempotency keys of the requests whose outcome is unknown, by request. When the user repeats
 * such a request, it has the same key, even after a visit to another page of the console.
 * The gateway recognises a key only from the same caller, and only for a limited time.
 * @type {Map<string, { key: string, token: string | null, untilMs: number }>}
 */
const unsettledKeys = new Map();

/**
 * Whether a request may have taken effect despite this error. A problem without a code is the
 * response of a proxy.
 * @param {unknown} error
 */
const leavesDoubt = (error) =>
  error instanceof NoResponse ||
  (error instanceof ApiError &&
    !error.headers.has("idempotency-replayed") &&
    (error.problem.outcome === "unknown" || (error.status >= 500 && !error.problem.code)));

/**
 * Whether this error of a retry says nothing about the earlier attempts.
 * @param {unknown} error
 */
const isRejection = (error) =>
  error instanceof ApiError &&
  !error.headers.has("idempotency-replayed") &&
  (REJECTING_STATUSES.has(error.status) || error.problem.code === "internal");

/** Yields after each backoff, until `RETRY_MS` are over. */
async function* backoffs() {
  const end = performance.now() + RETRY_MS;
  for (let ms = BACKOFF_MS; performance.now() < end; ms *= 2) {
    await new Promise((resolve) => setTimeout(resolve, ms));
    yield;
  }
}

/**
 * Sends a request to a route that honours idempotency keys, and retries it under the same key while
 * its outcome is unknown. Leaving the page does not abort it.
 *
 * With `mustExist`, a call does not create its object. This option does not identify the request,
 * because it changes when the page sees the object that an earlier attempt has created.
 * @param {string} method
 * @param {string} url
 * @param {{ body?: unknown, headers?: Record<string, string>, mustExist?: boolean }} [options]
 * @returns {Promise<Response>}
 */
export async function writeIdempotent(method, url, { body, headers, mustExist } = {}) {
  const request = JSON.stringify([method, url, headers, body]);
  let isInDoubt = unsettledKeys.has(request);
  const key = keyOf(request);
  const all = { ...headers, ...(mustExist && { "if-match": "*" }), "idempotency-key": key };
  const retries = backoffs();
  for (;;) {
    try {
      const response = await attempt(method, url, body, all);
      unsettledKeys.delete(request);
      return response;
    } catch (error) {
      isInDoubt = leavesDoubt(error) || (isInDoubt && isRejection(error));
      if (!isInDoubt) {
        unsettledKeys.delete(request);
        throw mustExist && error instanceof ApiError && error.status === 412
          ? new ObjectGone()
          : error;
      }
      if ((await retries.next()).done) {
        const advice =
          "Try again with the same values before you reload: it then takes effect only once.";
        throw new UnknownOutcome(/** @type {Error} */ (error), advice);
      }
    }
  }
}

/**
 * Returns the idempotency key of a request, which counts as unsettled from now on. Throws once if
 * the gateway may not recognise an earlier attempt.
 * @param {string} request
 */
function keyOf(request) {
  const token = credentials.get();
  const earlier = unsettledKeys.get(request);
  if (earlier?.token === token && Date.now() < earlier.untilMs) return earlier.key;

  const key = earlier?.key ?? newKey();
  unsettledKeys.set(request, { key, token, untilMs: Date.now() + KEY_LIFETIME_MS });
  if (!earlier) return key;
  const cause = new Error("the earlier attempt is too old, or was made with another token");
  throw new UnknownOutcome(cause, "Check the state first: trying again can run it a second time.");
}

/** `crypto.randomUUID` would need a page from HTTPS or from this machine. */
const newKey = () => ["console", ...crypto.getRandomValues(new Uint32Array(4))].join("-");

/**
 * @param {string} method
 * @param {string} url
 * @param {unknown} body
 * @param {Record<string, string>} headers
 */
async function attempt(method, url, body, headers) {
  const signal = AbortSignal.timeout(ATTEMPT_MS);
  try {
    return await send(method, url, { body, headers, signal });
  } catch (error) {
    throw signal.aborted ? new NoResponse() : error;
  }
}

/**
 * Changes or deletes an object if it still has the ETag `tag`, or still does not exist for null.
 * Otherwise throws `ObjectGone` or `ChangedMeanwhile`.
 * @param {"PATCH" | "DELETE"} method
 * @param {string[]} names The path of the object.
 * @param {{ tag: string | null, body?: unknown, query?: Record<string, unknown> }} options
 */
export async function writeObject(method, names, { tag, body, query }) {
  /** @type {Record<string, string>} */
  const headers = tag ? { "if-match": tag } : { "if-none-match": "*" };
  try {
    return await writeIdempotent(method, path(names, query), { body, headers });
  } catch (error) {
    if (!(error instanceof ApiError) || ![404, 412].includes(error.status)) throw error;
    throw error.status === 404 || (tag && (await isMissing(names)))
      ? new ObjectGone()
      : new ChangedMeanwhile("the object");
  }
}

/**
 * Whether the gateway says that an object does not exist.
 * @param {string[]} names
 */
const isMissing = (names) =>
  send("GET", path([...names, "fields"], { limit: 1 })).then(
    () => false,
    (error) => error.status === 404,
  );

/**
 * @typedef {object} AdminOptions
 * @property {unknown} [body]
 * @property {AbortSignal} [signal]
 * @property {string} [subject] Names the target in the message of `ChangedMeanwhile`.
 * @property {() => Promise<boolean>} [isAsSeen] Reads whether the target is what the user has seen.
 * @property {() => Promise<boolean>} [hasTakenEffect] Reads whether the state is the requested one.
 */

/**
 * Sends a request to an administrative route once. Throws `ChangedMeanwhile` and sends nothing
 * unless `isAsSeen` holds. Returns null if the response was lost, but `hasTakenEffect` holds.
 *
 * A browser sends a request again by itself if a reused connection closes without a response. The
 * status 404 or 409 can thus be the result of the request's own effect. So `hasTakenEffect` is
 * asked then too, provided that `isAsSeen` has ruled out an earlier cause.
 * @param {string} method
 * @param {string} url
 * @param {AdminOptions} [options]
 * @returns {Promise<Response | null>}
 */
export async function writeAdmin(method, url, options = {}) {
  const { body, signal, subject = "it", isAsSeen, hasTakenEffect } = options;
  if (isAsSeen && !(await isAsSeen())) throw new ChangedMeanwhile(subject);
  const isDone = async () => hasTakenEffect?.().catch(() => false);
  try {
    return await send(method, url, { body, signal });
  } catch (error) {
    if (!leavesDoubt(error)) {
      const mayBeOwnEffect = error instanceof ApiError && [404, 409].includes(error.status);
      if (isAsSeen && mayBeOwnEffect && (await isDone())) return null;
      throw error;
    }
    if (hasTakenEffect) for await (const _ of backoffs()) if (await isDone()) return null;
    const advice = "Check the current state before you try again.";
    throw new UnknownOutcome(/** @type {Error} */ (error), advice);
  }
}

/**
 * A write can end between the two clicks of a double click. `detail` counts these clicks.
 * @param {Event} event
 */
function ignoreSecondClick(event) {
  if (/** @type {MouseEvent} */ (event).detail > 1) event.preventDefault();
}

/**
 * The `submit` listener of a form that writes. It ignores the second click of a double click, and
 * each submission while `action` runs. `action` shows its own failure.
 * @param {() => Promise<unknown>} action
 */
export const submitOnce = (action) => (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.currentTarget);
  const submit = form.querySelector("button:not([type=button])");
  submit?.addEventListener("click", ignoreSecondClick);
  exclusively(submit, action);
};
