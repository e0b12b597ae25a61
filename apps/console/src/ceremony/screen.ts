// The "Key ceremony" screen. It needs no login, and sends no record or signature of a record to the node.

import { call, type NodeInfo } from "../api.js";
import { fromBase64, sha256, toHex } from "../bytes.js";
import { type Child, code, download, field, fill, h, pre, StatusArea, userText } from "../dom.js";
import { isMadeBy, PASSKEY_PREFIX, spkiOf, wordsOf } from "../fingerprint.js";
import { t } from "../i18n.js";
import { create, getAssertion, parseClientData } from "../passkey.js";
import { renderRecord } from "./record.js";
import { type OpenedFile, openSigningFile, type Person, peopleOf, Refusal, type SigningFile } from "./signing-file.js";

function newPasskey(nodeInfo: NodeInfo): Child {
  const statusArea = new StatusArea();
  const result = h("div", "");
  const person = h("input", { required: "", pattern: "[A-Za-z0-9][A-Za-z0-9._\\-]{0,63}", autocapitalize: "none" });
  const submit = async () => {
    const passkey = await create(nodeInfo, `${person.value} (${t("ceremony")})`);
    // The node only checks the test signature, so that an unsuitable device is noticed before the ceremony.
    await call("enrol", { ...passkey, person: person.value, label: "ceremony", admin: false });
    const spki = fromBase64(passkey.key);
    const entry = `name = "${person.value}"\nkey = "${PASSKEY_PREFIX}${toHex(spki)}"\n`;
    const copy = statusArea.button(t("copy"), "", () =>
      navigator.clipboard.writeText(entry).then(() => statusArea.show("good", t("copied"))),
    );
    const words = h("p", "verdict", code(await wordsOf(await sha256(spki))));
    fill(result, h("p", "", t("sendCeremonyEntry")), pre(entry), copy, h("p", "", t("keepFingerprint")), words);
    statusArea.show("good", t("passkeyCreated"));
  };
  return [
    h("h2", "", t("beforeCeremony")),
    h("p", "", t("ceremonyPasskeyHelp")),
    statusArea.form([field(t("shortName"), person, "wide")], t("createPasskey"), "", submit),
    statusArea.element,
    result,
  ];
}

/** Returns the run's console settings, provided that a signature made in this console would count. */
function consolesOf(nodeInfo: NodeInfo, { opening: { cluster, console } }: OpenedFile) {
  if (cluster !== nodeInfo.cluster) throw new Refusal(t("otherCluster", cluster, nodeInfo.cluster));
  if (console?.rp_id !== nodeInfo.rp_id || !Object.values(console.pages).includes(location.origin))
    throw new Refusal(t("consoleNotListed"));
  return console;
}

/** Finds the participant whose passkey has signed the file, and throws if the signature cannot be a participant's. */
async function signerOf(opened: OpenedFile): Promise<Person | null> {
  const { file, record } = opened;
  for (const person of peopleOf(opened)) {
    const spki = spkiOf(person.key);
    const matches = spki && (await Promise.all(file.assertions.map((assertion) => isMadeBy(spki, assertion))));
    if (matches?.every(Boolean)) return person;
  }
  // An earlier exception, which the file does not contain, may have brought in the signer.
  if (record.kind === "exception" && record.body.number > 1) return null;
  throw new Refusal(t("notParticipant"));
}

function save({ record, file }: OpenedFile, signer: Person | null): void {
  const label = record.kind === "exception" ? `exception-${record.body.number}` : record.kind;
  const name = `${label}.${signer?.name ?? "passkey"}.signed-${file.assertions.length}.json`;
  download(name, "application/json", [`${JSON.stringify(file)}\n`]);
}

/** Shows who has signed the file, and what is left to do. `onSigned` receives the file with a new assertion. */
async function renderActions(
  nodeInfo: NodeInfo,
  opened: OpenedFile,
  statusArea: StatusArea,
  onSigned: (file: SigningFile) => Promise<void>,
): Promise<Child> {
  const { file, record, digest } = opened;
  const { pages, pages_needed } = consolesOf(nodeInfo, opened);
  const origins = file.assertions.map((assertion) => parseClientData(assertion).origin);
  const signer = origins.length > 0 ? await signerOf(opened) : null;
  const signedBy =
    origins.length > 0 &&
    (signer ? h("p", "", t("signedAs"), " ", userText(signer.full_name)) : h("p", "warn", t("signerUnknown")));
  const saveButton = statusArea.button(t("saveSigned"), "primary", async () => save(opened, signer));
  if (origins.length >= pages_needed) return [signedBy, h("p", "good", t("returnSignedFile")), saveButton];
  if (origins.includes(location.origin)) {
    // The addresses come from a file, so they are shown as text and not as links.
    const others = Object.values(pages).filter((origin) => !origins.includes(origin));
    const advice = h("p", "warn", t("signAtOtherConsole", origins.length, pages_needed));
    return [signedBy, advice, others.map((origin) => h("p", "", code(`${origin}/#ceremony`))), saveButton];
  }
  const sign = async () => {
    const { credential, assertions } = await getAssertion(nodeInfo, digest, file.credential ? [file.credential] : []);
    await onSigned({ ...file, credential, assertions: [...file.assertions, ...assertions] });
  };
  return [
    signedBy,
    origins.length > 0 && h("p", "warn", t("readRecordAgain")),
    h("p", "", t(`meaning ${record.kind}`)),
    statusArea.button(t(opened.isRehearsal ? "signRehearsal" : "signRecord"), "primary", sign),
  ];
}

/** The record and its buttons are one element, so that a button can never sign another record than the one above it. */
async function renderFile(nodeInfo: NodeInfo, opened: OpenedFile): Promise<HTMLElement> {
  const statusArea = new StatusArea();
  const actions = h("div", { tabindex: "-1" });
  const onSigned = async (file: SigningFile) => {
    fill(actions, await renderActions(nodeInfo, { ...opened, file }, statusArea, onSigned)).focus();
  };
  fill(actions, await renderActions(nodeInfo, opened, statusArea, onSigned));
  return h("article", { class: "card", tabindex: "-1" }, await renderRecord(opened), actions, statusArea.element);
}

export function ceremony(nodeInfo: NodeInfo): Child {
  const statusArea = new StatusArea();
  const shown = h("div", "");
  const input = h("input", { type: "file" });
  const open = async (blob: Blob) => {
    fill(shown);
    try {
      const article = await renderFile(nodeInfo, await openSigningFile(blob));
      fill(shown, article);
      article.focus();
    } catch (error) {
      // Other errors may quote the file, which could be a key that was chosen by mistake.
      throw error instanceof Refusal ? error : new Refusal(t("notSigningFile"));
    }
  };
  input.onchange = () => {
    const blob = input.files?.[0];
    if (blob) void statusArea.run(() => open(blob));
  };
  // Browsers report no change if the same file is chosen again, for example after it was overwritten.
  input.onclick = () => {
    input.value = "";
  };
  return [
    h("p", "", t("ceremonyHelp")),
    h("section", "card", newPasskey(nodeInfo)),
    h("section", "card", h("h2", "", t("duringCeremony")), field(t("signingFile"), input, "wide"), statusArea.element),
    shown,
  ];
}
