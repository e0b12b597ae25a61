// Translates the decoders' descriptions inside an approval text. They are parsed like the rest of that text, because
// the browser must show what it signs. All other messages have codes (../coded). No DOM code.

import { bitcoin } from "../text/decoders/bitcoin.js";
import { compound } from "../text/decoders/compound.js";
import { evm } from "../text/decoders/evm.js";
import { solana } from "../text/decoders/solana.js";
import { tron } from "../text/decoders/tron.js";
import { Grammar, type Phrase, word } from "./grammar.js";

/** Each group has a rule of its own name for whole messages. Tron is first, so that no other shape can match a memo. */
const GROUPS = { tron, bitcoin, evm, solana, compound };

export const MESSAGE_RULES = Object.keys(GROUPS);

export const messages = new Grammar(Object.assign({}, ...Object.values(GROUPS)));

/** Replaces each message in a phrase with its Chinese wording. An unknown one remains a value of the kind `message`. */
export const translateMessages = (phrase: Phrase): Phrase =>
  phrase.flatMap((part) => {
    if (typeof part === "string" || (part.kind !== "message" && part.kind !== "clause")) return [part];
    const match = messages.match(MESSAGE_RULES, part.text);
    return match ? translateMessages(word(match, "zh")) : [{ kind: "message", text: part.text }];
  });
