// Translates the node's English about a policy into Chinese. No DOM code: test/change-texts.mjs runs it in Node.
//
// Unlike the lines of an approval text (approvals/grammar.ts), these texts nest, and have a payee's name in the middle.
// So every reading of a text is tried, and a text with two readings is not translated.

import { changes } from "../text/policy-changes.js";
import { outcomes, splits } from "../text/policy-drafts.js";
import { warnings } from "../text/policy-warnings.js";

/**
 * Named lists of patterns with their translations. In a pattern, `{x}` is a value or a rule, `{x+}` is a list of them,
 * and `{x*}` is a list that the node shortens. In a translation, `{0}` is the pattern's first slot.
 */
export type Rules = Record<string, [pattern: string, chinese: string][]>;

export const rules: Rules = { ...changes, ...splits, ...outcomes, ...warnings };

/** Each of these values has only one possible end. */
const TOKENS = {
  number: /\d+(?:\.\d+)?/y,
  name: /[\w.-]+/y,
  // The node writes "none" for a client without groups.
  group: /(?!none\))[\w.-]+/y,
  ruleIds: /[\w.-]+(?:,[\w.-]+)*/y,
  file: /[\w./-]+/y,
  code: /(?!\.\.\.)[^\s,;()]+/y,
  url: /\S+?(?=[,;]? |\)?$)/y,
  fingerprint: /[a-z]+(?: [a-z]+){5}/y,
  reason: /[A-Z][A-Z_]+/y,
  // Rust escapes the quotes in a label.
  quoted: /(?<=")(?:[^"\\]|\\.)*/y,
  literal: /(?<=`)[^`]*/y,
  // An error in a bundle's file, up to the parenthesis that ends the text.
  english: /.+(?=\)$)/sy,
};

/** A part of the English text that is shown unchanged. A `payee` is a payee's name. */
export interface Value {
  kind: keyof typeof TOKENS | "payee";
  text: string;
}

/** Our own words, and the values between them. */
export type Translation = (string | Value)[];

/** The translations from one position, by the position at which they end. Null stands for several that differ. */
type Readings = Map<number, Translation | null>;

/** `NAME_MAX_CHARS` of policy/src/bundle/lists.rs. A character can take two code units. */
const PAYEE_NAME_MAX = 2 * 140;

/** `LISTED_ENTRIES_MAX` of policy/src/diff.rs. */
const LISTED_MAX = 3;

const [COMMA, ELLIPSIS] = [", ", ", ..."];

/** The items of these lists are clauses, which have commas of their own. */
const CLAUSES = ["naming", "change"];

/** Addresses and accounts that nodes refuse in a payee's name (policy/src/bundle/lists/detect.rs). */
const REFUSED_IN_NAMES = [
  /0x[\da-fA-F]{40}/,
  /[A-Z]{2}\d\d(?=(?:[A-Z]*\d){8})[A-Z\d]{11,30}/,
  /(?![A-Za-z]{2}\d\d)(?=[A-Za-z]*\d)[A-Za-z\d]{26,}/,
  /other:\S+\/\S+/,
];

/** A name must end before this, which makes a list of names unambiguous. */
const NEXT_ENTRY = new RegExp(` (?:${REFUSED_IN_NAMES.map(({ source }) => source).join("|")})(?![^\\s,;)])`);

const SLOT = /\{(\w+[+*]?)\}/;

const plain = (all: Translation) => all.map((part) => (typeof part === "string" ? part : `\0${part.text}\0`)).join("");

function add(readings: Readings, end: number, found: Translation | null): void {
  const known = readings.get(end);
  readings.set(end, known === undefined || (known && found && plain(known) === plain(found)) ? found : null);
}

class Reader {
  private readonly known = new Map<string, Readings>();

  constructor(private readonly text: string) {}

  read(slot: string, start: number): Readings {
    const key = `${slot} ${start}`;
    const readings = this.known.get(key) ?? this.readAnew(slot, start);
    this.known.set(key, readings);
    return readings;
  }

  private readAnew(slot: string, start: number): Readings {
    if (/[+*]$/.test(slot)) return this.list(slot.slice(0, -1), start, slot.endsWith("*"));
    if (slot === "payee") return this.payeeNames(start);
    const readings: Readings = new Map();
    if (Object.hasOwn(TOKENS, slot)) {
      const kind = slot as keyof typeof TOKENS;
      TOKENS[kind].lastIndex = start;
      const text = TOKENS[kind].exec(this.text)?.[0];
      return text === undefined ? readings : readings.set(start + text.length, [{ kind, text }]);
    }
    const patterns = rules[slot];
    if (!patterns) throw new Error(`no rule is named ${slot}`);
    for (const [pattern, chinese] of patterns)
      this.match(pattern.split(SLOT), start, [], (end, slots) => {
        const fill = (piece: string, index: number) => (index % 2 ? (slots[Number(piece)] ?? []) : piece);
        add(readings, end, slots.includes(null) ? null : chinese.split(SLOT).flatMap(fill));
      });
    return readings;
  }

  /** `pieces` alternate between fixed words and slots. */
  private match(
    [words = "", slot, ...pieces]: string[],
    start: number,
    slots: (Translation | null)[],
    found: (end: number, slots: (Translation | null)[]) => void,
  ): void {
    if (!this.text.startsWith(words, start)) return;
    if (slot === undefined) found(start + words.length, slots);
    else
      for (const [end, one] of this.read(slot, start + words.length)) this.match(pieces, end, [...slots, one], found);
  }

  private list(item: string, start: number, isShortened: boolean): Readings {
    const [all, separator]: [Readings, string] = [new Map(), CLAUSES.includes(item) ? "；" : "、"];
    let lists = this.read(item, start);
    for (let count = 1; lists.size > 0; count++) {
      const longer: Readings = new Map();
      for (const [end, list] of lists) {
        add(all, end, list);
        if (isShortened && count === LISTED_MAX) {
          if (this.text.startsWith(ELLIPSIS, end)) add(all, end + ELLIPSIS.length, list && [...list, "……"]);
        } else if (this.text.startsWith(COMMA, end))
          for (const [next, one] of this.read(item, end + COMMA.length))
            add(longer, next, list && one && [...list, separator, ...one]);
      }
      lists = longer;
    }
    return all;
  }

  /** A name can end anywhere before a semicolon, which nodes refuse in names. */
  private payeeNames(start: number): Readings {
    const readings: Readings = new Map();
    const [rest = ""] = this.text.slice(start).split(";", 1);
    const next = NEXT_ENTRY.exec(rest)?.index ?? rest.length;
    for (let length = 1; length <= Math.min(next, PAYEE_NAME_MAX); length++) {
      const text = rest.slice(0, length);
      // Otherwise every shortened list of names would have two readings.
      const isShortened = text.endsWith(ELLIPSIS) && !text.slice(0, -ELLIPSIS.length).includes(COMMA);
      if (!isShortened) readings.set(start + length, [{ kind: "payee", text }]);
    }
    return readings;
  }
}

/** The kinds of text that the node sends. Each is the name of a rule. */
export type TextKind = "description" | "deferred" | "interruption" | "outcome" | "warning";

/** Returns null if the text is unknown, or can be read in two ways. */
export const translate = (kind: TextKind, english: string): Translation | null =>
  new Reader(english).read(kind, 0).get(english.length) ?? null;
