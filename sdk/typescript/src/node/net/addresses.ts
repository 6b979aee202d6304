// IP addresses, between the texts of Node.js and the numbers of WASI.
import type { IpAddress } from "wasi:sockets/types@0.3.0";

function parseIpv4(text: string): number[] | undefined {
  const parts = text.split(".");
  const isByte = (part: string) => /^(0|[1-9]\d{0,2})$/.test(part) && Number(part) < 256;
  return parts.length === 4 && parts.every(isByte) ? parts.map(Number) : undefined;
}

/** Reads the three forms of RFC 4291, section 2.2. A zone, as in `%eth0`, is dropped. */
function parseIpv6(text: string): number[] | undefined {
  const hexadecimal = text.replace(/%[\da-z.:-]+$/i, "").replace(/(?<=:)[\d.]+$/, (last) => {
    const bytes = parseIpv4(last);
    return bytes ? joined([bytes[0] * 256 + bytes[1], bytes[2] * 256 + bytes[3]]) : last;
  });
  const halves = hexadecimal.split("::").map((half) => (half ? half.split(":") : []));
  const omitted = 8 - halves.flat().length;
  const isComplete = halves.length === 1 ? omitted === 0 : halves.length === 2 && omitted > 0;
  if (!isComplete || !halves.flat().every((group) => /^[\da-f]{1,4}$/i.test(group))) {
    return undefined;
  }

  const [head, tail = []] = halves;
  return [...head, ...Array(omitted).fill("0"), ...tail].map((group) => parseInt(group, 16));
}

const joined = (groups: number[]) => groups.map((group) => group.toString(16)).join(":");

/** Returns undefined if the text is not an IP address. */
export function parseAddress(text: string): IpAddress | undefined {
  const val = parseIpv4(text) ?? parseIpv6(text);
  return val && { tag: val.length === 4 ? "ipv4" : "ipv6", val };
}

/** In IPv6, the first of the longest runs of zeros is left out (RFC 5952, section 4.2). */
export function formatAddress({ tag, val }: IpAddress): string {
  if (tag === "ipv4") return val.join(".");

  const text = joined(val);
  const [zeros] = (text.match(/\b0(:0)+\b/g) ?? []).toSorted((a, b) => b.length - a.length);
  return zeros ? text.replace(new RegExp(`(^|:)${zeros}(:|$)`), "::") : text;
}

export const familyOf = ({ tag }: IpAddress): 4 | 6 => (tag === "ipv4" ? 4 : 6);

export function isIP(text: unknown): 0 | 4 | 6 {
  const address = parseAddress(String(text));
  return address ? familyOf(address) : 0;
}
