export { Blob, File } from "./blob.js";
export { FormData } from "./form_data.js";
