// Translations of the common warnings about a bundle (policy/src/error). The others are shown in English.

import type { Rules } from "../policy/translate.js";

export const warnings: Rules = {
  warning: [
    ["{file}:{number}:{number}: {problem}", "{0} 第 {1} 行第 {2} 列：{3}"],
    ["{file}: {problem}", "{0}：{1}"],
  ],
  given: [["`{literal}`", "{0}"]],
  problem: [
    ["permit {given} {gap}", "允许规则 {0} {1}"],
    ["{given} may be mistyped: {whyTypo}", "{0} 可能有误：{1}"],
    ["this limit never applies: {whyUnused}", "此限额永远不会生效：{0}"],
    ["key {given} is named only here; did you mean {given}?", "密钥 {0} 只在此处出现；是否应为 {1}？"],
    [
      "{given} is {number}, because the digits after a point are decimals; write {given} if you mean thousands, otherwise {given}",
      "{0} 等于 {1}，因为点号后的数字是小数；如果点号是千位分隔符，请写 {2}，否则请写 {3}",
    ],
    [
      "route {given} can charge any amount in {name+}, because a limit counts only its own `asset`; add a limit for each currency, or remove the currency from the route",
      "路由 {0} 可以用 {1} 扣取任意金额，因为限额只统计自己的 `asset`；请为每个币种添加限额，或从路由中移除该币种",
    ],
  ],
  gap: [
    [
      "lets batch payouts past limit {given}, which counts only the action `sign`; {remedy}. Without its `action`, the limit denies such requests",
      "会让批量付款绕过限额 {0}，因为该限额只统计操作 `sign`；{1}。若去掉该限额的 `action`，它会拒绝此类请求",
    ],
    [
      'funds deposit addresses with {fundedAsset}, and no amount limit counts that, so a thief could move the treasury to their own deposit address; add a limit with `action = "fund_deposit"`',
      '可向充值地址转入{0}，却没有金额限额统计这些转入，盗用者可借此把资金库转到自己的充值地址；请添加带有 `action = "fund_deposit"` 的限额',
    ],
    [
      'allows consolidations, and no limit counts their fees, so endless sweeps could burn the balance; add a limit with `action = "fee"`',
      '允许归集，却没有限额统计其手续费，反复归集可能耗尽余额；请添加带有 `action = "fee"` 的限额',
    ],
    [
      "is for `consolidate`, which needs a treasury path; set `treasury` for the key in wallets.toml",
      "用于 `consolidate`，而该操作需要资金库路径；请在 `wallets.toml` 中为该密钥设置 `treasury`",
    ],
    [
      'is for `sign` with the method "consolidate", but sweeps from the deposit paths of key {name} to its treasury are the action `consolidate`; add a permit for that action',
      "用于方法为 `consolidate` 的 `sign`，但从密钥 {0} 的充值路径到资金库的归集属于操作 `consolidate`；请为该操作添加允许规则",
    ],
  ],
  fundedAsset: [
    ["any asset", "任意资产"],
    ["{name}", " {0}"],
  ],
  remedy: [
    [
      "write `edition = 3` in bundle.toml, list the batch contracts under [[batch]] in contracts.toml, and narrow or remove this rule",
      "请在 `bundle.toml` 中写入 `edition = 3`，在 `contracts.toml` 的 `[[batch]]` 下列出批量合约，并收窄或删除此规则",
    ],
    [
      "a batch that is not understood in full is opaque, so limit this rule to other chains or contracts",
      "未能完整解析的批量交易按无法解析的内容处理，请将此规则限定于其他链或合约",
    ],
    [
      "list the Safe or the account under [[batch]] in contracts.toml, or make this rule require another `context.typed.primary`",
      "请在 `contracts.toml` 的 `[[batch]]` 下列出该 Safe 或账户，或让此规则要求其他 `context.typed.primary`",
    ],
    [
      "list the contract under [[batch]] in contracts.toml, and remove this rule",
      "请在 `contracts.toml` 的 `[[batch]]` 下列出该合约，并删除此规则",
    ],
  ],
  whyTypo: [
    [
      "the list has no entries of this kind; blockchain requests use addresses, and payment files use bank accounts",
      "名单中没有此类条目；区块链请求使用地址，付款文件使用银行账户",
    ],
    ["assets.toml does not name this chain", "`assets.toml` 中没有这条链"],
    [
      "assets.toml does not have this network's coin, so all its transactions are opaque",
      "`assets.toml` 中没有此网络的原生币，因此其所有交易都无法解析",
    ],
  ],
  whyUnused: [["no permit lets anybody use its key", "没有任何规则允许使用它的密钥"]],
};
