// The cards about the serving node's own machine: HSMs, replicas, backups, drills, archive and event sinks.

import { now } from "../api.js";
import { bulletList, type Child, code, definitionList, h, table } from "../dom.js";
import { formatDuration, formatList, formatRelative, groupDigits, t, tryTranslate } from "../i18n.js";
import { badge, card, columns, copyButton, empty, hint, notice, timeWithAge } from "../ui.js";
import { formatAge } from "./health.js";

interface Hsm {
  ok: boolean;
  breaker: string;
  sessions: number;
  queued: number;
  hung: number;
  signed_ms_ago: number | null;
}

interface Follower {
  behind: number;
  silent_ms: number;
  version: string;
  too_old: boolean;
}

interface Backups {
  recovery_key: string;
  same_key_peers: string[];
  has_fault: boolean;
  total: number;
  missing: number;
  not_exportable: number;
  lacking: { kind: string; name: string; state: string }[];
  obsolete: number;
  drill: { result: string; started: number | null; due: number | null };
}

interface ArchiveProgress {
  entries: number;
  archived: number;
  dropped: number;
  retention_ms: number | null;
  holds: string[];
  faults: number;
}

interface Sink {
  name: string | null;
  kind: string;
  behind: number;
  oldest: number | null;
  failing_since: number | null;
  next_try: number | null;
  paused: boolean;
}

export interface Machine {
  hsms: Hsm[];
  replicas: { followers: Follower[]; at_risk: boolean } | null;
  backups: Backups;
  archive: { progress: ArchiveProgress | null } | null;
  sinks: Sink[];
}

/** A follower that is silent for this long has stopped (`SILENT_MAX` in node/store-replica/src/status.rs). */
const FOLLOWER_SILENCE_MS = 10_000;

/** The number of a recovery key ID's hex digits that are shown. The button copies all of them. */
const KEY_ID_DIGITS = 16;

const count = (value: number) => groupDigits(String(value));

const word = (group: string, value: string) => tryTranslate(`ops ${group} ${value}`) ?? value;

const lag = (entries: number) => (entries > 0 ? t("opsEntriesBehind", count(entries)) : t("opsUpToDate"));

const askAuditor = (command: string): Child => [t("opsAuditorRuns"), code(command)];

function hsms(all: Hsm[]): HTMLElement {
  const describe = ({ ok, breaker, sessions, queued, hung, signed_ms_ago }: Hsm, index: number) => [
    h(
      "h3",
      "",
      t(index === 0 ? "opsPrimary" : "opsStandby"),
      " ",
      badge(ok ? "good" : "bad", t(ok ? "opsWorking" : "opsFailing")),
    ),
    definitionList([
      [t("opsBreaker"), word("breaker", breaker)],
      [t("opsLoad"), [t("opsHsmLoad", sessions, queued), hung > 0 && [" ", badge("bad", t("opsHsmHung", hung))]]],
      [t("opsLastSigned"), signed_ms_ago === null ? t("opsNever") : formatRelative(now() - signed_ms_ago)],
    ]),
  ];
  return card(
    t("opsHsms"),
    all.length === 0 && notice("bad", t("opsHsmSilent")),
    all.map(describe),
    all.length === 1 && hint(t("opsNoStandby")),
    (all.length === 0 || all.some(({ ok }) => !ok)) && hint(askAuditor("tally hsm status")),
  );
}

function replicas(status: Machine["replicas"]): HTMLElement {
  if (!status) return card(t("opsReplicas"), empty(t("opsNoReplicas"), t("opsNoReplicasAdvice")));
  const state = ({ silent_ms, too_old }: Follower) => {
    if (silent_ms >= FOLLOWER_SILENCE_MS)
      return [badge("bad", t("opsSilent")), hint(formatRelative(now() - silent_ms))];
    return too_old ? badge("warn", t("opsTooOld")) : badge("good", t("opsFollowing"));
  };
  const rows = status.followers.map((one, index) => [
    [t("opsFollower", index + 1), hint(t("opsVersionOf", one.version))],
    state(one),
    lag(one.behind),
  ]);
  return card(
    t("opsReplicas"),
    status.at_risk && notice("bad", t("opsDatabaseAtRisk")),
    table(
      [t("opsReplica"), t("state"), t("opsLag")],
      [[[t("opsOwner"), hint(t("opsOwnerHint"))], badge("good", t("opsServing")), ""], ...rows],
    ),
    rows.length === 0 && notice("warn", t("opsNoFollower")),
  );
}

