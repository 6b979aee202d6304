// The build adds this module to a project that uses `socket`.
import * as connections from "oprc:odgm/connections@0.1.0";

import { extendHost } from "../host.js";

extendHost({ connections });
