// The screens that need no session: login and passkey enrolment.

import { call, fetchNodeInfo, type NodeInfo } from "./api.js";
import { contentDigest, utf8 } from "./bytes.js";
import { type Child, checkbox, checkboxField, code, field, fill, h, pre, redraw, StatusArea } from "./dom.js";
import { t } from "./i18n.js";
import { create, getAssertion } from "./passkey.js";
import { LOGIN } from "./payloads.js";

export function login(nodeInfo: NodeInfo): Child {
  const statusArea = new StatusArea();
  const logIn = async (trial?: string) => {
    const { challenge } = await fetchNodeInfo();
    await call("login", {
      challenge,
      touch: await getAssertion(nodeInfo, await contentDigest(LOGIN, utf8(challenge)), [], trial),
    });
    if (!(await fetchNodeInfo()).me) throw new Error(t("loginLost"));
    redraw();
  };
  const isTrial = nodeInfo.trial.length > 0;
  const trials = nodeInfo.trial.map((person, index) =>
    statusArea.button(t("tryAs", person), index === 0 ? "primary" : "", () => logIn(person)),
  );
  return h(
    "div",
    "card",
    isTrial && [h("p", "", t("trialHelp")), h("div", "row", trials)],
    h("p", "", t("loginHelp")),
    h(
      "div",
      "row",
      statusArea.button(t("loginWithPasskey"), isTrial ? "" : "primary", () => logIn()),
    ),
    h("p", "", h("a", { href: "#enrol" }, t("enrol"))),
    h("p", "", h("a", { href: "#ceremony" }, t("ceremony"))),
    statusArea.element,
  );
}

export function enrol(nodeInfo: NodeInfo): Child {
  const statusArea = new StatusArea();
  const result = h("div", "");
  const person = h("input", {
    required: "",
    pattern: "[A-Za-z0-9._\\-]{1,64}",
    autocapitalize: "none",
    value: nodeInfo.me?.person ?? "",
  });
  const label = h("input", { required: "", maxlength: "64" });
  const admin = checkbox();
  const submit = async () => {
    const passkey = {
      ...(await create(nodeInfo, person.value)),
      person: person.value,
      label: label.value,
      admin: admin.checked,
    };
    const { entry, words } = await call<{ entry: string; words: string }>("enrol", passkey);
    const copy = statusArea.button(t("copy"), "", () =>
      navigator.clipboard.writeText(entry).then(() => statusArea.show("good", t("copied"))),
    );
    fill(
      result,
      h("p", "", t("sendEntry")),
      pre(entry),
      copy,
      h("p", "", t("readFingerprint")),
      h("p", "verdict", code(words)),
    );
    statusArea.show("good", t("passkeyCreated"));
  };
  const inputs = [
    field(t("yourName"), person, "wide"),
    field(t("deviceName"), label, "wide"),
    checkboxField(t("iAmAdmin"), admin),
  ];
  return h(
    "div",
    "card",
    h("p", "", t("enrolHelp")),
    statusArea.form(inputs, t("createPasskey"), "primary", submit),
    statusArea.element,
    result,
  );
}