function backups(status: Backups): HTMLElement {
  const { recovery_key, same_key_peers, has_fault, total, missing, not_exportable, lacking, obsolete } = status;
  const heading: [Child, Child] = [t("opsBackups"), h("a", { href: "#keys" }, t("opsBackupsByKey"))];
  if (!recovery_key)
    return card(
      heading,
      notice("warn", h("strong", "", t("opsNoRecoveryKey")), t("sentenceGap"), t("opsNoRecoveryKeyAdvice")),
    );
  const lackingCount = missing + not_exportable;
  const item = ({ kind, name, state }: Backups["lacking"][number]) => [
    h("a", { href: kind === "domain" || kind === "cards" ? "#cards" : `#keys/${name}` }, name),
    ` · ${word("backup", state)}`,
  ];
  const summary = t("opsBackedUpOf", count(total - lackingCount), count(total));
  return card(
    heading,
    has_fault && notice("bad", t("opsBackupFault")),
    same_key_peers.length > 0 && notice("warn", t("opsSameRecoveryKey", formatList(same_key_peers))),
    definitionList([
      [
        t("opsBackedUp"),
        total > 0
          ? [badge(lackingCount > 0 ? "warn" : "good", summary), hint(t("opsBackupUnits"))]
          : t("opsNothingToBackUp"),
      ],
      [
        t("opsNotBackedUp"),
        [
          bulletList(lacking.map(item)),
          lackingCount > lacking.length && hint(t("opsAndMore", lackingCount - lacking.length)),
        ],
      ],
      [t("opsObsolete"), obsolete > 0 ? [count(obsolete), hint(t("opsObsoleteHint"))] : t("opsNone")],
      [
        t("opsRecoveryKey"),
        h(
          "span",
          "copyable",
          code(`${recovery_key.slice(0, KEY_ID_DIGITS)}…`),
          copyButton(recovery_key, t("opsRecoveryKey")),
        ),
      ],
    ]),
    hint(t("opsBackupScope")),
    (has_fault || lackingCount > 0 || obsolete > 0) && hint(t("opsForDetails"), code("tally recovery status")),
  );
}

function drill({ drill: { result, started, due } }: Backups): HTMLElement {
  const command = code("tally recovery drill");
  if (!started) return card(t("opsDrill"), empty(t("opsNoDrill"), t("opsNoDrillAdvice"), command));
  return card(
    t("opsDrill"),
    definitionList([
      [
        t("opsLastResult"),
        badge(result === "passed" ? "good" : result === "failed" ? "bad" : "warn", word("drill", result)),
      ],
      [t("opsLastDrill"), timeWithAge(started)],
      [
        t("opsNextDrill"),
        due === null ? t("opsDrillNow") : [due < now() && [badge("warn", t("opsOverdue")), " "], timeWithAge(due)],
      ],
    ]),
    hint(t("opsNoDrillAdvice"), command),
  );
}

function archive(status: Machine["archive"]): HTMLElement {
  if (!status) return card(t("opsArchive"), empty(t("opsNoArchive"), t("opsNoArchiveAdvice")));
  if (!status.progress) return card(t("opsArchive"), notice("bad", t("opsArchiveUnknown")));
  const { entries, archived, dropped, retention_ms, holds, faults } = status.progress;
  return card(
    t("opsArchive"),
    definitionList([
      [t("state"), faults > 0 ? badge("bad", t("opsFailing")) : badge("good", t("opsNoFaults"))],
      [
        t("opsArchived"),
        [
          t("opsEntriesOf", count(archived), count(entries)),
          faults === 0 && archived < entries && hint(t("opsArchivedHint")),
        ],
      ],
      [t("opsRetention"), retention_ms === null ? t("opsKeepsAll") : formatDuration(retention_ms)],
      [t("opsOnlyArchived"), count(dropped)],
      [t("opsHeldBy"), bulletList(holds.map((hold) => word("hold", hold)))],
    ]),
    (faults > 0 || holds.length > 0) && hint(askAuditor("tally archive status")),
  );
}

function sinks(all: Sink[]): HTMLElement {
  if (all.length === 0) return card(t("opsSinks"), empty(t("opsNoSinks"), t("opsNoSinksAdvice")));
  const state = ({ paused, failing_since, next_try }: Sink) => {
    if (paused) return [badge("bad", t("opsPaused")), hint(t("opsPausedHint"))];
    if (!failing_since) return badge("good", t("opsDelivering"));
    return [
      badge("warn", t("opsFailing")),
      hint(t("opsFailingSince", formatAge(failing_since))),
      next_try !== null && next_try > now() && hint(t("opsNextTry", formatRelative(next_try))),
    ];
  };
  const rows = all.map((sink, index) => [
    [sink.name ?? t("opsSinkNumber", index + 1), hint(word("sink", sink.kind))],
    state(sink),
    [lag(sink.behind), sink.oldest !== null && hint(t("opsOldestEvent", formatAge(sink.oldest)))],
  ]);
  return card(
    t("opsSinks"),
    table([t("opsSink"), t("state"), t("opsLag")], rows),
    all.some(({ failing_since }) => failing_since) && hint(askAuditor("tally node status")),
  );
}

export const machineCards = (machine: Machine): Child => [
  columns(hsms(machine.hsms), replicas(machine.replicas)),
  columns(backups(machine.backups), drill(machine.backups)),
  columns(archive(machine.archive), sinks(machine.sinks)),
];
