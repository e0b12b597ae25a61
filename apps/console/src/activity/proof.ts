// The download of a signature's proof (docs/integrate/proofs.md). The node decides who may have it.

import { type ActivityEntry, call } from "../api.js";
import { fromBase64 } from "../bytes.js";
import { type Child, download, h, pre, StatusArea } from "../dom.js";
import { formatError, t } from "../i18n.js";
import { card, hint } from "../ui.js";

type Offer = "with_intent" | "without_intent" | "not_confirmed" | "operators_only" | "client_only";

function content({ tenant, id, client }: ActivityEntry, offer: Offer): Child {
  if (offer !== "with_intent" && offer !== "without_intent") return h("p", "soft", t(`proof ${offer}`, client));
  const status = new StatusArea();
  const name = `${id}.tlog-proof`;
  const fetchFiles = () => call<{ proof: string; intent: string | null }>("proof", { tenant, id });
  // Browsers ask before one click saves several files, so each file has a button.
  const saveProof = async () => download(name, "application/octet-stream", [(await fetchFiles()).proof]);
  const saveIntent = async () => {
    const { intent } = await fetchFiles();
    if (!intent) throw new Error(t("ACL"));
    download(`${name}.intent`, "application/octet-stream", [fromBase64(intent)]);
  };
  const hasIntent = offer === "with_intent";
  return [
    h("p", "", t("proofHelp")),
    h(
      "div",
      "row",
      status.button(t("proofDownload"), "", saveProof),
      hasIntent && status.button(t("proofIntent"), "", saveIntent),
    ),
    status.element,
    hint(t(`proof ${offer}`)),
    pre(`tally audit proof ${name} --bundle policy.bundle${hasIntent ? "" : " --without-intent"}`),
  ];
}

export async function proofCard(entry: ActivityEntry, idle: boolean): Promise<Child> {
  const body = await call<{ offer: Offer }>("proof_offer", { tenant: entry.tenant, id: entry.id }, idle).then(
    ({ offer }) => content(entry, offer),
    (error) => h("p", "soft", formatError(error)),
  );
  return card(t("proofTitle"), body);
}
