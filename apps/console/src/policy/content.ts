// A rule or a limit as a sentence on the page.

import { bulletList, type Child, h } from "../dom.js";
import { t } from "../i18n.js";
import { limitSentence } from "./limits.js";
import type { Content } from "./model.js";
import { renderPhrase } from "./phrase.js";
import { type RuleWords, ruleWords } from "./sentences.js";

export function renderRule({ head, conditions, approvals, attestation }: RuleWords): Child {
  const end = conditions.length === 0 ? "s.stop" : conditions.length === 1 ? "s.if" : "s.ifAll";
  return [
    h("div", "", renderPhrase(head), t(end)),
    bulletList(conditions.map(renderPhrase)),
    [approvals, attestation].map((remark) => remark && h("div", "", renderPhrase(remark))),
  ];
}

export const renderContent = (content: Content): Child =>
  "limit" in content
    ? renderPhrase(limitSentence(content.limit))
    : renderRule(ruleWords(content.rule, content.vocabulary));
