// @ts-check
// Tells what the user's key may do in a class, so that a page offers no action that must fail. The
// gateway decides this, and states it in the document of the class.

import { h } from "./dom.js";

/** @typedef {"read" | "call" | "write" | "deploy" | "admin"} Action */

/**
 * Whether the key permits an action in the class with this document.
 * @param {{ permissions: Action[] }} document
 * @param {Action} action
 */
export const may = ({ permissions }, action) => permissions.includes(action);

/**
 * Whether the key permits a call of this method. `authorize` can still refuse the call.
 * @param {{ callable: string[] }} document
 * @param {string} method
 */
export const mayCall = ({ callable }, method) => callable.includes(method);

/**
 * The note that stands in the place of the controls for which the key has no permission.
 * @param {{ class: string }} document
 * @param {Action} action
 * @param {string} purpose Such as `change this object`.
 */
export const missingScope = (document, action, purpose) =>
  h(
    "p",
    { class: "doc empty" },
    `This key cannot ${purpose}. That needs the scope `,
    h("code", {}, `${action}:${document.class}`),
    ".",
  );
