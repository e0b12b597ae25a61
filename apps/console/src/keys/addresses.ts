// A key's addresses, with QR codes and a form to derive more.

import { call } from "../api.js";
import { type Child, code, collapsible, field, fill, h, StatusArea } from "../dom.js";
import { formatList, t } from "../i18n.js";
import { icon } from "../icons.js";
import { badge, card, copyable, hint, notice } from "../ui.js";
import type { Address, KeyDetails, PathAddresses } from "./model.js";
import { qrCode } from "./qr.js";
import { mayBeFunded, networkName, withCode } from "./words.js";

/** A path without hardened steps. The node checks its depth and the size of its numbers. */
const PATH = /^m(\/(0|[1-9]\d*))*$/;

/** Keeps at most one QR code on the screen, so that a camera cannot scan another one than the user means. */
class QrCodes {
  private close = () => {};

  /** Returns the button that shows an address's QR code, and the place where it appears. */
  toggle(address: string, isOpen: boolean): [button: HTMLElement, place: HTMLElement] {
    const label = t("keysQrOf", address);
    const button = h("button", { type: "button", class: "icon-button", "aria-label": label }, icon("qr"));
    const place = h("div", "qr-place");
    const set = (isShown: boolean) => {
      button.ariaExpanded = String(isShown);
      fill(place, isShown && qrCode(address, label));
    };
    const open = () => {
      this.close();
      this.close = () => set(false);
      set(true);
    };
    button.onclick = () => (button.ariaExpanded === "true" ? set(false) : open());
    set(false);
    if (isOpen) open();
    return [button, place];
  }
}

/** The node has checksummed the address, so it is shown exactly as received. */
function addressRow(one: Address, qrCodes: QrCodes | null, isOpen: boolean): HTMLElement {
  const [button, place] = qrCodes?.toggle(one.address, isOpen) ?? [];
  return h(
    "div",
    "address-row",
    hint(networkName(one), one.kind && ` · ${t(`keyAddress ${one.kind}`)}`),
    h("div", "address-line", copyable(one.address), button),
    one.unwatched && hint(t("keysUnwatched")),
    place,
  );
}

function pathSection({ path, role, addresses }: PathAddresses, qrCodes: QrCodes | null, showsQr: boolean): Child {
  const isUsual = ({ kind, unwatched }: Address) =>
    (!unwatched || role === "treasury") && kind !== "p2pkh" && kind !== "p2sh-p2wpkh";
  const usual = addresses.filter(isUsual);
  const others = addresses.filter((one) => !isUsual(one)).map((one) => addressRow(one, qrCodes, false));
  const isWatched = addresses.every(({ unwatched }) => !unwatched);
  const title = h(
    "h3",
    "",
    t(path === "m" ? "keysRootPath" : "keysPath"),
    " ",
    code(path),
    role !== "other" && [" ", badge(role === "treasury" ? "info" : "plain", t(`keyPath ${role}`))],
  );
  return h(
    "div",
    "key-path",
    title,
    usual.map((one, index) => addressRow(one, qrCodes, showsQr && index === 0)),
    others.length > 0 && collapsible(t(isWatched ? "keysOtherBitcoin" : "keysUnwatchedBitcoin"), others),
  );
}

function deriveForm(name: string, qrCodes: QrCodes | null): Child {
  const input = h("input", { placeholder: "m/0/7", required: "", autocapitalize: "off", spellcheck: "false" });
  const status = new StatusArea();
  const result = h("div", { "aria-live": "polite" });
  const form = status.form([field(t("keysDerivePath"), input)], t("keysDerive"), "", async () => {
    // An earlier address must not stay below a path that it does not belong to.
    fill(result);
    const path = input.value.trim();
    if (!PATH.test(path)) return status.show("bad", t("keysBadPath"));
    fill(result, pathSection(await call<PathAddresses>("derive", { name, path }), qrCodes, true));
  });
  return h("div", "key-path", form, status.element, result);
}

export function addressesCard({ key, paths, has_children, treasury, network }: KeyDetails, node: string): Child {
  if (paths.length === 0) return null;
  const qrCodes = mayBeFunded(key) ? new QrCodes() : null;
  const hasMoreTreasury = treasury.some((pattern) => !paths.some(({ path }) => path === pattern));
  const notes = [
    hasMoreTreasury && hint(t("keysTreasuryPaths", formatList(treasury))),
    qrCodes && hint(withCode(t("keysConfirmAddress", node, key.name))),
  ];
  return card(
    t("keysAddresses"),
    !qrCodes && notice("bad", h("strong", "", t("keysDoNotFund"))),
    qrCodes && network === null && notice("info", withCode(t("keysUnbound"))),
    paths.map((path, index) => pathSection(path, qrCodes, index === 0)),
    has_children && deriveForm(key.name, qrCodes),
    notes.some(Boolean) && h("div", "key-notes", notes),
  );
}
