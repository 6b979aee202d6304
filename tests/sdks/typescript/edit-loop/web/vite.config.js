import { oprc } from "oprc-client/vite";

export default { plugins: [oprc({ site: "Site" })] };
