// Whether keys are backed up, as far as this node knows.

import { type Child, h } from "../dom.js";
import { groupDigits, t } from "../i18n.js";
import { badge, hint, notice, type Tone } from "../ui.js";
import { withCode } from "./words.js";

const TONES = {
  missing: "bad",
  no_recovery_key: "bad",
  not_exportable: "warn",
  due: "info",
  unknown: "plain",
  backed_up: "good",
} satisfies Record<string, Tone>;

export type BackupState = keyof typeof TONES;

/** Counts of the user's keys, without pending and retired ones. */
export interface BackupSummary {
  backed_up: number;
  not_backed_up: number;
  unknown: number;
  /** The nodes that know about the unknown backups. */
  unknown_at: { node: string; url: string | null }[];
  /** This node is a witness or a new machine, and may not know all keys. */
  may_lack_keys: boolean;
}

export const backupBadge = (state: BackupState): HTMLElement =>
  badge(TONES[state], t(state === "no_recovery_key" ? "keyBackup missing" : `keyBackup ${state}`));

/** Says why a node has no confirmed backup, and what to do. `screen` is the fragment to open in that node's console. */
export function backupAdvice(state: BackupState, node: string, url: string | null, screen: string): Child {
  if (state === "backed_up" || state === "due") return null;
  const link = state === "unknown" && url && [" ", consoleLink(node, url, screen)];
  return hint(withCode(t(`keyBackupWhy ${state}`, node)), link);
}

export const consoleLink = (node: string, url: string, screen: string): HTMLElement =>
  h("a", { href: `${url}/#${screen}` }, t("keysOpenConsole", node));

/** Answers "is every key backed up?". It says yes only if that is known of every holder of every key. */
export function backupVerdict(summary: BackupSummary): HTMLElement {
  const { backed_up, not_backed_up, unknown, unknown_at, may_lack_keys } = summary;
  const total = backed_up + not_backed_up + unknown;
  const count = (value: number) => groupDigits(String(value));
  const verdict = (): [Tone, string] => {
    if (not_backed_up > 0) return ["bad", t("keysNotBackedUp", count(not_backed_up), count(total))];
    if (total === 0) return ["plain", t("keysNoneToBackUp")];
    if (unknown > 0 || may_lack_keys) return ["warn", t("keysSomeBackedUp", count(backed_up), count(total))];
    return ["good", total === 1 ? t("keysOneBackedUp") : t("keysAllBackedUp", count(total))];
  };
  const [tone, sentence] = verdict();
  const ask = unknown_at.map(({ node, url }, index) => [
    index > 0 ? t("comma") : " ",
    url ? h("a", { href: `${url}/#keys` }, node) : node,
  ]);
  return notice(
    tone,
    h("strong", "", sentence),
    unknown > 0 && [" ", t("keysUnknownBackups", count(unknown)), ask],
    may_lack_keys && [" ", t("keysMayLack")],
  );
}
