// Translations of the node's explanations of a split draft, and of the outcomes of test cases and replays.

import type { Rules } from "../policy/translate.js";

/** From policy/src/split.rs and policy/src/split/gaps.rs. */
export const splits: Rules = {
  change: [
    ["{file}: {description}", "{0}：{1}"],
    ["{file} {name}: {description}", "{0} {1}：{2}"],
  ],
  deferred: [["{change} ({whyDeferred})", "{0}（{1}）"]],
  whyDeferred: [
    ["it cannot be separated from the other changes automatically", "无法自动将它与其他变更分开"],
    ["removing a right to freeze or veto is always time-locked", "收回冻结权或否决权始终受时间锁约束"],
    [
      "nodes cannot verify that it is only restrictive; a new forbid needs no time lock",
      "节点无法确认它只会收紧策略；新增禁止规则则无需等待时间锁",
    ],
    ["without the permissive changes, {file} is invalid: {english}", "若不含放宽类变更，{0} 将无效：{1}"],
    ["without the other changes, it is permissive: {change}", "若不含其他变更，它属于放宽类变更：{0}"],
  ],
  interruption: [
    ["{change}; but this waits: {change*}", "{0}；但以下变更仍须等待：{1}"],
    ["requests of {name} cannot get the approvals for rule {name}", "{0} 的请求无法获得规则 {1} 所需的批准"],
    ["test case {label} gives: {outcome}", "测试用例{0}的结果为：{1}"],
    ["{notYet}{noLonger}", "{0}{1}"],
    [
      "no rule can permit a transfer or an allowance to {entry*}",
      "任何规则都不能允许向以下收款方转账或授予代扣额度：{0}",
    ],
  ],
  notYet: [["rules that require list {name} do not permit {entry*} yet", "要求名单 {0} 的规则尚不允许付款给 {1}"]],
  noLonger: [
    ["", ""],
    [", and no longer permit {entry*}", "，且不再允许付款给 {0}"],
  ],
};

/** From policy/src/cases.rs, and from `Outcome::label` in the node's replay. */
export const outcomes: Rules = {
  outcome: [["{verdict}{outcomeReason}{byRules}{charges}", "{0}{1}{2}{3}"]],
  verdict: [
    ["permit", "允许"],
    ["deny", "拒绝"],
    ["needs approval", "需审批"],
    ["needs-approval", "需审批"],
  ],
  outcomeReason: [
    ["", ""],
    [", {reason}", "：{0}"],
    [" {reason}", "：{0}"],
  ],
  byRules: [
    ["", ""],
    [", by {ruleIds+}", "；相关规则：{0}"],
  ],
  charges: [
    ["", ""],
    [", nothing charged", "；不计入限额"],
    [", {charge+}", "；计入限额：{0}"],
  ],
  charge: [["{number} units of {name}", "{1}（{0} 个最小单位）"]],
};
