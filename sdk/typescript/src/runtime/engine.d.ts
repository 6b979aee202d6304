// The modules and globals that a component gets from componentize-qjs and from the bundler. The
// folder `wit` defines the interfaces.

declare module "oprc:odgm/context@0.1.2" {
  const context: import("../imports.js").Context;
  export = context;
}

declare module "oprc:odgm/fields@0.1.2" {
  const fields: import("../imports.js").Fields;
  export = fields;
}

declare module "wasi:config/store@0.2.0-rc.1" {
  const store: import("../imports.js").Config;
  export = store;
}

declare module "wasi:cli/stdout@0.2.12" {
  export function getStdout(): wit.OutputStream;
}

declare module "wasi:cli/stderr@0.2.12" {
  export function getStderr(): wit.OutputStream;
}

declare module "wasi:cli/exit@0.2.12" {
  export function exit(status: wit.Variant): never;
}

declare module "wasi:random/random@0.2.12" {
  export function getRandomBytes(length: bigint): Uint8Array;
  export function getRandomU64(): bigint;
}

declare module "wasi:clocks/monotonic-clock@0.3.0" {
  export function waitFor(nanoseconds: bigint): wit.Pending<void>;
}

declare module "wasi:http/types@0.3.0" {
  type Completion = wit.FutureReader<import("../imports.js").Result<unknown, wit.Variant>>;
  type Body = [wit.ByteReader, Completion];

  export class Fields {
    static fromList(entries: [string, Uint8Array][]): Fields;
    copyAll(): [string, Uint8Array][];
    [Symbol.dispose](): void;
  }

  export class Request {
    static "new": (
      headers: Fields,
      contents: wit.ByteReader | null,
      trailers: wit.FutureReader<unknown>,
      options: null,
    ) => [Request, Completion];
    static consumeBody(request: Request, result: wit.FutureReader<unknown>): Body;
    // The host sets all of these in a request for a handler.
    getMethod(): wit.Variant;
    getScheme(): wit.Variant;
    getAuthority(): string;
    getPathWithQuery(): string;
    getHeaders(): Fields;
    setMethod(method: wit.Variant): void;
    setScheme(scheme: wit.Variant): void;
    setAuthority(authority: string): void;
    setPathWithQuery(path: string): void;
  }

  export class Response {
    static "new": (
      headers: Fields,
      contents: wit.ByteReader | null,
      trailers: wit.FutureReader<unknown>,
    ) => [Response, Completion];
    static consumeBody(response: Response, result: wit.FutureReader<unknown>): Body;
    setStatusCode(status: number): void;
    getStatusCode(): number;
    getHeaders(): Fields;
  }
}

declare module "wasi:http/client@0.3.0" {
  import type { Request, Response } from "wasi:http/types@0.3.0";

  export function send(request: Request): wit.Pending<Response>;
}

/** The bundler resolves it to with_promises.ts or without_promises.ts. */
declare module "oprc-sdk:mode" {
  export const complete: import("../imports.js").Runtime["complete"];
  export const failIfUnhandled: import("../imports.js").Runtime["failIfUnhandled"];
  export const whenIdle: import("../imports.js").Runtime["whenIdle"];
  export function wait(ms: number): wit.Cancellable<void>;
}

declare namespace wit {
  interface Variant {
    tag: string;
    val?: unknown;
  }

  /** The result of an `async func`. It has no `cancel` if the host has answered at once. */
  interface Pending<T> extends Promise<T> {
    cancel?(): void;
  }

  interface Cancellable<T> extends Promise<T> {
    cancel(): void;
  }

  interface OutputStream extends Disposable {
    blockingWriteAndFlush(bytes: Uint8Array): void;
  }

  interface ByteReader {
    read(count: number): Promise<Uint8Array>;
    next(): Promise<IteratorResult<Uint8Array, undefined>>;
    return(): Promise<unknown>;
    drop(): void;
  }

  interface ByteWriter {
    write(bytes: Uint8Array): Promise<number>;
    cancelWrite(): void;
    writeAll(bytes: Uint8Array): Promise<number>;
    drop(): void;
  }

  interface FutureReader<T> {
    read(): Promise<T>;
    drop(): void;
  }

  // The constants stand for the types of streams and futures that the world has.
  const Stream: {
    (type: number): { readable: ByteReader; writable: ByteWriter };
    from(parts: Uint8Array[], type: number): { readable: ByteReader };
    U8: number;
  };
  const Future: {
    from<T>(value: T, type: number): { readable: FutureReader<T> };
    RESULT_OPTION_OTHER_ERROR_CODE: number;
    RESULT_VOID_ERROR_CODE?: number;
    RESULT_VOID_WASI_HTTP_TYPES_0_3_0_ERROR_CODE?: number;
  };
}
