// The interfaces of wit/sockets.wit and wit/net.wit.

declare module "wasi:sockets/types@0.3.0" {
  export type Completion = wit.FutureReader<import("../imports.js").Result<unknown, wit.Variant>>;

  export interface IpAddress {
    tag: "ipv4" | "ipv6";
    val: number[];
  }

  export interface IpSocketAddress {
    tag: IpAddress["tag"];
    val: { address: number[]; port: number; flowInfo?: number; scopeId?: number };
  }

  export class TcpSocket {
    static create(family: IpAddress["tag"]): TcpSocket;
    connect(address: IpSocketAddress): wit.Pending<void>;
    send(data: wit.ByteReader): Completion;
    receive(): [wit.ByteReader, Completion];
    getLocalAddress(): IpSocketAddress;
    setKeepAliveEnabled(value: boolean): void;
    setKeepAliveIdleTime(nanoseconds: bigint): void;
    [Symbol.dispose](): void;
  }
}

declare module "wasi:sockets/ip-name-lookup@0.3.0" {
  import type { IpAddress } from "wasi:sockets/types@0.3.0";

  export function resolveAddresses(name: string): wit.Pending<IpAddress[]>;
}

declare module "oprc:net/refusals@0.1.0" {
  export function lastRefusal(): string | null;
}

declare module "oprc:net/tls@0.1.0" {
  export interface Options {
    serverName: string;
    verification: "full" | "authority" | "disabled";
    systemAuthorities: boolean;
    authorities: string;
    identity: { certificates: string; key: string } | null;
    protocols: string[];
  }

  export interface Negotiated {
    version: string;
    cipher: string;
    protocol: string | null;
    certificates: Uint8Array[];
  }

  export interface Progress {
    ciphertext: Uint8Array;
    plaintext: Uint8Array;
    established: boolean;
    closed: boolean;
  }

  export class Session {
    static start(options: Options): [Session, Uint8Array];
    receive(ciphertext: Uint8Array): Progress;
    send(plaintext: Uint8Array): Uint8Array;
    close(): Uint8Array;
    handshake(): Negotiated | null;
    [Symbol.dispose](): void;
  }
}
