// Shows the lines of an approval text in the user's language.

import { type Child, code, h, userText } from "../dom.js";
import { chainName, checksummed } from "../format.js";
import { formatList, formatTime, groupDigits, language } from "../i18n.js";
import { type Phrase, type Value, type ValueKind, word } from "./grammar.js";
import { translateMessages } from "./messages.js";
import type { Line } from "./parse.js";

/** Approval texts give these networks by name (libs/domain/src/base/chain.rs). */
const NETWORKS = new Map([
  ["bitcoin", "bip122:000000000019d6689c085ae165831e93"],
  ["bitcoin-testnet", "bip122:000000000933ea01ad0ee984209779ba"],
  ["bitcoin-testnet4", "bip122:00000000da84f2bafbbc53dee25a72ae"],
  ["bitcoin-signet", "bip122:00000008819873e925422c1ff0f99f7c"],
  ["bitcoin-regtest", "bip122:0f9188f13cb7b2c71f2a335e3a4fc328"],
  ["solana", "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp"],
  ["solana-devnet", "solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1"],
  ["solana-testnet", "solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z"],
  ["tron", "tron:728126428"],
  ["tron-shasta", "tron:2494104990"],
  ["tron-nile", "tron:3448148188"],
]);

const FORMATS: Partial<Record<ValueKind, (text: string) => string>> = {
  number: groupDigits,
  names: (text) => formatList(text.split(/, ?/)),
  address: checksummed,
  payee: checksummed,
  token: checksummed,
  chainId: (text) => chainName(NETWORKS.get(text) ?? text),
  time: (text) => formatTime(Date.parse(text)),
  unixTime: (text) => formatTime(Number(text) * 1_000),
};

const MONOSPACED: ValueKind[] = ["address", "payee", "token", "code", "path", "url", "fieldPath", "codes", "signature"];
const ISOLATED: ValueKind[] = ["text", "policyName", "finalPolicyName", "day"];

const format = ({ kind, text }: Value): string => FORMATS[kind]?.(text) ?? text;

const english = (text: string): Child => h("bdi", { lang: "en" }, text);

function renderPart(part: Phrase[number]): Child {
  if (typeof part === "string") return part;
  if (part.kind === "message") return english(part.text);
  return (MONOSPACED.includes(part.kind) ? code : ISOLATED.includes(part.kind) ? userText : String)(format(part));
}

const localized = (phrase: Phrase): Phrase => (language === "zh" ? translateMessages(phrase) : phrase);

/** A decoder's description of content, in the words of an approval text. */
export const renderMessage = (text: string): Child => localized([{ kind: "message", text }]).map(renderPart);

/** Only our own words are capitalised, never a name or a client's text. */
function sentence(line: Line): Phrase {
  const [first = "", ...rest] = localized(word(line, language));
  return [typeof first === "string" ? first.charAt(0).toUpperCase() + first.slice(1) : first, ...rest];
}

export const renderLine = (line: Line): Child =>
  line.kind === "text" ? english(line.text) : sentence(line).map(renderPart);

export const lineText = (line: Line): string =>
  sentence(line)
    .map((part) => (typeof part === "string" ? part : format(part)))
    .join("");
