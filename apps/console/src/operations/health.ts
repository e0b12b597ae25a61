// The cluster's health as the serving node sees it, and its description in words.

import { call, now } from "../api.js";
import { formatRelative, formatTime, t, tryTranslate } from "../i18n.js";
import type { FreezeName } from "../payloads.js";

/** A condition that needs attention. `subject` and `text` are absent if the user may not see what they name. */
export interface Finding {
  kind: string;
  severity: string;
  subject: string | null;
  date_ms: number | null;
  text: string | null;
}

/** Only the serving node has `version` and `started`. A peer's `bundle` is null if it differs from this node's. */
export interface NodeStatus {
  name: string;
  role: string;
  state: string;
  bundle: number | null;
  version?: string;
  started?: number;
  edition?: number | null;
  heard?: number | null;
  clock_ms?: number | null;
}

/** A freeze in force. `key` is empty for the whole cluster. */
export type Freeze = FreezeName & { key: string; at: number };

export interface Expiry {
  at: number;
  what: string;
  name: string;
}

export interface Health {
  nodes: NodeStatus[];
  findings: Finding[];
  freezes: Freeze[];
  ends: Expiry[];
}

/** The number of frozen keys that a summary names. */
const FROZEN_NAMED_MAX = 5;

export const fetchHealth = (idle: boolean): Promise<Health> => call("nodes", {}, idle);

/** The age of a past event. The clocks of the node and this device differ slightly, so it may seem to lie ahead. */
export const formatAge = (ms: number): string => formatRelative(Math.min(ms, now()));

export const isCritical = ({ severity }: Finding): boolean => severity !== "warning";

export const nodeWord = (value: string): string => tryTranslate(`node ${value}`) ?? value;

export const scopeName = (key: string): string => (key ? t("opsKeyScope", key) : t("opsWholeCluster"));

export const expiryTitle = ({ what, name }: Expiry): string => tryTranslate(`end ${what}`, name) ?? what;

export function findingTitle({ kind, subject, date_ms }: Finding): string {
  const title = tryTranslate(`finding ${kind}`) ?? t("finding other");
  const details = [subject, date_ms && formatTime(date_ms)].filter(Boolean);
  return details.length > 0 ? t("opsWithDetails", title, details.join(t("comma"))) : title;
}

/** One line for the freezes, and one for each node that is not well. */
export function outages({ freezes, nodes }: Health): string[] {
  const scopes = [...new Set(freezes.map(({ key }) => key))].sort();
  const named = scopes.slice(0, FROZEN_NAMED_MAX).map(scopeName).join(t("comma"));
  const rest = scopes.length - FROZEN_NAMED_MAX;
  return [
    ...(scopes.length > 0 ? [rest > 0 ? t("opsFrozenAndMore", named, rest) : t("opsFrozen", named)] : []),
    ...nodes.filter(({ state }) => state !== "well").map(({ name, state }) => t("opsNodeIs", name, nodeWord(state))),
  ];
}

/** Everything that makes the cluster unhealthy, one line each. */
export const problems = (health: Health): string[] => [
  ...outages(health),
  ...health.findings.filter(isCritical).map(findingTitle),
];

export const verdict = (health: Health): "good" | "warn" | "bad" =>
  problems(health).length > 0 ? "bad" : health.findings.length > 0 ? "warn" : "good";
