// One key: its addresses, balances, holders and history.

import { linkToActivity } from "../activity/filters.js";
import { ApiError, call, type Session } from "../api.js";
import { type Child, definitionList, h, table, userText } from "../dom.js";
import { chainName } from "../format.js";
import { t } from "../i18n.js";
import { badge, card, columns, empty, hint, notice, time, timeWithAge } from "../ui.js";
import { addressesCard } from "./addresses.js";
import { backupAdvice, backupBadge } from "./backups.js";
import { balancesCard } from "./balances.js";
import type { Holder, KeyDetails } from "./model.js";
import { schemeName, stateBadge, stateOf, typeName, withCode } from "./words.js";

const hasLostShare = ({ share }: Holder): boolean => share !== "" && share !== "opens";

const isAvailable = (holder: Holder): boolean => holder.barred === "" && !hasLostShare(holder);

function holderState({ share, barred }: Holder): Child {
  const lost = share !== "" && share !== "opens" && badge("bad", t(`keyShare ${share}`));
  const excluded = barred !== "" && badge(barred === "bundle" ? "warn" : "bad", t(`keyHolder ${barred}`));
  return lost || excluded ? [excluded, " ", lost] : badge("good", t("keysReachable"));
}

function holdersCard({ key, holders }: KeyDetails, thisNode: string): Child {
  if (key.backup === null) return null;
  const needed = key.threshold?.[0] ?? 1;
  const available = holders.filter(isAvailable).length;
  const row = (holder: Holder): Child[] => {
    const { node, url, backup } = holder;
    const isOld = backup === "backed_up" && holder.barred === "away";
    return [
      [h("span", "nowrap", node), node === thisNode && hint(t("keysThisNode"))],
      holderState(holder),
      backup && [
        backupBadge(backup),
        backupAdvice(backup, node, node === thisNode ? null : url, `keys/${key.name}`),
        isOld && hint(t("keysLastReported")),
      ],
    ];
  };
  return card(
    t("keysHolders"),
    hint(key.threshold ? t("keysNeeds", ...key.threshold, available) : t("keysOnlyHome", key.home ?? "")),
    available < needed && notice("bad", t("keysTooFewHolders")),
    table([t("keysNode"), t("state"), t("keysBackup")], holders.map(row)),
  );
}

function factsCard({ key, details: { epoch, shares_since }, network }: KeyDetails): Child {
  const isRefreshed = epoch !== undefined && epoch > 1;
  const refresh = key.backup && shares_since && (isRefreshed ? timeWithAge(shares_since) : t("keysNeverRefreshed"));
  return card(
    t("keysDetails"),
    definitionList([
      [t("keysTenant"), userText(key.tenant)],
      [t("keysType"), typeName(key)],
      [t("keysAlgorithm"), schemeName(key)],
      [t("keysPurpose"), t(`keyPurpose ${key.purpose}`)],
      [t("keysNetwork"), network && chainName(network)],
      [t("keysOrigin"), key.imported ? [t("keysImported"), hint(t("keysImportedRisk"))] : t("keysCreated")],
      [t("keysCeremony"), key.threshold && t(`keyCeremony ${key.ceremony ?? "none"}`)],
      [t("keysEpoch"), epoch !== undefined && [String(epoch), hint(t("keysEpochHelp"))]],
      [t("keysLastRefresh"), refresh || null],
    ]),
  );
}

function versionsCard({ details: { versions = [], version_count = 0 } }: KeyDetails): Child {
  const rows = versions.map(({ number, state, created_at }) => [
    t("keysVersionNumber", number),
    badge(state === "enabled" ? "good" : state === "pending-destruction" ? "warn" : "plain", t(`keyVersion ${state}`)),
    time(created_at),
  ]);
  return (
    rows.length > 0 &&
    card(
      t("keysVersions"),
      table([t("keysVersion"), t("state"), t("keysCreatedAt")], rows),
      version_count > rows.length && hint(t("keysNewestVersions", rows.length, version_count)),
    )
  );
}

function heading({ key }: KeyDetails): Child {
  const state = stateOf(key);
  const makesPayments = key.purpose === "transaction" || key.purpose === "raw";
  const activity = linkToActivity(makesPayments ? "payment" : "other", { key: key.name });
  return [
    h(
      "div",
      "key-head",
      h("h2", "", userText(key.name)),
      stateBadge(key),
      key.backup && backupBadge(key.backup),
      h("a", { class: "button small", href: activity }, t("keysActivity")),
    ),
    state !== "active" && notice(state === "frozen" ? "bad" : "warn", withCode(t(`keyStateHelp ${state}`))),
  ];
}

export async function keyDetail(session: Session, name: string): Promise<Child> {
  const back = h("a", { class: "key-back", href: "#keys" }, t("keysBack"));
  const found = await call<KeyDetails>("key", { name }).catch((error: unknown) => {
    if (error instanceof ApiError && error.body.reason === "KEY_NOT_FOUND") return null;
    throw error;
  });
  if (!found) return [back, h("div", "card", empty(t("keysNotFound"), t("keysNotFoundAdvice")))];
  const addresses = addressesCard(found, session.node);
  const holders = holdersCard(found, session.node);
  const [first, second] = addresses
    ? [addresses, [balancesCard(found.key), holders, factsCard(found)]]
    : [factsCard(found), [balancesCard(found.key), holders, versionsCard(found)]];
  return [back, heading(found), columns(h("div", "", first), h("div", "", second))];
}
