// Turns on the stack check of QuickJS, which throws a `RangeError` where the stack would end.
//
// The interpreter, the parsers and the recursive builtins all compare the stack pointer with the
// field `stack_limit` of `JSRuntime`. For WASI, QuickJS leaves it at 0 and has no way to set it.
// A component holds a snapshot of the engine's memory, so one more data segment sets the field.
import {
  COMPONENT_SECTION,
  DATA_SECTION,
  encoded,
  mapSections,
  MODULE_SECTION,
  Reader,
  type Parts,
  type Section,
} from "./wasm.js";

/** The stack is at the start of the memory, and grows down from this address. */
const STACK_BYTES = 1024 * 1024;
/** What remains below the limit: for creating the error, and for functions without a check. */
const RESERVE_BYTES = 128 * 1024;
/** `JS_TAG_UNINITIALIZED`, which stands for "no exception". */
const NO_EXCEPTION = 4;

/** The engine creates its runtime before it loads any module, so that is below this address. */
const RUNTIME_END = 4 * STACK_BYTES;

/** An active data segment begins with these bytes, its address, and the instruction `end`. */
const SEGMENT_START = Buffer.of(0x00, 0x41);
const END = Buffer.of(0x0b);

/**
 * The start of the memory that a data section describes. It is empty unless the addresses are
 * constants.
 */
function memoryOf(section: Buffer): Buffer {
  const reader = new Reader(section);
  const segments = [];
  let size = 0;
  for (let left = reader.number(); left > 0; left--) {
    if (!reader.take(SEGMENT_START.length).equals(SEGMENT_START)) return Buffer.alloc(0);
    const address = reader.number();
    if (address >= RUNTIME_END) break;
    reader.take(END.length);
    const bytes = reader.take(reader.number());
    segments.push({ address, bytes });
    size = Math.max(size, address + bytes.length);
  }

  const memory = Buffer.alloc(size);
  for (const { address, bytes } of segments) memory.set(bytes, address);
  return memory;
}

/**
 * Finds `stack_limit` by its neighbours: `stack_size` and `stack_top` before it, and the two words
 * of `current_exception` after it. The runtime is allocated before any value of JavaScript, so the
 * first match is the right one.
 */
function limitAddress(memory: Buffer): number | undefined {
  for (let address = STACK_BYTES; address + 12 <= memory.length; address += 4) {
    const word = (index: number) => memory.readUInt32LE(address + 4 * index);
    const followsTop = word(-1) < STACK_BYTES && word(-1) > STACK_BYTES - RESERVE_BYTES;
    if (
      followsTop &&
      word(-2) === 0 &&
      word(0) === 0 &&
      word(1) === 0 &&
      word(2) === NO_EXCEPTION
    ) {
      return address;
    }
  }
  return undefined;
}

/** Returns the data section with a last segment, which writes the limit to `address`. */
function withLimitAt(section: Buffer, address: number): Buffer[] {
  const limit = Buffer.alloc(4);
  limit.writeUInt32LE(RESERVE_BYTES);
  const segment = [SEGMENT_START, encoded(address), END, encoded(limit.length), limit];
  const reader = new Reader(section);
  return [encoded(reader.number() + 1), reader.rest, ...segment];
}

/** Returns the component with the limit. Throws if the engine does not have the expected layout. */
export function withStackLimit(component: Buffer): Buffer[] {
  let runtimes = 0;
  const inModule = ({ id, content }: Section): Parts => {
    const address = id === DATA_SECTION ? limitAddress(memoryOf(content)) : undefined;
    if (address === undefined) return content;
    runtimes++;
    return withLimitAt(content, address);
  };
  // Unless it was linked again, the component with the engine is inside another one.
  const inComponent = ({ id, content }: Section): Parts => {
    if (id === COMPONENT_SECTION) return mapSections(content, inComponent);
    return id === MODULE_SECTION ? mapSections(content, inModule) : content;
  };

  const limited = mapSections(component, inComponent);
  if (runtimes !== 1) {
    throw new Error(
      "cannot set the stack limit of QuickJS; use the version of componentize-qjs that oprc-sdk requires",
    );
  }
  return limited;
}
