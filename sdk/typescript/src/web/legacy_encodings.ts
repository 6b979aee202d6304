// Lets `TextDecoder` read UTF-16 and the encodings with one byte for a character.
import { TextDecoder } from "@exodus/bytes/encoding-lite.js";

import { legacy } from "../runtime/encoding.js";

legacy.Decoder = TextDecoder;
