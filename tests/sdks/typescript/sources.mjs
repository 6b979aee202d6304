// Lets Node.js run the sources of the SDK and the client, with `node --import`. Node.js removes
// their types itself, but their imports name the compiled files, which end in `.js`.
import { existsSync } from "node:fs";
import { registerHooks } from "node:module";

registerHooks({
  resolve(specifier, context, nextResolve) {
    const source = specifier.replace(/\.js$/, ".ts");
    const hasSource = specifier.startsWith(".") && existsSync(new URL(source, context.parentURL));
    return nextResolve(hasSource ? source : specifier, context);
  },
});
