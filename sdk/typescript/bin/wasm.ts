// The parts of WebAssembly's binary format that the build needs to change a component; see
// https://webassembly.github.io/spec/core/binary/modules.html.

const PREAMBLE_BYTES = 8;

/** The ids of two sections of a component. */
export const MODULE_SECTION = 1;
export const COMPONENT_SECTION = 4;
/** The ids of sections of a module. */
export const CUSTOM_SECTION = 0;
export const FUNCTION_SECTION = 3;
export const CODE_SECTION = 10;
export const DATA_SECTION = 11;

export interface Section<Content = Buffer> {
  id: number;
  content: Content;
}

/** Bytes in parts, because each level of a component would otherwise copy many megabytes. */
export type Parts = Buffer | Buffer[];

export class Reader {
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
export const encoded = (value: number): Buffer =>
  value < 0x40 ? Buffer.of(value) : Buffer.of(0x80 | (value & 0x7f), ...encoded(value >>> 7));

/** Returns the sections of a module or component. */
export function sectionsOf(binary: Buffer): Section[] {
  const reader = new Reader(binary.subarray(PREAMBLE_BYTES));
  const sections = [];
  while (reader.rest.length > 0) {
    const [id] = reader.take(1);
    sections.push({ id, content: reader.take(reader.number()) });
  }
  return sections;
}

/** Returns the contents of the sections with this id. */
export const contentsOf = (binary: Buffer, id: number): Buffer[] =>
  sectionsOf(binary).flatMap((section) => (section.id === id ? [section.content] : []));

/** Returns a module or component with these sections in place of its own. */
export function withSections(binary: Buffer, sections: Section<Parts>[]): Buffer[] {
  const encodedSections = sections.flatMap(({ id, content }) => {
    const parts = [content].flat();
    const bytes = parts.reduce((sum, { length }) => sum + length, 0);
    return [Buffer.of(id), encoded(bytes), ...parts];
  });
  return [binary.subarray(0, PREAMBLE_BYTES), ...encodedSections];
}

/** Returns a module or component in which `change` has replaced the content of each section. */
export function mapSections(binary: Buffer, change: (section: Section) => Parts): Buffer[] {
  const sections = sectionsOf(binary).map((it) => ({ id: it.id, content: change(it) }));
  return withSections(binary, sections);
}
