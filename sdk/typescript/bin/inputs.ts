// What the builds of this process have read. The builder of `oprc dev` repeats only the work whose
// inputs have changed.
import { statSync } from "node:fs";

/** How to read the state of each input, and the last result. */
const inputs = new Map<string, { read: () => string; state: string }>();

/** Also differs between a file that is missing and one that exists. */
function fileState(path: string): string {
  try {
    const stats = statSync(path, { throwIfNoEntry: false });
    if (!stats) return "missing";
    return stats.isDirectory() ? "folder" : [stats.ino, stats.size, stats.ctimeMs].join();
  } catch {
    return "unreadable";
  }
}

/** To be called before a build reads the input, so that a change during the build counts. */
export function noteInput(name: string, read: () => string): void {
  if (!inputs.has(name)) inputs.set(name, { read, state: read() });
}

export const noteFile = (path: string): void => noteInput(path, () => fileState(path));

/** Notes a file that a build has written, which another tool may replace or remove. */
export function noteOutput(path: string): void {
  inputs.delete(path);
  noteFile(path);
}

/** Returns the names of the inputs that have changed since the last call. */
export function takeChangedInputs(): string[] {
  const changed = [];
  for (const [name, input] of inputs) {
    const state = input.read();
    if (state !== input.state) changed.push(name);
    input.state = state;
  }
  return changed;
}

/** Returns `analyse` with a memory of its last result for each module. */
export function perModule<T>(analyse: (code: string) => T): (id: string, code: string) => T {
  const results = new Map<string, { code: string; result: T }>();
  return (id, code) => {
    if (results.get(id)?.code !== code) results.set(id, { code, result: analyse(code) });
    return results.get(id)!.result;
  };
}
