#!/usr/bin/env node
// The command `oprc-sdk`. It first compiles the SDK if the package manager has not run
// `postinstall`, or if the sources have changed since then.
await import("../bootstrap/compile.js");
await import(new URL("../target/bin/main.js", import.meta.url).href);
