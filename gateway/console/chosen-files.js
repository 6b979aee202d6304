// @ts-check
// The files of a project that the user has chosen or dropped: one manifest and its components.

import { button, h } from "./dom.js";

/** @param {File} file */
const isManifest = (file) => file.name.endsWith(".toml");

/**
 * An input with the list of its files. It also takes files that are dropped anywhere in the page,
 * until `signal` aborts. A file replaces the file with its name, and a manifest the other manifest.
 * @param {AbortSignal} signal
 * @param {() => void} changed Runs after files were added or removed.
 */
export function chosenFiles(signal, changed) {
  /** @type {File[]} */
  let files = [];
  const list = h("ul", { class: "list", "aria-label": "Chosen files", "aria-live": "polite" });
  /** @param {File[]} next */
  const set = (next) => {
    files = next;
    list.replaceChildren(...files.map(row));
    changed();
  };
  /** @param {FileList} added */
  const add = (added) => {
    const slot = (/** @type {File} */ file) => (isManifest(file) ? "" : file.name);
    set([...new Map([...files, ...added].map((file) => [slot(file), file])).values()]);
  };
  /** @param {File} file */
  const row = (file) => {
    const remove = () => {
      input.focus(); // the button leaves the page
      set(files.filter((other) => other !== file));
    };
    return h(
      "li",
      {},
      h("code", {}, file.name),
      h("small", {}, `${Math.ceil(file.size / 1024)} KiB`),
      button("Remove", remove, { "aria-label": `Remove ${file.name}` }),
    );
  };

  const onchange = () => {
    add(input.files);
    input.value = ""; // otherwise the browser reports no change if the same file is chosen again
  };
  const input = h("input", { type: "file", multiple: true, accept: ".wasm,.toml", onchange });
  /** @param {DragEvent} event */
  const drop = (event) => {
    event.preventDefault(); // the browser would open the file
    if (event.type === "drop" && event.dataTransfer?.files.length) add(event.dataTransfer.files);
  };
  window.addEventListener("dragover", drop, { signal });
  window.addEventListener("drop", drop, { signal });

  const invitation =
    "Drop all components (.wasm) and their manifest (oprc.toml) into this page, or choose them";
  return {
    elements: [h("label", { class: "drop" }, h("span", {}, invitation), input), list],
    manifest: () => files.find(isManifest),
    components: () => files.filter((file) => !isManifest(file)),
  };
}
