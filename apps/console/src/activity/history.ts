// The history of one request, from this node's audit log.

import type { RequestDetails } from "../api.js";
import { type Child, h, userText } from "../dom.js";
import { t, tryTranslate } from "../i18n.js";
import { card, hint, time } from "../ui.js";
import { reasonWords } from "./words.js";

type HistoryEvent = RequestDetails["story"][number];

function eventWords({ kind, who, detail }: HistoryEvent): string {
  const words =
    kind === "request.reported"
      ? (tryTranslate(`progress ${detail}`) ?? detail)
      : ["request.refused", "request.failed"].includes(kind)
        ? reasonWords(detail)
        : detail;
  return tryTranslate(kind, who, words) ?? kind;
}

export function historyCard(story: HistoryEvent[]): Child {
  const item = (event: HistoryEvent) =>
    h("li", "", userText(eventWords(event)), hint(time(event.time), " · ", t("activityLogEntry", event.leaf)));
  return story.length > 0 && card(t("history"), h("ol", "timeline", story.map(item)));
}
