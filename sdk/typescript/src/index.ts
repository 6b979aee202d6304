export { CallError, MethodError, StepError } from "./errors.js";
export { cancelTask, cancelTimer, expire, functions, message, remote, request, task, timer } from "./calls.js";
export { config, context, emit, publish, socket } from "./context.js";
export { FieldList } from "./field_list.js";
export { FieldMap } from "./field_map.js";
export { find } from "./query.js";
export { cancelWorkflow, cancelWorkflows, signal } from "./workflow.js";
