export { CallError, MethodError } from "./errors.js";
export { cancelTimer, expire, functions, message, remote, timer } from "./calls.js";
export { config, context, emit, socket } from "./context.js";
export { FieldList } from "./field_list.js";
export { FieldMap } from "./field_map.js";
export { find } from "./query.js";
