// Some packages refuse to start without this global, even if they never open a connection.
import { missing } from "../runtime/missing.js";

export const WebSocket = missing("WebSocket");
