// Puts a condition into words. A part that has no exact translation stays Cedar source.

import { locale, t } from "../i18n.js";
import { decimalOf, entityOf, itemsOf, longOf, operandSource, parts, pathOf, patternSource, source } from "./cedar.js";
import { type Field, fieldOf, hasText, ROUNDED, valueWords } from "./fields.js";
import { type Atom, boundOf, type Condition, choiceOf, type Relation } from "./logic.js";
import type { Entity, Expression } from "./model.js";
import type { Known } from "./units.js";
import { asCode, joined, named, type Phrase, say, series } from "./words.js";

type Translator = (atom: Atom, known: Known) => Phrase | undefined;

/** Maps every item, or returns undefined if one has no result or if there are none. */
function every<T, R>(all: T[] | undefined, map: (one: T) => R | undefined): R[] | undefined {
  const results = all?.map(map);
  return results?.length && results.every((one) => one !== undefined) ? results : undefined;
}

const isOneOf = (subject: Phrase, values: Phrase[], holds: boolean): Phrase =>
  holds || values.length === 1
    ? say(holds ? "s.is" : "s.isNot", subject, series(values, "s.or"))
    : say("s.isNone", subject, joined(values, t("comma")));

const COMPARE: Record<Relation, (a: number, b: number) => boolean> = {
  "<": (a, b) => a < b,
  "<=": (a, b) => a <= b,
  ">": (a, b) => a > b,
  ">=": (a, b) => a >= b,
  "==": (a, b) => a === b,
  "!=": (a, b) => a !== b,
};

/** The numbers from `first` to `last` that the atom accepts for a field. */
function accepted(atom: Atom, path: string, first: number, last: number): number[] | undefined {
  const range = Array.from({ length: last - first + 1 }, (_, index) => first + index);
  const bound = boundOf(atom);
  const choice = choiceOf(atom);
  const limit = bound?.path === path ? longOf(bound.value) : undefined;
  if (bound && limit) return range.filter((one) => COMPARE[bound.relation](one, Number(limit)));
  const values = choice?.path === path ? every(choice.values, longOf) : undefined;
  return values && range.filter((one) => values.includes(String(one)) === choice?.holds);
}

const hours: Translator = (atom) => {
  const all = accepted(atom, "context.now.hour", 0, 23) ?? [];
  const clock = (hour: number | undefined, minute: string) => `${String(hour).padStart(2, "0")}:${minute}`;
  const ends = all.filter((hour) => !all.includes(hour + 1));
  const starts = all.filter((hour) => !all.includes(hour - 1));
  const spans = starts.map((start, index) => say("s.span", clock(start, "00"), clock(ends[index], "59")));
  return all.length > 0 ? say("s.time", series(spans, "s.or")) : undefined;
};

const weekdays: Translator = (atom) => {
  const format = new Intl.DateTimeFormat(locale, { weekday: "long", timeZone: "UTC" });
  // The year 2024 began on a Monday, which is day 1 in rules.
  const days = every(accepted(atom, "context.now.weekday", 1, 7), (day) => [format.format(Date.UTC(2024, 0, day))]);
  return days && say("s.day", series(days, "s.or"));
};

const comparison: Translator = (atom, known) => {
  const bound = boundOf(atom);
  const field = fieldOf(bound?.path);
  const digits = bound && (longOf(bound.value) ?? decimalOf(bound.value));
  if (!bound || !field || !digits || digits.startsWith("-")) return undefined;
  // An argument's decimal is an amount of an asset that only contracts.toml names.
  const isArgumentAmount = field.id.startsWith("tx.args.") && !longOf(bound.value);
  const quantity = isArgumentAmount ? undefined : field.unit(digits, known, field.record);
  if (!quantity) return undefined;
  const amount = say(`s.bound ${bound.relation}`, named(quantity));
  if (field.id === "tx.total_units") return say("s.total", amount);
  const isRounded = ROUNDED.includes(field.id) && bound.relation !== "<=" && bound.relation !== ">";
  return say("s.compares", isRounded ? say("s.rounded", field.label) : field.label, amount);
};

