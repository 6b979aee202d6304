// The globals of a component besides those of ECMAScript are those of a worker. docs/reference/javascript.md lists the missing ones.
/// <reference lib="webworker" />
/// <reference lib="webworker.iterable" />
/// <reference lib="webworker.asynciterable" />
