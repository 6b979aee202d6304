// The build adds this module to a project with workflows.
import { extendHost } from "../host.js";
import { runWorkflow } from "../workflow/turn.js";

extendHost({ replay: { runWorkflow } });
