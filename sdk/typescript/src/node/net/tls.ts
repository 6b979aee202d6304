// The client's side of `node:tls`. The host runs the protocol, and verifies the certificates.
import { Buffer } from "node:buffer";
import type { Duplex } from "node:stream";
import type { Negotiated, Options } from "oprc:net/tls@0.1.0";

import { missing, notAvailable } from "../../runtime/missing.js";
import { connectArguments, rejectOptions, Socket, type SocketOptions } from "./socket.js";
import { codedError } from "./system.js";
import { TlsTransport } from "./tls_transport.js";

type Pem = string | Uint8Array | { pem: Pem } | Pem[];

interface ContextOptions {
  ca?: Pem;
  cert?: Pem;
  key?: Pem;
  minVersion?: string;
}

interface TlsOptions extends SocketOptions, ContextOptions {
  socket?: Duplex;
  servername?: string;
  secureContext?: ContextOptions;
  rejectUnauthorized?: boolean;
  checkServerIdentity?: (name: string, certificate: object) => Error | undefined;
  ALPNProtocols?: string[];
}

/** Reading one of these throws, so that no check passes by comparing `undefined`. */
const UNPARSED_FIELDS = [
  "fingerprint",
  "fingerprint256",
  "fingerprint512",
  "issuer",
  "issuerCertificate",
  "pubkey",
  "serialNumber",
  "subject",
  "subjectaltname",
  "valid_from",
  "valid_to",
];

/** The name for which the host has verified a certificate. */
const verifiedNames = new WeakMap<object, string>();

function pemText(pem: Pem): string {
  if (typeof pem === "string") return pem;
  if (Array.isArray(pem)) return pem.map(pemText).join("\n");
  return "pem" in pem ? pemText(pem.pem) : Buffer.from(pem).toString();
}

function createSecureContext(options: ContextOptions = {}): ContextOptions {
  rejectOptions("node:tls", options, ["crl", "passphrase", "pfx", "pskCallback"]);
  const { ca, cert, key, minVersion } = options;
  return { ca, cert, key, minVersion };
}

/** Confirms the host's check of the name, which some drivers repeat. It can make no other. */
function checkServerIdentity(name: string, certificate: object): Error | undefined {
  if (verifiedNames.get(certificate) === name) return undefined;
  const error = notAvailable("a call of tls.checkServerIdentity");
  error.message += ": set `servername` instead of the option `checkServerIdentity`";
  return error;
}

function verificationOf(options: TlsOptions): Options["verification"] {
  if (options.rejectUnauthorized === false) return "disabled";
  const check = options.checkServerIdentity ?? checkServerIdentity;
  return check === checkServerIdentity ? "full" : "authority";
}

function certificateOf(der: Uint8Array): object {
  const certificate = { raw: Buffer.from(der) };
  for (const field of UNPARSED_FIELDS) {
    const get = missing(`the field ${field} of a certificate, which has only \`raw\`,`);
    Object.defineProperty(certificate, field, { get });
  }
  return certificate;
}

class TLSSocket extends Socket {
  readonly encrypted = true;
  readonly servername: string;
  authorized = false;
  authorizationError: string | null = null;
  alpnProtocol: string | false | null = null;
  #negotiated?: Negotiated;
  #certificate = {};

  /** Begins the handshake on a stream that is connected, or is connecting. */
  constructor(stream: Duplex, options: TlsOptions = {}) {
    super(options);
    if (!stream) throw notAvailable("a TLSSocket without a socket, in place of tls.connect,");
    rejectOptions("node:tls", options, ["isServer"]);
    const { ca, cert, key, minVersion } = options.secureContext ?? createSecureContext(options);
    this.servername =
      options.servername || options.host || (stream as Socket).targetHost || "localhost";
    const session = {
      serverName: this.servername,
      verification: verificationOf(options),
      systemAuthorities: !ca,
      authorities: pemText(ca || ""),
      identity: cert && key ? { certificates: pemText(cert), key: pemText(key) } : null,
      protocols: options.ALPNProtocols ?? [],
    };

    stream.on("connect", () => this.emit("connect"));
    stream.on("error", (error) => this.destroy(error));
    // After an orderly end of the stream, plaintext may remain to be read.
    stream.on("close", () => stream.readableEnded || this.destroy());
    const accept = (negotiated: Negotiated) => this.#accept(negotiated, { ...options, minVersion });
    this.openTransport(new TlsTransport(stream, session, accept), [
      "secure",
      "secureConnect",
      "ready",
    ]);
  }

  /** Makes the checks that the host has not made. */
  #accept(negotiated: Negotiated, options: TlsOptions): void {
    if (options.minVersion && negotiated.version < options.minVersion) {
      throw codedError("EPROTO", `the server has only ${negotiated.version}, below \`minVersion\``);
    }
    this.#negotiated = negotiated;
    this.#certificate = certificateOf(negotiated.certificates[0]);
    this.alpnProtocol = negotiated.protocol ?? false;

    const verification = verificationOf(options);
    if (verification === "disabled") {
      this.authorizationError =
        "the certificate was not verified, as `rejectUnauthorized` is false";
      return;
    }
    if (verification === "full") verifiedNames.set(this.#certificate, this.servername);
    const error = options.checkServerIdentity?.(this.servername, this.#certificate);
    if (error) throw error;
    this.authorized = true;
  }

  getPeerCertificate(): object {
    return this.#certificate;
  }

  getProtocol(): string | null {
    return this.#negotiated?.version ?? null;
  }

  getCipher() {
    if (!this.#negotiated) return undefined;
    const { cipher, version } = this.#negotiated;
    return { name: cipher, standardName: cipher, version };
  }

  /** Sessions are not resumed. */
  getSession(): undefined {
    return undefined;
  }

  isSessionReused(): boolean {
    return false;
  }
}

function connect(...args: unknown[]): TLSSocket {
  const [options, listener]: [TlsOptions, (() => void)?] = connectArguments(args);
  // Options are refused before there is a connection that nothing would close.
  options.secureContext ??= createSecureContext(options);
  const socket = new TLSSocket(options.socket ?? new Socket().connect(options), options);
  if (options.timeout) socket.setTimeout(options.timeout);
  if (listener) socket.once("secureConnect", listener);
  return socket;
}

export default {
  DEFAULT_MAX_VERSION: "TLSv1.3",
  DEFAULT_MIN_VERSION: "TLSv1.2",
  TLSSocket,
  checkServerIdentity,
  connect,
  createSecureContext,
};
