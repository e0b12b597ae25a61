// The shapes of payments, allowances and fees on every chain (policy/src/summary.rs, allowance.rs and spend.rs).
// Where the editions of the policy bundle word something differently, both get the wording of the latest edition.

import type { Rules } from "../grammar.js";

export const payments: Rules = {
  chain: [
    ["any chain", "任意链"],
    ["{chainId}", "{0}"],
  ],
  contract: [
    ["the native coin", "原生币"],
    ["any contract", "任意合约"],
    ["{address}", "{0}"],
  ],
  nft: [
    ["NFT", "NFT"],
    ["piece", "NFT", "NFT"],
  ],
  tokenContract: [[" ({token})", "（{0}）"]],
  amount: [
    ["{number} smallest units of {contract}", "{0} 个最小单位（{1}）"],
    ["{number} of {nft} {id} of {contract}", "{0} 个 {1} #{2}（{3}）"],
    ["{number} {symbol} number {id}{tokenContract}", "{0} {1} #{2}{3}"],
    ["{number} {symbol}{tokenContract?}", "{0} {1}{2}"],
    ["all SOL of a closed token account", "所关闭代币账户中的全部 SOL"],
  ],
  asset: [
    ["{symbol} ({contract})", "{0}（{1}）"],
    ["{contract}", "{0}"],
  ],
  moment: [
    ["{time}", "{0}"],
    ["the second {id} since 1970, after the year 9999", "1970 年起第 {0} 秒（晚于 9999 年）"],
    [
      "the second {id} since 1970, after all calendars",
      "1970 年起第 {0} 秒（晚于 9999 年）",
      "the second {0} since 1970, after the year 9999",
    ],
  ],
  submitted: [
    ["submitted", "提交"],
    ["handed in", "提交", "submitted"],
  ],
  called: [[", which the policy calls {policyName}", "（策略中名为 {0}）"]],

  // The amount, the payee and its name are shown separately. Each remaining slot becomes a remark on the payment.
  payment: [
    [
      "{amount}{sender?} to {payeeKind?}{payee}{called?}{ownAddress?}{spendMethod?}{window?}",
      "{0}{1}{2}{3}{4}{5}{6}{7}",
    ],
  ],
  sender: [[" from {address}", "付款地址 {0}", "from {0}"]],
  payeeKind: [
    ["the program's address ", "收款方是程序地址", "the payee is a program's address"],
    ["the token account ", "收款方是代币账户", "the payee is a token account"],
  ],
  fromPath: [[" from {path}", "，转出路径 {0}"]],
  funding: [
    [
      ", which FUNDS THE CUSTOMER DEPOSIT ADDRESS {path}{fromPath?}",
      "向客户充值地址 {0} 注资{1}",
      "funds the customer deposit address {0}{1}",
    ],
  ],
  ownAddress: [
    [
      ", a consolidation{fromPath?} to this key's treasury address {path}",
      "归集到此密钥的资金库地址 {1}{0}",
      "a consolidation{0} to this key's treasury address {1}",
    ],
    ["{funding}", "{0}"],
    [", this key's own address {path}", "此密钥自己的地址 {0}", "this key's own address {0}"],
  ],
  spendMethod: [
    [" (consolidate)", "归集", "consolidation"],
    [" (create-account)", "创建账户", "creates an account"],
    [" (create-nonce-account)", "创建 nonce 账户", "creates a nonce account"],
    [" (close-account)", "关闭账户", "closes an account"],
  ],
  notBefore: [[" after {moment}", "在 {0} 之后、"]],
  window: [
    [", if {submitted}{notBefore?} before {moment}", "须{1}在 {2} 之前{0}", "if {0}{1} before {2}"],
    [", if {submitted}{notBefore?} at any time", "可{1}随时{0}", "if {0}{1} at any time"],
  ],

  fileHeadline: [
    [
      "payment file of {number} transfers, {number} {symbol} in all",
      "付款文件，{0} 笔转账，共 {1} {2}",
      "payment file (transfers: {0}, total: {1} {2})",
    ],
    [
      "payment file {text} of {number} transfers, {number} {symbol} in all",
      "付款文件 {0}，{1} 笔转账，共 {2} {3}",
      "payment file {0} (transfers: {1}, total: {2} {3})",
    ],
  ],
  execution: [["on {day} from {address}", "执行日期 {0}，付款账户 {1}"]],
  fileTransfer: [
    ["{number} {execution} to {payee} ({text}), which the policy calls {finalPolicyName}", "{0}{1}{2}{3}{4}"],
    ["{number} {execution} to {payee} ({text})", "{0}{1}{2}{3}"],
    ["{number} {execution} to {payee}{called?}", "{0}{1}{2}{3}"],
  ],
  creditorName: [["name in the file: {text}", "文件中的名称：{0}"]],
  creditorBank: [["bank {code}", "收款银行 {0}"]],
  foreignBank: [
    [
      "BANK WITHOUT A BIC, which may be in any country, in the file: {text}",
      "收款银行没有 BIC，可能位于任何国家；文件中写的是：{0}",
    ],
    [
      "BANK IN ANOTHER COUNTRY than the account {address}: {code} is in {name}",
      "收款银行与账户 {0} 不在同一国家：{1} 位于 {2}",
    ],
  ],
  termName: [
    ["service level", "服务级别"],
    ["local instrument", "本地支付工具"],
    ["charge bearer", "费用承担方"],
    ["priority", "优先级"],
    ["currency of the paying account", "付款账户币种"],
  ],
  fileTerm: [
    ["the account {address} is in {symbol}, so the bank converts", "账户 {0} 的币种为 {1}，银行将进行兑换"],
    ["ID in the file: {text}", "文件中的编号：{0}"],
    ["{termName} of transfers {id} to {id}: {text}", "第 {1} 至 {2} 笔转账的{0}：{3}"],
  ],

  unlimited: [
    ["all {nft}s of {asset}", "全部 {0}（{1}）"],
    ["any amount of {asset}", "任意数量的 {0}"],
  ],
  limited: [
    ["no more {nft}s of {asset}", "零个 {0}（{1}）"],
    ["up to {amount}", "最多 {0}"],
  ],
  owner: [[" of {address}", "，持有人为 {0}"]],
  lifetime: [
    ["with no expiry", "永不过期"],
    ["without end", "永不过期", "with no expiry"],
    ["only in the block of this transaction", "仅在本交易所在区块内有效"],
    ["within the block of this transaction alone", "仅在本交易所在区块内有效", "only in the block of this transaction"],
    ["until {moment}", "有效期至 {0}"],
  ],
  submitBy: [[", if {submitted} by {moment}", "，须在 {1} 之前{0}"]],
  unlimitedAllowance: [
    ["{address}{called?} may move {unlimited}{owner?} {lifetime}{submitBy?}", "{0}{1} 可转走{2}{3}，{4}{5}"],
  ],
  allowance: [
    ["{address}{called?} may move {limited}{owner?} {lifetime}{submitBy?}", "{0}{1} 可转走{2}{3}，{4}{5}"],
    ["nobody may move {amount} any more", "任何人都不能再转走 {0}"],
    ["nobody may move {unlimited} any more", "任何人都不能再转走 {0}"],
    ["nobody may move {limited} any more", "任何人都不能再转走 {0}"],
  ],

  feeDetail: [
    [", with {amount} of rent for token accounts", "，含代币账户租金 {0}"],
    [", with a fee limit of {amount}", "，费用上限设为 {0}"],
  ],
  fee: [
    ["fee at most {amount}{feeDetail?}", "最多 {0}{1}", "at most {0}{1}"],
    ["fee {amount}, {number} sat/vB", "{0}（{1} sat/vB）", "{0} ({1} sat/vB)"],
  ],
};
