// A token domain's keys, and the progress of their rotation.

import { type Child, h, table } from "../dom.js";
import { groupDigits, t } from "../i18n.js";
import { badge, hint, meter, time } from "../ui.js";
import type { KeyVersion, Rotation, Stored } from "./model.js";

const KEYS = ["data", "index", "kek"] as const;

const number = (value: number): string => groupDigits(String(value));

/** A data key's progress is the share of the cards that it encrypts. An index key counts the cards that it has passed. */
function progress({ key, state, to, done }: Rotation, { cards, versions }: Stored): Child {
  const total = cards ?? 0;
  const moved = versions.find((one) => key === "data" && one.key === key && one.number === to)?.cards;
  const finished = Math.min(moved ?? done, total);
  // A nearly full bar is good news here, unlike that of a limit.
  const bar = meter(total > 0 ? finished / total : 0);
  bar.setAttribute("data-tone", "plain");
  return [
    badge(state === "paused" ? "warn" : "info", t(state === "paused" ? "cardsRotationPaused" : "cardsRotating", to)),
    bar,
    hint(t("cardsProgress", number(finished), number(total))),
  ];
}

function previous({ number: version, cards }: KeyVersion): Child {
  return hint(cards ? t("cardsPreviousInUse", version, number(cards)) : t("cardsPrevious", version));
}

export function keysTable(stored: Stored): Child {
  const rows = KEYS.flatMap((key): Child[][] => {
    const versions = stored.versions.filter((one) => one.key === key);
    const current = versions.find(({ state }) => state === "current");
    if (!current) return [];
    const rotation = stored.rotations.find((one) => one.key === key && one.state !== "finished");
    const atRest = h("span", "soft", t(current.number > 1 ? "cardsRotated" : "cardsNeverRotated"));
    return [
      [
        [t(`cardKey ${key}`), hint(t(`cardKeyHelp ${key}`))],
        [t("keysVersionNumber", current.number), versions.filter(({ state }) => state === "previous").map(previous)],
        time(current.created_at),
        rotation ? progress(rotation, stored) : atRest,
      ],
    ];
  });
  const headings = [t("keysKey"), t("cardsInUse"), t("keysCreatedAt"), t("cardsRotation")];
  return rows.length > 0 && [h("h3", "", t("cardsKeys")), table(headings, rows)];
}
