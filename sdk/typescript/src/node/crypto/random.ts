import { bytesOf, type ByteSource } from "../../runtime/encoding.js";
import { crypto } from "../../web/crypto.js";
import { Buffer } from "../buffer.js";

const RANDOM_PART_BYTES = 65_536;
const RANDOM_INT_RANGE = 2 ** 48;

export function randomFillSync<T extends ByteSource & { BYTES_PER_ELEMENT?: number }>(
  target: T,
  offset = 0,
  size = Infinity,
): T {
  const unit = target.BYTES_PER_ELEMENT ?? 1;
  const bytes = bytesOf(target).subarray(offset * unit, (offset + size) * unit);
  for (let start = 0; start < bytes.length; start += RANDOM_PART_BYTES) {
    crypto.getRandomValues(bytes.subarray(start, start + RANDOM_PART_BYTES));
  }
  return target;
}

export const randomBytes = (size: number) => randomFillSync(Buffer.alloc(size));

export function randomInt(...limits: number[]): number {
  const [min, max] = limits.length === 1 ? [0, ...limits] : limits;
  const range = max - min;
  if (!limits.every(Number.isSafeInteger) || !(range > 0 && range < RANDOM_INT_RANGE)) {
    throw new RangeError("randomInt: invalid range");
  }
  for (;;) {
    // values in the last, incomplete multiple of the range would favour low results
    const value = randomBytes(6).readUIntBE(0, 6);
    if (value < RANDOM_INT_RANGE - (RANDOM_INT_RANGE % range)) return min + (value % range);
  }
}
