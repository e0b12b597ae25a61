// Reads expressions in Cedar's JSON policy format, and writes them as Cedar source.

import type { Entity, Expression } from "./model.js";

export type Pattern = ("Wildcard" | { Literal: string })[];

interface Operands {
  left: Expression;
  right: Expression;
  arg: Expression;
  attr: string | string[];
  pattern: Pattern;
  entity_type: string;
  in?: Expression;
  if: Expression;
  then: Expression;
  else: Expression;
}

/** An expression's operator and operands. Which operands exist depends on the operator. */
export const parts = (expression: Expression): [string, Operands] =>
  Object.entries(expression)[0] as [string, Operands];

const member = (value: unknown, name: string): unknown => (value as Record<string, unknown> | undefined)?.[name];

export const stringOf = ({ Value }: Expression): string | undefined => (typeof Value === "string" ? Value : undefined);

export const booleanOf = ({ Value }: Expression): boolean | undefined =>
  typeof Value === "boolean" ? Value : undefined;

export const longOf = ({ Value }: Expression) => member(Value, "long") as string | undefined;

export const entityOf = ({ Value }: Expression) => member(Value, "__entity") as Entity | undefined;

export const itemsOf = (expression: Expression) => expression.Set as Expression[] | undefined;

/** The digits of `decimal("1000.50")`, without needless zeros. */
export function decimalOf(expression: Expression): string | undefined {
  const [argument] = (expression.decimal as Expression[] | undefined) ?? [];
  return (argument && stringOf(argument))?.replace(/^0+(?=\d)/, "").replace(/\.0*$|(\.\d*[1-9])0+$/, "$1");
}

/** A variable with its attributes, such as "context.tx.amount". */
export function pathOf(expression: Expression): string | undefined {
  if (typeof expression.Var === "string") return expression.Var;
  const [operator, { left, attr }] = parts(expression);
  const start = operator === "." && isIdentifier(String(attr)) ? pathOf(left) : undefined;
  return start && `${start}.${attr}`;
}

const isIdentifier = (name: string): boolean => /^[A-Za-z_]\w*$/.test(name);

/** A string literal. Invisible characters are escaped, so that two values never look alike. */
export const quoted = (text: string): string =>
  `"${text.replace(/["\\]/g, "\\$&").replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (c) => `\\u{${c.codePointAt(0)?.toString(16)}}`)}"`;

export const entitySource = ({ type, id }: Entity): string => `${type}::${quoted(id)}`;

export function patternSource(pattern: Pattern): string {
  const literal = (text: string) => quoted(text).slice(1, -1).replaceAll("*", "\\*");
  return `"${pattern.map((one) => (one === "Wildcard" ? "*" : literal(one.Literal))).join("")}"`;
}

const INFIX = ["==", "!=", "<", "<=", ">", ">=", "&&", "||", "+", "-", "*", "in"];
const METHODS = ["contains", "containsAll", "containsAny", "getTag", "hasTag"];
const CONSTRUCTORS = ["decimal", "ip", "datetime", "duration"];
const NEED_BRACKETS = [...INFIX, "!", "neg", "has", "like", "is", "if-then-else"];

/** The source of an operand, in brackets unless it is a single term. */
export const operandSource = (expression: Expression): string =>
  NEED_BRACKETS.includes(parts(expression)[0]) ? `(${source(expression)})` : source(expression);

function valueSource(expression: Expression): string {
  const text = stringOf(expression);
  const entity = entityOf(expression);
  if (entity) return entitySource(entity);
  return text === undefined ? (longOf(expression) ?? JSON.stringify(expression.Value)) : quoted(text);
}

export function source(expression: Expression): string {
  const [operator, operands] = parts(expression);
  if (operator === "Value") return valueSource(expression);
  if (operator === "Var") return String(operands);
  const list = (all: Expression[]) => all.map(source).join(", ");
  if (Array.isArray(operands)) {
    if (operator === "Set") return `[${list(operands)}]`;
    if (CONSTRUCTORS.includes(operator)) return `${operator}(${list(operands)})`;
    return `${operandSource(operands[0])}.${operator}(${list(operands.slice(1))})`;
  }
  if (operator === "Record") {
    const fields = Object.entries(operands).map(([name, value]) => `${quoted(name)}: ${source(value)}`);
    return `{${fields.join(", ")}}`;
  }
  const { left, right, arg, attr } = operands;
  if (operator === "!" || operator === "neg") return `${operator === "!" ? "!" : "-"}${operandSource(arg)}`;
  if (operator === "isEmpty") return `${operandSource(arg)}.isEmpty()`;
  if (operator === "if-then-else")
    return `if ${source(operands.if)} then ${source(operands.then)} else ${source(operands.else)}`;
  const start = operandSource(left);
  if (INFIX.includes(operator)) return `${start} ${operator} ${operandSource(right)}`;
  if (METHODS.includes(operator)) return `${start}.${operator}(${source(right)})`;
  if (operator === "like") return `${start} like ${patternSource(operands.pattern)}`;
  if (operator === "is")
    return `${start} is ${operands.entity_type}${operands.in ? ` in ${operandSource(operands.in)}` : ""}`;
  const names = [attr].flat().map((name) => (isIdentifier(name) ? name : quoted(name)));
  if (operator === "has") return `${start} has ${names.join(".")}`;
  return isIdentifier(String(attr)) ? `${start}.${attr}` : `${start}[${names[0]}]`;
}
