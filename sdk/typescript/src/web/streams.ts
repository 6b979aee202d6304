import {
  TransformStream,
  type ReadableStream,
  type TransformStreamDefaultController,
  type WritableStream,
} from "web-streams-polyfill";

export * from "web-streams-polyfill";

/**
 * Sets `readable` and `writable` of `target`. `convert` gets each chunk, and `finish` is called
 * after the last one.
 */
function connect<In, Out extends { length: number }>(
  target: TransformStream<In, Out>,
  convert: (chunk: In) => Out,
  finish: () => Out,
): void {
  const pass = (output: Out, controller: TransformStreamDefaultController<Out>) =>
    void (output.length > 0 && controller.enqueue(output));
  const { readable, writable } = new TransformStream<In, Out>({
    transform: (chunk, controller) => pass(convert(chunk), controller),
    flush: (controller) => pass(finish(), controller),
  });
  Object.assign(target, { readable, writable });
}

export class TextDecoderStream {
  declare readonly readable: ReadableStream<string>;
  declare readonly writable: WritableStream<BufferSource>;

  constructor(label?: string, options?: TextDecoderOptions) {
    const decoder = new TextDecoder(label, options);
    Object.assign(this, {
      encoding: decoder.encoding,
      fatal: decoder.fatal,
      ignoreBOM: decoder.ignoreBOM,
    });
    connect(
      this,
      (bytes) => decoder.decode(bytes, { stream: true }),
      () => decoder.decode(),
    );
  }
}

export class TextEncoderStream {
  declare readonly readable: ReadableStream<Uint8Array>;
  declare readonly writable: WritableStream<string>;
  encoding = "utf-8";

  constructor() {
    const encoder = new TextEncoder();
    // the first half of a surrogate pair, at the end of the last chunk
    let rest = "";
    const convert = (chunk: string) => {
      const text = `${rest}${chunk}`;
      rest = /[\ud800-\udbff]/.test(text.slice(-1)) ? text.slice(-1) : "";
      return encoder.encode(text.slice(0, text.length - rest.length));
    };
    connect(this, convert, () => encoder.encode(rest));
  }
}
