// Health, backups and expiry dates. A state that is not known is never shown as good.

import { call, type Session } from "../api.js";
import { type Child, h, userText } from "../dom.js";
import { formatRelative, groupDigits, t } from "../i18n.js";
import type { BackupSummary } from "../keys/backups.js";
import { expiryTitle, findingTitle, type Health, problems, verdict } from "../operations/health.js";
import { badge, card, hint, stat, type Tone, time } from "../ui.js";
import { failure, type Part } from "./parts.js";

export interface Summary {
  backups: BackupSummary;
  proposals: { version: number; state: string; due: number }[];
  version: number;
  /** The active bundle's expiry. A development bundle that is read from a directory has none. */
  until: number | null;
}

/** The most lines in a card. Operations has the others. */
const LINES_SHOWN = 4;

/** A date is marked this long before it, as the node warns about the bundle. */
const SOON_MS = 8 * 86_400_000;

export const fetchSummary = (idle: boolean): Promise<Summary> => call("overview", {}, idle);

const operationsLink = (): Child => h("a", { href: "#nodes" }, t("nodes"));

export function backupStat({ value }: Part<Summary>): Child {
  const show = (figure: string, detail: string, tone?: Tone) =>
    stat("#keys", t("overviewBackups"), figure, detail, tone);
  if (!value) return show(t("overviewUnknown"), t("overviewNoAnswer"));
  const { backed_up, not_backed_up, unknown, may_lack_keys } = value.backups;
  const all = backed_up + not_backed_up + unknown;
  if (all === 0) return null;
  const count = (keys: number) => groupDigits(String(keys));
  const detail = t("overviewKeysBackedUp", count(backed_up), count(all));
  if (not_backed_up > 0) return show(t("overviewNotBackedUp", count(not_backed_up)), detail, "bad");
  if (unknown > 0) return show(t("overviewBackupsUnknown", count(unknown)), detail, "warn");
  if (may_lack_keys) return show(t("overviewUnknown"), t("overviewMayLackKeys"), "warn");
  return show(t("overviewAllBackedUp"), detail, "good");
}

export function healthStat({ value }: Part<Health>): Child {
  if (!value) return stat("#nodes", t("overviewHealth"), t("overviewUnknown"), t("overviewNoAnswer"), "warn");
  const tone = verdict(value);
  const ready = value.nodes.filter(({ state }) => state === "well").length;
  const detail = t("overviewNodesReady", ready, value.nodes.length);
  return stat("#nodes", t("overviewHealth"), t(`overview ${tone}`), detail, tone);
}

export function healthCard({ node }: Session, { value, error }: Part<Health>): Child {
  const heading: [Child, Child] = [t("overviewHealth"), operationsLink()];
  if (!value) return card(heading, failure(error));
  const line = (tone: Tone, label: string) => (text: string) =>
    h("li", "split", userText(text), " ", badge(tone, label));
  const warnings = value.findings.filter(({ severity }) => severity !== "critical").map(findingTitle);
  const lines = [
    ...[...new Set(problems(value))].map(line("bad", t("overviewProblem"))),
    ...[...new Set(warnings)].map(line("warn", t("overviewWarning"))),
  ];
  const more = lines.length > LINES_SHOWN && h("li", "soft", t("overviewMore", lines.length - LINES_SHOWN));
  const nodes = value.nodes.map(({ name, state }) => h("li", "", badge(state === "well" ? "good" : "bad", name)));
  return card(
    heading,
    lines.length > 0 && h("ul", "items", lines.slice(0, LINES_SHOWN), more),
    hint(t(lines.length > 0 ? "overviewSeenBy" : "overviewNoProblems", node)),
    h("ul", "nodes", nodes),
  );
}

export function expiriesCard(session: Session, summary: Part<Summary>, health: Part<Health> | null): Child {
  const line = (title: string, at: number) => {
    const tone = at <= session.time ? "bad" : at < session.time + SOON_MS ? "warn" : "plain";
    return h("li", "split", h("div", "", userText(title), h("div", "soft", time(at))), badge(tone, formatRelative(at)));
  };
  const others = (health?.value?.ends ?? []).filter(({ what }) => what !== "bundle");
  const dates = others.slice(0, LINES_SHOWN).map((end) => ({ title: expiryTitle(end), at: end.at }));
  const { value } = summary;
  if (value?.until) dates.push({ title: t("overviewBundle", value.version), at: value.until });
  const lines = dates.sort((a, b) => a.at - b.at).map(({ title, at }) => line(title, at));
  const more = others.length > LINES_SHOWN && h("li", "soft", t("overviewMore", others.length - LINES_SHOWN));
  const error = summary.error ?? health?.error;
  return card(
    t("overviewExpiries"),
    error !== undefined && failure(error),
    lines.length > 0 && h("ul", "items", lines, more),
    value?.until === null && hint(t("overviewNoExpiry")),
    health?.value && others.length === 0 && hint(t("overviewNoOtherDates")),
  );
}
