// @ts-check
// Reads which versions serve a class, and sends the requests that change them. The gateway takes no
// condition for these requests, so the versions are read again directly before each request.

import { ApiError, get, parse, path } from "./api.js";
import { forConsole, withConsoleHint } from "./consent.js";
import { notify } from "./dom.js";
import { writeAdmin } from "./write.js";

/** @typedef {{ version: number, digest: string, deployed_at_ms: number }} Version */
/** @typedef {Version & { class: string, canary?: Version & { share: number } }} Release */

/**
 * The current version and the canary of a class. Null if the class is not deployed.
 * @param {string} name
 * @returns {Promise<Release | null>}
 */
export async function readRelease(name) {
  try {
    return await get(path(["classes", name]));
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  }
}

/** @param {Release | null} release */
const fingerprint = (release) =>
  JSON.stringify([
    [release?.version, release?.deployed_at_ms],
    [release?.canary?.version, release?.canary?.share],
  ]);

/**
 * What a request is to do with one class.
 * @typedef {object} Change
 * @property {string} name
 * @property {Release | null} seen The versions that the preview is based on.
 * @property {(release: Release) => boolean} isDone Whether these are the requested versions.
 */

/**
 * Sends a deployment, rollback or promotion, unless one of its classes has changed since the
 * preview, and reports the result. Throws the errors of `writeAdmin`.
 * @param {string} url
 * @param {unknown} body
 * @param {Change[]} changes
 */
export async function changeReleases(url, body, changes) {
  /** @param {(change: Change, release: Release | null) => boolean} holds */
  const forAll = async (holds) => {
    const releases = await Promise.all(changes.map(({ name }) => readRelease(name)));
    return changes.every((change, at) => holds(change, releases[at]));
  };
  const names = changes.map(({ name }) => name);
  const response = await writeAdmin("POST", url, {
    body,
    subject: `the version of ${new Intl.ListFormat("en", { type: "disjunction" }).format(names)}`,
    isAsSeen: () => forAll(({ seen }, release) => fingerprint(release) === fingerprint(seen)),
    hasTakenEffect: () => forAll(({ isDone }, release) => release !== null && isDone(release)),
  }).catch((error) => {
    throw withConsoleHint(error);
  });
  if (!response) return notify(`The change of ${names.join(", ")} has taken effect.`);

  /** @type {Result[]} */
  const results = parse(await response.text()).classes;
  notify(results.map(outcome).join(" "));
  for (const warning of results.flatMap(({ warnings }) => warnings ?? [])) {
    notify(new Error(`Warning: ${forConsole(warning)}`));
  }
}

/**
 * @typedef {object} Result
 * @property {string} class
 * @property {number} version
 * @property {number} [canary] The percentage of the objects that the version serves.
 * @property {string[]} [warnings]
 */

/** @param {Result} result */
const outcome = ({ class: name, version, canary }) =>
  `Version ${version} of ${name} serves ${canary ? `${canary} % of the` : "all"} objects.`;
