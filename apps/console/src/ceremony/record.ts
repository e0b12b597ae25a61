// Displays a ceremony's opening record, exception or closing record.

import { type Bytes, sha256, toHex } from "../bytes.js";
import { bulletList, type Child, code, collapsible, definitionList, h, pre, table, userText } from "../dom.js";
import { spkiOf, wordsOf } from "../fingerprint.js";
import { formatList, formatTime, t } from "../i18n.js";
import type { Closing, Exception, OpenedFile, Opening, Person, Seat } from "./signing-file.js";

/** Every script has an administrator and a witness. Its author names the other roles. */
function roleOf({ role, node }: Seat): string {
  const name = role === "administrator" || role === "witness" ? t(`ceremonyRole ${role}`) : role;
  return node ? t("roleOfNode", name, node) : name;
}

const renderDigest = async (digest: Bytes): Promise<Child> => [
  h("div", "", h("strong", "", await wordsOf(digest))),
  code(toHex(digest)),
];

const renderName = ({ name, full_name }: Person): Child => [userText(full_name), " (", userText(name), ")"];

async function renderKey({ key }: Person): Promise<Child> {
  const spki = spkiOf(key);
  return spki ? [t("passkeyFingerprint"), await renderDigest(await sha256(spki))] : code(key);
}

async function renderOpening({ time_ms, bundle, nodes, people, seats, console }: Opening): Promise<Child> {
  const row = async (person: Person) => [
    renderName(person),
    userText(formatList(seats.filter((seat) => seat.person === person.name).map(roleOf))),
    await renderKey(person),
  ];
  return [
    definitionList([
      [t("time"), formatTime(time_ms)],
      [t("shareHolders"), userText(formatList(nodes))],
      [t("policyBundle"), code(bundle)],
      [t("consolesNeeded"), String(console?.pages_needed)],
    ]),
    h("h3", "", t("participants")),
    table([t("name"), t("roles"), t("publicKey")], await Promise.all(people.map(row))),
  ];
}

async function describeAction({ action }: Exception): Promise<[string, Child][]> {
  const change = (text: string): [string, Child] => [t("deviation"), h("strong", "", userText(text))];
  if (action === "abort") return [change(t("abortRun"))];
  if ("replace" in action) {
    const { person, with: newcomer } = action.replace;
    return [
      change(t("replacePerson", person, newcomer.name)),
      [t("newcomer"), renderName(newcomer)],
      [t("publicKey"), await renderKey(newcomer)],
    ];
  }
  const { step, seats } = "skip" in action ? action.skip : action.repeat;
  return [
    change("skip" in action ? t("skipStep", step) : t("repeatStep", step, action.repeat.sets_aside.length)),
    [t("participants"), bulletList(seats.map((seat) => [userText(seat.person), ": ", userText(roleOf(seat))]))],
  ];
}

const renderException = async (exception: Exception): Promise<Child> => [
  h("h3", "", t("exceptionNumber", exception.number)),
  definitionList([
    ...(await describeAction(exception)),
    [t("givenReason"), userText(exception.reason)],
    [t("time"), formatTime(exception.time_ms)],
  ]),
];

async function renderClosing(closing: Closing): Promise<Child> {
  const { time_ms, aborted, key, exceptions, acceptances, checkpoints, files } = closing;
  const addresses = Object.entries(key?.addresses ?? {}).map(([chain, address]): [string, Child] => [
    t("rootAddress", chain),
    code(address),
  ]);
  const duties = acceptances.map(({ seat, recovery_key, recovery_share }) => [
    userText(seat.person),
    userText(roleOf(seat)),
    recovery_key && [t("shareOfRecoveryKey", recovery_share ?? "?"), " ", code(recovery_key)],
  ]);
  return [
    definitionList([
      [t("time"), formatTime(time_ms)],
      [t("filesCovered"), String(files.length)],
    ]),
    aborted && h("p", "bad", t("runAborted")),
    exceptions.length === 0 && h("p", "", t("noExceptions")),
    await Promise.all(exceptions.map(renderException)),
    key && [
      h("h3", "", t("ceremonyKey")),
      key.imported && h("p", "warn", t("keyWasImported")),
      definitionList([
        [t("name"), userText(key.name)],
        ...addresses,
        [t("publicKey"), code(key.public_key)],
        [t("keyIdentity"), code(key.identity)],
      ]),
    ],
    duties.length > 0 && [h("h3", "", t("acceptedDuties")), table([t("name"), t("roles"), t("recoveryShare")], duties)],
    h("h3", "", t("logCheckpoints")),
    definitionList(checkpoints.map(({ node, size, root }) => [node, [t("logEntries", size), " ", code(root)]])),
  ];
}

function renderBody({ record }: OpenedFile): Promise<Child> {
  if (record.kind === "opening") return renderOpening(record.body);
  return record.kind === "exception" ? renderException(record.body) : renderClosing(record.body);
}

export async function renderRecord(opened: OpenedFile): Promise<Child> {
  const { record, opening, isRehearsal } = opened;
  return [
    h("h2", "", t(`record ${record.kind}`)),
    isRehearsal ? h("p", "warn verdict", t("isRehearsal")) : h("p", "", h("strong", "", t("isRealRun"))),
    definitionList([
      [t("ceremonyTitle"), userText(opening.title)],
      [t("ceremonyKey"), userText(opening.key)],
      [t("ceremonyCluster"), userText(opening.cluster)],
      [t("ceremonyTenant"), userText(opening.tenant)],
      [t("runId"), code(opening.run)],
      [t("scriptDigest"), await renderDigest(opened.scriptDigest)],
      [t("record opening"), record.kind !== "opening" && (await renderDigest(opened.openingDigest))],
    ]),
    await renderBody(opened),
    collapsible(t("showScript"), pre(opening.script)),
    collapsible(t("showRecord"), pre(JSON.stringify(record.body, null, 2))),
    h("h3", "", t("recordDigest")),
    h("p", "", t("compareRecord")),
    h("div", "verdict", await wordsOf(opened.digest)),
    h("p", "", code(toHex(opened.digest))),
  ];
}
