// Says what a node's log lacks, beside the figures that come from it.

import type { Coverage } from "./api.js";
import { type Child, h } from "./dom.js";
import { formatList, formatTime, t } from "./i18n.js";
import { notice } from "./ui.js";

/** The most downtimes that are named one by one. Older ones are shown as one period. */
const NAMED_MAX = 3;

/** The gaps from `since` on. Retention is no gap in totals, so the caller deals with it. */
export function gaps({ node, witness, downtimes, missing_until }: Coverage, since = 0): string[] {
  const all = downtimes.filter(({ until }) => since < until);
  const named = all.slice(-NAMED_MAX).map((one, index) => (index === 0 ? { ...one, since: all[0]?.since ?? 0 } : one));
  const periods = named.map((one) => `${formatTime(one.since)} – ${formatTime(one.until)}`);
  return [
    missing_until !== null && since <= missing_until && t("gapJoined", node, formatTime(missing_until)),
    witness && t("gapWitness", node),
    periods.length > 0 && t("gapDown", node, formatList(periods)),
  ].filter((sentence) => sentence !== false);
}

export const gapNotice = (sentences: string[]): Child =>
  sentences.length > 0 &&
  notice(
    "warn",
    [...sentences, t("gapRemedy")].map((sentence) => h("div", "", sentence)),
  );
