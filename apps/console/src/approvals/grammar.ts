// Matches lines of an approval text against their known shapes, and words them in English or Chinese. No DOM code.

/**
 * A shape: a pattern as nodes write it, its Chinese wording, and its English wording if that differs from the pattern.
 * In a pattern, `{name}` stands for a value or a rule, and `{name?}` for an optional one. In a wording, `{0}` stands for
 * the pattern's first slot.
 */
export type Shape = [pattern: string, chinese: string, english?: string];

/** Named lists of shapes. The first shape that matches applies. */
export type Rules = Record<string, Shape[]>;

const ADDRESS = "[^\\s,()]+";

/** The kinds of value. `text` is anything that a client wrote: it is never parsed further, and never changed. */
const VALUES = {
  number: "\\d+(?:\\.\\d+)?",
  id: "\\d+",
  name: "[\\w.-]+",
  symbol: "[\\w.-]+",
  names: "[\\w.-]+(?:, ?[\\w.-]+)*",
  code: "[^\\s,]+",
  url: "\\S+",
  path: "m(?:/\\d+['h]?)*",
  address: ADDRESS,
  payee: ADDRESS,
  token: ADDRESS,
  chainId: "[\\w:-]+",
  time: "\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d\\.\\d{3}Z",
  unixTime: "\\d{1,10}",
  day: "\\d{4}-\\S+",
  // The admins choose it, so it may be followed by other slots.
  policyName: ".+?",
  // Greedy, so that a client's text cannot end early by imitating the words that follow it.
  text: ".*",
  // A name in a payment file ends with a parenthesis. Only a line that ends otherwise surely has a name from the policy.
  finalPolicyName: ".*[^)]",
  // A decoder's message at the end of a text. See messages.ts.
  message: ".*",
  // A decoder's message that other words follow. It has no quotation marks, so it cannot end inside a client's text.
  clause: '[^`"]+?',
  codes: "[^\\s,]+(?:, [^\\s,]+)*?",
  signature: "\\S+",
  fieldPath: "[\\w$.[\\]]+",
};

export type ValueKind = keyof typeof VALUES;

export interface Value {
  kind: ValueKind;
  text: string;
}

/** A text that matched a shape of the rule `kind`. An optional slot that is absent is null. */
export interface Match {
  kind: string;
  text: string;
  shape: Shape;
  slots: (Match | Value | null)[];
}

/** Our own words, and the values between them. */
export type Phrase = (string | Value)[];

const SLOT = /\{(\w+\??)\}/;

const isValueKind = (name: string): name is ValueKind => Object.hasOwn(VALUES, name);

export class Grammar {
  private readonly compiled = new Map<string, { shape: Shape; slots: string[]; regex: RegExp }[]>();

  constructor(readonly rules: Rules) {}

  private shapes(rule: string): Shape[] {
    const shapes = this.rules[rule];
    if (!shapes) throw new Error(`no rule is named ${rule}`);
    return shapes;
  }

  private source(pattern: string, group: "(" | "(?:"): string {
    const piece = (text: string, index: number) => {
      if (index % 2 === 0) return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
      const name = text.replace("?", "");
      const choices = isValueKind(name) ? [VALUES[name]] : this.shapes(name).map(([one]) => this.source(one, "(?:"));
      return `${group}${choices.join("|")})${text.endsWith("?") ? "?" : ""}`;
    };
    return pattern.split(SLOT).map(piece).join("");
  }

  private compile(rule: string) {
    const compiled =
      this.compiled.get(rule) ??
      this.shapes(rule).map((shape) => ({
        shape,
        slots: shape[0].split(SLOT).flatMap((text, index) => (index % 2 ? [text.replace("?", "")] : [])),
        regex: new RegExp(`^${this.source(shape[0], "(")}$`, "s"),
      }));
    this.compiled.set(rule, compiled);
    return compiled;
  }

  /** Matches the whole of `text` against the first of these rules that has a shape for it. */
  match(rules: readonly string[], text: string): Match | null {
    for (const kind of rules)
      for (const { shape, slots, regex } of this.compile(kind)) {
        const groups = regex.exec(text);
        if (!groups) continue;
        const slot = (name: string, index: number) => {
          const part = groups[index + 1];
          if (part === undefined) return null;
          return isValueKind(name) ? { kind: name, text: part } : this.match([name], part);
        };
        return { kind, text, shape, slots: slots.map(slot) };
      }
    return null;
  }
}

/** The outermost parts of a match that are of one of these kinds, in order. */
export function find(match: Match | Value | null, ...kinds: string[]): (Match | Value)[] {
  if (!match) return [];
  if (kinds.includes(match.kind)) return [match];
  return "slots" in match ? match.slots.flatMap((slot) => find(slot, ...kinds)) : [];
}

export function word(match: Match | Value | null, language: "en" | "zh"): Phrase {
  if (!match) return [];
  if (!("slots" in match)) return [match];
  const [pattern, chinese, english] = match.shape;
  const wording = language === "zh" ? chinese : english;
  const slotAt = (text: string, index: number) => match.slots[wording === undefined ? index >> 1 : Number(text)];
  return (wording ?? pattern)
    .split(SLOT)
    .flatMap((text, index) => (index % 2 ? word(slotAt(text, index) ?? null, language) : text ? [text] : []));
}
