// Translates the stacks of QuickJS, which refer to the bundle, to the source files.

export interface Frame {
  /** The name of the function; empty if it has none. */
  name: string;
  file: string;
  line: number;
  /** Whether it is in the project's code, and not in a package. */
  isOwn: boolean;
}

/** A source map that is reduced to files and lines. `bin/bundle.ts` describes the format. */
export interface SourceTable {
  files: string[];
  blocks: string[];
  callees: string[];
}

/** A module that runs before the bundle defines this. */
declare const oprcSourceTable$: SourceTable;

const FRAME = /^\s*at (?:(.*) \()?\/bundle\.js:(\d+):(\d+)\)?$/gm;
/** All that QuickJS says about a call of a missing function or class. */
export const NOT_A_FUNCTION = "not a function";
/** Lines of the bundle in one block of the source table. */
export const BLOCK_LINES = 256;
/** Frames that a report shows. */
const FRAMES_MAX = 20;

/**
 * The places where the project's code has awaited each error, the innermost first. A stack of
 * QuickJS ends at the last `await`.
 */
export const awaitedAt = new WeakMap<object, Frame[]>();

/** The entries for a line of the bundle. The first member of each is the column where it begins. */
function entriesAt(blocks: string[], bundleLine: string): string[][] {
  const lines = blocks[Math.floor((Number(bundleLine) - 1) / BLOCK_LINES)] ?? "";
  const start = lines.indexOf(`;${bundleLine} `);
  if (start < 0) return [];
  const entries = lines.slice(start, lines.indexOf(";", start + 1)).split(" ");
  return entries.slice(1).map((entry) => entry.split(","));
}

/** Returns the message for a failed call with this stack, as in "blob.bytes is not a function". */
export function calleeMessage(stack: string, { callees } = oprcSourceTable$): string {
  // If the innermost frame is a builtin, the fault is in one of its arguments.
  const innermost = /^ *at .*/m.exec(stack)?.[0] ?? "";
  const [frame] = innermost.matchAll(FRAME);
  if (!frame) return NOT_A_FUNCTION;

  const [, , bundleLine, column] = frame;
  const entry = entriesAt(callees, bundleLine).findLast(([at]) => Number(at) < Number(column));
  return entry ? `${entry.slice(1).join(" or ")} is ${NOT_A_FUNCTION}` : NOT_A_FUNCTION;
}

/** Completes the message of QuickJS for a call of something that is not a function. */
export function nameCallee(error: unknown): void {
  if (error instanceof TypeError && error.message === NOT_A_FUNCTION) {
    error.message = calleeMessage(String(error.stack));
  }
}

/** Returns the frames of a stack, without those of the SDK. */
export function framesOf(stack: string | undefined, { files, blocks } = oprcSourceTable$): Frame[] {
  return [...String(stack).matchAll(FRAME)].flatMap(([, name = "", bundleLine, column]) => {
    const spans = entriesAt(blocks, bundleLine).map((span) => span.map(Number));
    if (spans.length === 0) return [];
    const [, index, line] = spans.findLast(([first]) => first < Number(column)) ?? spans[0];
    const file = files[index];
    return {
      name: name.replace(/^<.*|\$\d+$/, ""),
      file,
      line,
      isOwn: !file.includes("node_modules/"),
    };
  });
}

export const currentFrames = (): Frame[] => framesOf(new Error().stack);

/** Adds the innermost frame of the project's code to a message. */
export function located(message: string, frames: Frame[]): string {
  const frame = frames.find(({ isOwn }) => isOwn) ?? frames[0];
  return frame
    ? `${message} (${frame.file}:${frame.line}${frame.name && ` in ${frame.name}`})`
    : message;
}

/** Adds the line that is running to a description, as in `this.total (src/index.ts:12)`. */
export const locate = (description: string): string =>
  located(
    description,
    currentFrames().map((frame) => ({ ...frame, name: "" })),
  );

export function framesOfError(error: unknown): Frame[] {
  const frames = framesOf((error as Error | undefined)?.stack);
  for (const frame of awaitedAt.get(error as object) ?? []) {
    if (!frames.some(({ file, line }) => file === frame.file && line === frame.line)) {
      frames.push(frame);
    }
  }
  return frames;
}

/** One line for each frame, and then the same for the errors that caused this one. */
export function traceOf(error: unknown, causesMax = 3): string {
  const frames = framesOfError(error).filter(({ isOwn }, index) => isOwn || index < FRAMES_MAX / 2);
  const lines = frames
    .slice(0, FRAMES_MAX)
    .map(({ name, file, line }) => `at ${name || "<anonymous>"} (${file}:${line})`);
  const cause = (error as Error | undefined)?.cause;
  if (cause instanceof Error && causesMax > 0) {
    lines.push(`caused by ${cause}`, traceOf(cause, causesMax - 1));
  }
  return lines.join("\n");
}
