// Translates the stacks of QuickJS, which refer to the bundle, to the source files.

const FRAME = /^\s*at (?:(.*) \()?componentize-qjs:user\.js:(\d+):(\d+)\)?$/gm;
/** Lines of the bundle in one block of the source table. */
export const BLOCK_LINES = 256;
/** Frames that a report shows. */
const FRAMES_MAX = 20;

/** The places where the project's code has awaited each error, the innermost first. A stack of QuickJS ends at the last `await`. */
export const awaitedAt = new WeakMap();

/**
 * Returns the frames of a stack, without those of the SDK. Each has a function `name`, a `file`, a `line`, and `isOwn` for the
 * project's code. `bin/bundle.js` describes the table, and appends the function that returns it to the bundle.
 */
export function framesOf(stack, { files, blocks } = oprcSourceTable$()) {
  return [...String(stack).matchAll(FRAME)].flatMap(([, name = "", bundleLine, column]) => {
    const lines = blocks[Math.floor((bundleLine - 1) / BLOCK_LINES)] ?? "";
    const start = lines.indexOf(`;${bundleLine} `);
    if (start < 0) return [];
    const spans = lines.slice(start, lines.indexOf(";", start + 1)).split(" ").slice(1).map((span) => span.split(",").map(Number));
    const [, index, line] = spans.findLast(([first]) => first < column) ?? spans[0];
    const file = files[index];
    return { name: name.replace(/^<.*|\$\d+$/, ""), file, line, isOwn: !file.includes("node_modules/") };
  });
}

export const currentFrames = () => framesOf(new Error().stack);

/** Adds the innermost frame of the project's code to a message. */
export function located(message, frames) {
  const frame = frames.find(({ isOwn }) => isOwn) ?? frames[0];
  return frame ? `${message} (${frame.file}:${frame.line}${frame.name && ` in ${frame.name}`})` : message;
}

export function framesOfError(error) {
  const frames = framesOf(error?.stack);
  for (const frame of awaitedAt.get(error) ?? []) {
    if (!frames.some(({ file, line }) => file === frame.file && line === frame.line)) frames.push(frame);
  }
  return frames;
}

/** One line for each frame, and then the same for the errors that caused this one. */
export function traceOf(error, causesMax = 3) {
  const frames = framesOfError(error).filter(({ isOwn }, index) => isOwn || index < FRAMES_MAX / 2);
  const lines = frames.slice(0, FRAMES_MAX).map(({ name, file, line }) => `at ${name || "<anonymous>"} (${file}:${line})`);
  if (error?.cause instanceof Error && causesMax > 0) lines.push(`caused by ${error.cause}`, traceOf(error.cause, causesMax - 1));
  return lines.join("\n");
}
