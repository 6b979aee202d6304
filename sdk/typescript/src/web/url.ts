export { URL, URLSearchParams } from "whatwg-url";

// The published declarations are for version 13, which has no `parse`.
declare module "whatwg-url" {
  namespace URL {
    function parse(url: string, base?: string): URL | null;
  }
}
