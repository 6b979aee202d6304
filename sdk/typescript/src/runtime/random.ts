// How random values follow from what the host draws. A workflow that waits during a deployment is
// replayed by the newer SDK, so neither the results nor the number of draws may change.

/** Returns a number from 0 to below 1. */
export function randomFraction(drawU64: () => bigint): number {
  return Number(drawU64() >> 11n) / 2 ** 53;
}

/** RFC 9562, version 4. */
export function randomUuid(drawBytes: (length: number) => Uint8Array): string {
  const bytes = drawBytes(16);
  bytes[6] = (bytes[6] & 0x0f) | 0x40;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  return bytes.toHex().replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
