// @ts-check
// A modal form that stays open, with its input, until its action has succeeded.

import { failure, h, notify } from "./dom.js";
import { submitOnce } from "./write.js";

/**
 * @typedef {object} Options
 * @property {string} title
 * @property {unknown[]} content
 * @property {string} label The text of the button that runs `action`.
 * @property {() => Promise<void>} action Its error is shown in the dialog.
 * @property {AbortSignal} signal Closes the dialog.
 */

/**
 * Shows the dialog. Resolves when the dialog has closed and has left the page.
 * @param {Options} options
 * @returns {Promise<void>}
 */
export function formDialog({ title, content, label, action, signal }) {
  const trouble = h("div");
  const submit = h("button", { class: "primary" }, label);
  const close = () => dialog.close();
  const run = async () => {
    trouble.replaceChildren();
    try {
      await action();
      close();
    } catch (error) {
      if (dialog.open) trouble.replaceChildren(failure(error));
      else notify(error);
    }
  };
  // An input with `autofocus` comes first, and takes precedence.
  const cancel = h("button", { type: "button", onclick: close, autofocus: true }, "Cancel");
  const buttons = h("div", { class: "row" }, submit, cancel);
  /** @type {HTMLDialogElement} */
  const dialog = h(
    "dialog",
    { class: "editor", "aria-label": title },
    h("h2", {}, title),
    h("form", { onsubmit: submitOnce(run) }, content, trouble, buttons),
  );
  document.body.append(dialog);
  dialog.showModal();
  signal.addEventListener("abort", close);
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      signal.removeEventListener("abort", close);
      dialog.remove();
      resolve();
    });
  });
}