const equality: Translator = (atom) => {
  const choice = choiceOf(atom);
  const field = fieldOf(choice?.path);
  if (!choice || !field) return undefined;
  const set = choice.values.length === 1 && choice.values[0] ? setWords(field, choice.values[0]) : undefined;
  if (set) return say(choice.holds ? "s.setIs" : "s.setIsNot", field.label, joined(set, t("comma")));
  const values = every(choice.values, (value) => valueWords(field, value));
  return values && isOneOf(field.label, values, choice.holds);
};

const setWords = (field: Field, set: Expression) => every(itemsOf(set), (value) => valueWords(field, value));

/** "key hot", "client shop" and so on. */
export function entityWords({ type, id }: Entity): Phrase | undefined {
  const key = `s.entity ${type}`;
  return type === "Key" && id === "*" ? say("s.cluster") : hasText(key) ? say(key, named(id)) : undefined;
}

const identity: Translator = (atom) => {
  const choice = choiceOf(atom);
  if (choice?.path !== "principal" && choice?.path !== "resource") return undefined;
  const values = every(every(choice.values, entityOf), entityWords);
  return values && isOneOf(say(`s.${choice.path}`), values, choice.holds);
};

const membership: Translator = ({ expression, holds }) => {
  const [operator, { left, right }] = parts(expression);
  if (operator !== "in") return undefined;
  const path = pathOf(left);
  const sets = every(itemsOf(right) ?? [right], entityOf);
  const [subject, kind] =
    path === "principal" ? [say("s.principal"), "Group" as const] : [fieldOf(path)?.label, "List" as const];
  const names = every(sets, ({ type, id }) => (type === kind ? named(id) : undefined));
  if (!subject || !names) return undefined;
  if (!holds && names.length > 1) return say(`s.inNo ${kind}`, subject, joined(names, t("comma")));
  return say(holds ? `s.in ${kind}` : `s.notIn ${kind}`, subject, series(names, "s.or"));
};

const setTest: Translator = ({ expression, holds }) => {
  const [operator, { left, right }] = parts(expression);
  if (operator !== "contains" && operator !== "containsAll" && operator !== "containsAny") return undefined;
  const isSubset = operator === "containsAll" && itemsOf(left) !== undefined;
  const [fieldSide, valueSide] =
    isSubset || (operator === "containsAny" && itemsOf(left)) ? [right, left] : [left, right];
  const field = fieldOf(pathOf(fieldSide));
  const values = field && setWords(field, operator === "contains" ? { Set: [valueSide] } : valueSide);
  if (!field || !values) return undefined;
  const kind = isSubset ? "only" : values.length === 1 ? "one" : operator === "containsAll" ? "all" : "any";
  return say(holds ? `s.has ${kind}` : `s.lacks ${kind}`, field.label, joined(values, t("comma")));
};

const pattern: Translator = ({ expression, holds }) => {
  const [operator, operands] = parts(expression);
  const field = operator === "like" ? fieldOf(pathOf(operands.left)) : undefined;
  return field && say(holds ? "s.matches" : "s.matchesNot", field.label, asCode(patternSource(operands.pattern)));
};

const flag: Translator = ({ expression, holds }) => {
  const key = `s.${holds ? "yes" : "no"} ${pathOf(expression)}`;
  return hasText(key) ? say(key) : undefined;
};

const TRANSLATORS = [hours, weekdays, comparison, equality, identity, membership, setTest, pattern, flag];

function atomWords(atom: Atom, known: Known): Phrase {
  for (const translate of TRANSLATORS) {
    const words = translate(atom, known);
    if (words) return words;
  }
  return asCode(atom.holds ? source(atom.expression) : `!${operandSource(atom.expression)}`);
}

/** A junction inside another is put in brackets. */
export function conditionWords(condition: Condition, known: Known): Phrase {
  if (!("needs" in condition)) return atomWords(condition, known);
  const isAll = condition.needs === "all";
  const inner = isAll ? { ...known, given: [...known.given, ...condition.terms] } : known;
  const term = (one: Condition) =>
    "needs" in one ? say("s.brackets", conditionWords(one, inner)) : conditionWords(one, inner);
  return joined(condition.terms.map(term), t(isAll ? "s.clauseAnd" : "s.clauseOr"));
}
