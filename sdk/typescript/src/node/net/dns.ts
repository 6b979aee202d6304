// `node:dns` over `wasi:sockets/ip-name-lookup`, which knows only addresses.
import { resolveAddresses } from "wasi:sockets/ip-name-lookup@0.3.0";
import type { IpAddress } from "wasi:sockets/types@0.3.0";

import { completed } from "../../runtime/missing.js";
import { familyOf, formatAddress, parseAddress } from "./addresses.js";
import { afterJobs, report, requireNetwork, systemError, type Callback } from "./system.js";

/** 0 stands for both families. */
type Family = number | "IPv4" | "IPv6";
type LookupOptions = number | { family?: Family; all?: boolean } | null;
type ResolveOptions = { ttl?: boolean };

const ERRORS = [
  "CANCELLED",
  "CONNREFUSED",
  "NODATA",
  "NOTFOUND",
  "NOTIMP",
  "REFUSED",
  "SERVFAIL",
  "TIMEOUT",
];
const CONSTANTS = Object.fromEntries(ERRORS.map((name) => [name, `E${name}`]));
const MISSING = [
  "resolve",
  "resolveCname",
  "resolveMx",
  "resolveSrv",
  "resolveTxt",
  "reverse",
  "setServers",
];

/** Returns at least one address, or fails with a code such as `ENOTFOUND`. */
export async function addressesOf(hostname: string, family: Family = 0): Promise<IpAddress[]> {
  await afterJobs();
  const literal = parseAddress(hostname);
  if (literal) return [literal];

  const failure = (code: unknown) =>
    Object.assign(systemError(code, "getaddrinfo", hostname), { hostname });
  const addresses = await resolveAddresses(hostname).catch((code) => Promise.reject(failure(code)));
  const wanted = addresses.filter(
    (address) => !family || `${family}`.endsWith(`${familyOf(address)}`),
  );
  if (wanted.length === 0) throw failure({ tag: "name-unresolvable" });
  return wanted;
}

async function lookupPromise(hostname: string, options?: LookupOptions) {
  requireNetwork();
  const { family, all } = typeof options === "number" ? { family: options } : (options ?? {});
  const found = (await addressesOf(hostname, family)).map((address) => ({
    address: formatAddress(address),
    family: familyOf(address),
  }));
  return all ? found : found[0];
}

function lookup(hostname: string, ...rest: unknown[]): void {
  const callback = rest.pop() as (error: Error | null, ...found: unknown[]) => void;
  report(lookupPromise(hostname, rest[0] as LookupOptions), (error, found) => {
    if (!found || Array.isArray(found)) callback(error, found);
    else callback(null, found.address, found.family);
  });
}
Object.assign(lookup, { [Symbol.for("nodejs.util.promisify.custom")]: lookupPromise });

const resolvePromise = (family: Family) => async (hostname: string, options?: ResolveOptions) => {
  requireNetwork();
  const addresses = (await addressesOf(hostname, family)).map(formatAddress);
  // The host allows a connection only to an address that the same run has looked up.
  return options?.ttl ? addresses.map((address) => ({ address, ttl: 0 })) : addresses;
};

const resolve =
  (family: Family) =>
  (hostname: string, ...rest: unknown[]) => {
    const callback = rest.pop() as Callback<unknown>;
    report(resolvePromise(family)(hostname, rest[0] as ResolveOptions), callback);
  };

/** The functions that ask for records, and a class `Resolver` that has them as its methods. */
function queries(query: (family: Family) => unknown) {
  const methods = completed("node:dns", { resolve4: query(4), resolve6: query(6) }, MISSING, []);
  const Resolver = Object.assign(function () {}, { prototype: methods });
  return { ...CONSTANTS, ...methods, Resolver };
}

export default {
  ...queries(resolve),
  lookup,
  promises: { ...queries(resolvePromise), lookup: lookupPromise },
};
