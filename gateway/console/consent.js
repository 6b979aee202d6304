// @ts-check
// The controls with which the user accepts what a deployment, rollback or promotion would break.
// The gateway's hints name flags of the command line and parameters of the API. The console names
// these controls instead.

import { ApiError } from "./api.js";
import { field, h, words } from "./dom.js";

const LABELS = {
  accept: "Accepted changes",
  force: "Allow all changes that break callers",
  pause_workflows: "Allow changes that pause waiting workflows",
  fail_messages: "Allow changes that reject waiting messages",
  lose_state: "Fields that may lose their values",
};
/** @typedef {keyof typeof LABELS} Option The name of a parameter in the API. */

/**
 * Returns the controls for `options`, and a function that reads them as parameters.
 * @param {Option[]} options
 * @param {() => void} [changed] Runs after each input.
 */
export function consentControls(options, changed) {
  const controls = options.map((option) => control(option, changed));
  return {
    elements: controls.map(({ element }) => element),
    read: () => Object.fromEntries(controls.map(({ read }, at) => [options[at], read()])),
  };
}

/**
 * @param {Option} option
 * @param {() => void} [oninput]
 * @returns {{ element: HTMLElement, read: () => string[] | true | undefined }}
 */
function control(option, oninput) {
  if (option !== "accept" && option !== "lose_state") {
    const box = h("input", { type: "checkbox", oninput });
    const element = h("label", { class: "check" }, box, LABELS[option]);
    return { element, read: () => box.checked || undefined };
  }
  /** @type {HTMLInputElement} */
  const input = h("input", { autocomplete: "off", spellcheck: "false", oninput });
  if (option === "accept") {
    const element = field(LABELS.accept, "their names in the hint of a refusal", input);
    // The flags of a command line can be pasted as they are.
    const isName = (/** @type {string} */ word) => word !== "--accept";
    return { element, read: () => words(input.value).filter(isName) };
  }
  const element = field(LABELS.lose_state, "Order.total, Order.due", input);
  return { element, read: () => input.value.split(",").flatMap((name) => name.trim() || []) };
}

/**
 * The values of a repeated flag as code, such as `A, B` for `--accept A --accept 'B'`.
 * @param {string} flags
 * @param {string} flag
 */
function values(flags, flag) {
  const unquoted = (/** @type {string} */ text) =>
    text
      .trim()
      .replace(/^'(.*)'$/, "$1")
      .replaceAll("'\\''", "'");
  return `\`${flags.split(`${flag} `).slice(1).map(unquoted).join(", ")}\``;
}

/**
 * A hint or a warning of the gateway in the terms of the console.
 * @param {string} text
 */
export const forConsole = (text) =>
  text
    .replace(
      /(--accept .*?) \(accept=NAME in the API\)/g,
      (_, flags) => `${values(flags, "--accept")} to "${LABELS.accept}"`,
    )
    .replace(
      /(?:add|deploy with) (--lose-state .*?) \(\??lose_state[^)]*\)/g,
      (_, flags) => `add ${values(flags, "--lose-state")} to "${LABELS.lose_state}"`,
    )
    .replace(
      /(?:add )?--[a-z-]+ \((force|pause_workflows|fail_messages)=true\)/g,
      (_, /** @type {Option} */ option) => `select "${LABELS[option]}"`,
    )
    .replace(/name it: `oprc class rollback .*/, "roll back each class alone")
    .replaceAll("--unconfine (unconfine=true)", "`oprc deploy --unconfine`");

/**
 * An error whose hint is in the terms of the console.
 * @param {unknown} error
 */
export function withConsoleHint(error) {
  if (!(error instanceof ApiError) || !error.problem.hint) return error;
  return new ApiError(error.status, { ...error.problem, hint: forConsole(error.problem.hint) });
}
