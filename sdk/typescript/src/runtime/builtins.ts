// QuickJS creates a built-in function when it is first read, which would be in each call. This
// module reads them all before the snapshot. It runs no getter.

const read = (object: unknown) => Object.getOwnPropertyDescriptors(Object(object));

for (const { value } of Object.values(read(globalThis))) {
  read(read(value).prototype?.value);
}
for (const iterable of [[], "", new Map(), new Set()]) {
  read(Object.getPrototypeOf(iterable[Symbol.iterator]()));
}
