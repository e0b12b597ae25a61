// Rewrites a condition so that only its simplest parts are negated, and recognises those parts.

import { booleanOf, itemsOf, parts, pathOf } from "./cedar.js";
import type { Expression } from "./model.js";

/** A part without `&&`, `||` or `!`, which must be true or, if `holds` is false, false. */
export interface Atom {
  expression: Expression;
  holds: boolean;
}

export interface Junction {
  needs: "all" | "any";
  terms: Condition[];
}

export type Condition = Atom | Junction;

/** Moves negations inwards by De Morgan's laws, and merges nested junctions of one kind. */
export function normalize(expression: Expression, holds: boolean): Condition {
  const [operator, { left, right, arg }] = parts(expression);
  if (operator === "!") return normalize(arg, !holds);
  const constant = operator === "==" || operator === "!=" ? booleanOf(right) : undefined;
  if (constant !== undefined) return normalize(left, holds === (constant === (operator === "==")));
  if (operator !== "&&" && operator !== "||") return { expression, holds };
  const needs = (operator === "&&") === holds ? "all" : "any";
  return { needs, terms: [left, right].flatMap((side) => termsOf(normalize(side, holds), needs)) };
}

export const termsOf = (condition: Condition, needs: Junction["needs"]): Condition[] =>
  "needs" in condition && condition.needs === needs ? condition.terms : [condition];

/** The test whether a field equals one of some values. */
export interface Choice {
  path: string;
  values: Expression[];
  holds: boolean;
}

export function choiceOf({ expression, holds }: Atom): Choice | undefined {
  const [operator, { left, right }] = parts(expression);
  if (operator === "contains") {
    const values = itemsOf(left);
    const path = pathOf(right);
    return values?.length && path ? { path, values, holds } : undefined;
  }
  if (operator !== "==" && operator !== "!=") return undefined;
  const [path, value] = pathOf(left) ? [pathOf(left), right] : [pathOf(right), left];
  return path ? { path, values: [value], holds: holds === (operator === "==") } : undefined;
}

export type Relation = "<" | "<=" | ">" | ">=" | "==" | "!=";

/** A comparison, with the field on the left. */
export interface Bound {
  path: string;
  relation: Relation;
  value: Expression;
}

const OPPOSITE = { "<": ">=", "<=": ">", ">": "<=", ">=": "<", "==": "!=", "!=": "==" } as const;
const MIRRORED = { "<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "==", "!=": "!=" } as const;
const DECIMAL_METHODS: Record<string, Relation> = {
  lessThan: "<",
  lessThanOrEqual: "<=",
  greaterThan: ">",
  greaterThanOrEqual: ">=",
};

export function boundOf({ expression, holds }: Atom): Bound | undefined {
  const [operator, operands] = parts(expression);
  const written = operator in OPPOSITE ? (operator as Relation) : DECIMAL_METHODS[operator];
  if (!written) return undefined;
  const [left, right] = Array.isArray(operands) ? operands : [operands.left, operands.right];
  const relation = holds ? written : OPPOSITE[written];
  const leftPath = pathOf(left);
  const rightPath = pathOf(right);
  if (leftPath) return { path: leftPath, relation, value: right };
  return rightPath ? { path: rightPath, relation: MIRRORED[relation], value: left } : undefined;
}
