// Turns on the stack check of QuickJS, which throws a `RangeError` where the stack would end.
//
// The interpreter, the parsers and the recursive builtins all compare the stack pointer with the
// field `stack_limit` of `JSRuntime`. For WASI, QuickJS leaves it at 0 and has no way to set it.
// A component holds a snapshot of the engine's memory, so one more data segment sets the field.
//
// The binary format is that of https://webassembly.github.io/spec/core/binary/modules.html.

/** The stack is at the start of the memory, and grows down from this address. */
const STACK_BYTES = 1024 * 1024;
/** What remains below the limit: for creating the error, and for functions without a check. */
const RESERVE_BYTES = 128 * 1024;
/** `JS_TAG_UNINITIALIZED`, which stands for "no exception". */
const NO_EXCEPTION = 4;

const PREAMBLE_BYTES = 8;
/** The ids of two sections of a component, and of one of a module. */
const MODULE_SECTION = 1;
const COMPONENT_SECTION = 4;
const DATA_SECTION = 11;
/** An active data segment begins with these bytes, its address, and the instruction `end`. */
const SEGMENT_START = Buffer.of(0x00, 0x41);
const END = Buffer.of(0x0b);

class Reader {
  rest: Buffer;

  constructor(bytes: Buffer) {
    this.rest = bytes;
  }

  take(length: number): Buffer {
    const bytes = this.rest.subarray(0, length);
    this.rest = this.rest.subarray(length);
    return bytes;
  }

  /** Reads a number in LEB128 that is not negative. */
  number(): number {
    const bytes = this.take(this.rest.findIndex((byte) => byte < 0x80) + 1);
    return bytes.reduceRight((value, byte) => value * 0x80 + (byte & 0x7f), 0);
  }
}

/** A number in LEB128, in a form that is the same with and without a sign. */
const encoded = (value: number): Buffer =>
  value < 0x40 ? Buffer.of(value) : Buffer.of(0x80 | (value & 0x7f), ...encoded(value >>> 7));

/** Returns a module or component in which `change` has replaced the content of each section. */
function mapSections(binary: Buffer, change: (id: number, content: Buffer) => Buffer): Buffer {
  const reader = new Reader(binary);
  const parts = [reader.take(PREAMBLE_BYTES)];
  while (reader.rest.length > 0) {
    const [id] = reader.take(1);
    const content = change(id, reader.take(reader.number()));
    parts.push(Buffer.of(id), encoded(content.length), content);
  }
  return Buffer.concat(parts);
}

/** The memory that a data section describes. It is empty unless all addresses are constants. */
function memoryOf(section: Buffer): Buffer {
  const reader = new Reader(section);
  const segments = [];
  let size = 0;
  for (let left = reader.number(); left > 0; left--) {
    if (!reader.take(SEGMENT_START.length).equals(SEGMENT_START)) return Buffer.alloc(0);
    const address = reader.number();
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
function withLimitAt(section: Buffer, address: number): Buffer {
  const limit = Buffer.alloc(4);
  limit.writeUInt32LE(RESERVE_BYTES);
  const segment = [SEGMENT_START, encoded(address), END, encoded(limit.length), limit];
  const reader = new Reader(section);
  return Buffer.concat([encoded(reader.number() + 1), reader.rest, ...segment]);
}

/** Returns the component with the limit. Throws if the engine does not have the expected layout. */
export function withStackLimit(component: Buffer): Buffer {
  let runtimes = 0;
  const inModule = (id: number, content: Buffer): Buffer => {
    const address = id === DATA_SECTION ? limitAddress(memoryOf(content)) : undefined;
    if (address === undefined) return content;
    runtimes++;
    return withLimitAt(content, address);
  };
  const inComponent = (id: number, content: Buffer): Buffer => {
    if (id === MODULE_SECTION) return mapSections(content, inModule);
    return id === COMPONENT_SECTION ? mapSections(content, inComponent) : content;
  };

  const limited = mapSections(component, inComponent);
  if (runtimes !== 1) {
    throw new Error(
      "cannot set the stack limit of QuickJS; use the version of componentize-qjs that oprc-sdk requires",
    );
  }
  return limited;
}
