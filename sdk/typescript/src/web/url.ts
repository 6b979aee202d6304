// whatwg-url stays at version 14: version 17 accepts hosts such as `xn--a`, which would change what
// the replay of a waiting workflow sees.
export { URL, URLSearchParams } from "whatwg-url";

// The published declarations are for version 13, which has no `parse`.
declare module "whatwg-url" {
  namespace URL {
    function parse(url: string, base?: string): URL | null;
  }
}
