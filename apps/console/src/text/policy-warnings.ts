// Translations of the warnings about a bundle (policy/src/error and review), and of errors with the same words.

import type { Rules } from "../policy/translate.js";

export const warnings: Rules = {
  warning: [
    ["{file}:{number}:{number}: {problem}", "{0} 第 {1} 行第 {2} 列：{3}"],
    ["{file}: {problem}", "{0}：{1}"],
    [
      "nobody can unfreeze: a freeze would last until a time-locked bundle corrects that; permit a client to `unfreeze`, with approvals that it can get",
      "无人能够解冻：冻结将一直持续，直到更正此问题的策略包度过时间锁；请允许某个客户端执行 `unfreeze`，并确保它能获得所需的审批",
    ],
    [
      "list {given} lets any Solana token account on it be paid without naming its owner, although no permit requires the list; use edition 4",
      "没有允许规则要求名单 {0}，但其中的 Solana 代币账户无需指明所有者即可收款；请使用第 4 版策略格式",
    ],
    [
      "permit {given} lets approvers pay a Solana address without a private key; use edition 4",
      "允许规则 {0} 使审批人可以向没有私钥的 Solana 地址付款；请使用第 4 版策略格式",
    ],
    [
      "rule {given} can fail to evaluate, and is then ignored for allowances of unlisted tokens; use edition 4",
      "规则 {0} 求值可能出错，出错时对未列出代币的代扣额度不起作用；请使用第 4 版策略格式",
    ],
    [
      "permit {given} cannot tell who will control a new Solana account; use edition 4",
      "允许规则 {0} 无法分辨新的 Solana 账户将由谁控制；请使用第 4 版策略格式",
    ],
    [
      "this bundle restarts the count of limit {given}, so its budget can be spent again",
      "此策略包使限额 {0} 重新开始计数，其额度因而可以再次使用",
    ],
    [
      "this takes effect immediately, but may permit more, and edition 4 would time-lock it: {change}",
      "以下变更立即生效，但可能放宽权限，在第 4 版策略格式下会受时间锁约束：{0}",
    ],
    [
      "under edition 4, list {given} no longer vouches for Solana token accounts, because no permit requires it; payments to them must name the owner",
      "在第 4 版策略格式下，名单 {0} 不再为 Solana 代币账户担保，因为没有允许规则要求它；向这些账户付款须指明所有者",
    ],
    [
      "under edition 4, permit {given} no longer allows a Solana address without a private key, unless it reads `context.tx.to_program`",
      "在第 4 版策略格式下，允许规则 {0} 不再允许没有私钥的 Solana 地址，除非它读取 `context.tx.to_program`",
    ],
    [
      "under edition 4, a Solana instruction in rule {given} has another name if it gives an account to somebody else; add the variants that the rule should cover",
      "在第 4 版策略格式下，规则 {0} 中的 Solana 指令若把账户交给他人，将使用另一个名称；请补上该规则应涵盖的变体",
    ],
    ["no rule permits anything: every request will be denied", "没有任何允许规则：所有请求都将被拒绝"],
    [
      "permit {given} does not bound the fee (context.tx.fee): unless a forbid does, the key's coins can all go to fees",
      "允许规则 {0} 未限制手续费（`context.tx.fee`）：除非有禁止规则加以限制，否则密钥的资金可能全部耗在手续费上",
    ],
    [
      "{number} of {number} admins can sign a bundle: that many can remove the others immediately, and the others could do the same; require more than half",
      "{1} 名管理员中有 {0} 名即可签署策略包：他们可以立即移除其他管理员，反之亦然；请要求半数以上签署",
    ],
    [
      "permit {given} allows {name} without a scope, in a cluster with several tenants; it affects {otherTenants}",
      "集群有多个租户，而允许规则 {0} 未限定 {1} 的范围；它会影响{2}",
    ],
    [
      "permit {given} requires {number} of {name}, which requests from client {given} can never get: only {number} of {name} may approve them, because a client's operators do not count ({name+}); require fewer approvals, or add approvers to the group",
      "允许规则 {0} 需要 {2} 中的 {1} 人审批，客户端 {3} 的请求永远无法满足：客户端的操作员（{6}）不计入，因此 {5} 中只有 {4} 人可以审批；请减少所需的审批，或向该组添加审批人",
    ],
    ["list {given} is empty: no address is in it", "名单 {0} 为空：其中没有任何地址"],
    [
      "{number} approver or admin keys come from the example bundle: anyone can sign with them",
      "有 {0} 个审批人或管理员密钥来自示例策略包：任何人都能用它们签名",
    ],
    [
      "{unpriced} has no `rent_per_byte`: rules and limits may count as little as a tenth of the rent; set the network's price for the key in networks.toml",
      "{0}未设置 `rent_per_byte`：规则和限额计入的租金可能只有实际的十分之一；请在 `networks.toml` 中为密钥设置该网络的价格",
    ],
  ],
  otherTenants: [
    [
      'the bundle of all tenants: if that is intended, add `resource == Key::"*"`',
      '所有租户的策略包：如确属有意，请添加 `resource == Key::"*"`',
    ],
    [
      'all keys, including those of other tenants: add `when { context.freeze.scope == "key" }`, or name "all" there if that is intended',
      '所有密钥，包括其他租户的密钥：请添加 `when { context.freeze.scope == "key" }`；如确属有意，请在其中写明 `"all"`',
    ],
  ],
  unpriced: [
    ["Solana key {given}", "Solana 密钥 {0} "],
    ["Solana's main network", "Solana 主网"],
  ],
  given: [["`{literal}`", "{0}"]],
  problem: [
    ["permit {given} {gap}", "允许规则 {0} {1}"],
    ["{given} may be mistyped: {whyTypo}", "{0} 可能有误：{1}"],
    ["this limit never applies: {whyUnused}", "此限额永远不会生效：{0}"],
    ["key {given} is named only here; did you mean {given}?", "密钥 {0} 只在此处出现；是否应为 {1}？"],
    [
      "key {given} is {given} elsewhere in the bundle, and key names are case-sensitive; use one spelling",
      "密钥 {0} 在策略包的其他位置写作 {1}，而密钥名称区分大小写；请统一写法",
    ],
    [
      "{given} is {number}, because the digits after a point are decimals; write {given} if you mean thousands, otherwise {given}",
      "{0} 等于 {1}，因为点号后的数字是小数；如果点号是千位分隔符，请写 {2}，否则请写 {3}",
    ],
    [
      "route {given} can charge any amount in {name+}, because a limit counts only its own `asset`; add a limit for each currency, or remove the currency from the route",
      "路由 {0} 可以用 {1} 扣取任意金额，因为限额只统计自己的 `asset`；请为每个币种添加限额，或从路由中移除该币种",
    ],
    [
      "no route in routes.toml has this file as its `body`; delete the file",
      "`routes.toml` 中没有路由以此文件为 `body`；请删除此文件",
    ],
    [
      "there is no {node} {given}; nodes are defined in roster.toml, so passkey signatures from this console URL are not accepted",
      "{0} {1} 不存在；节点在 `roster.toml` 中定义，因此来自此控制台地址的通行密钥签名不会被接受",
    ],
    [
      "a payment file may identify bank {given} differently, or only by the IBAN, and this condition would miss it; use `context.payment.banks.contains(...)`, which checks every identifier (requires bundle edition 2)",
      "付款文件可能用其他方式或仅用 IBAN 标识银行 {0}，此条件会漏掉这些情况；请改用 `context.payment.banks.contains(...)`，它会检查所有标识（需要第 2 版策略格式）",
    ],
    ["no member ever equals {given}; use `in` to test membership", "任何成员都不会等于 {0}；请用 `in` 判断成员关系"],
    [
      "{given} is never both {given} and {given}, so this condition never holds; use `||` to match either",
      "{0} 不可能既是 {1} 又是 {2}，因此此条件永不成立；如需匹配其中之一，请使用 `||`",
    ],
    [
      "typed data of the type {given} is decided under the action {given}, so this rule does not match it; name that action",
      "{0} 类型的结构化数据按操作 {1} 判定，因此此规则不会匹配它；请写明该操作",
    ],
    [
      "{given} has a typing error: its mixed-case checksum (EIP-55) does not match; copy the address again, or write it in lower case if you are sure of each digit",
      "{0} 有输入错误：大小写校验和（EIP-55）不符；请重新复制地址，如果确信每一位都正确，也可以全部写成小写",
    ],
    ["{given} never matches: this {written} is written {given}", "{0} 永远不会匹配：此{1}应写作 {2}"],
    [
      "the lines end with carriage returns alone, as on old Macs; save the file with Unix or Windows line endings",
      "各行仅以回车符结尾（旧式 Mac 格式）；请用 Unix 或 Windows 换行符保存文件",
    ],
  ],
  node: [["node", "节点"]],
  written: [
    ["address", "地址"],
    ["chain", "链"],
    ["number", "数字"],
    ["byte string", "字节串"],
    ["bank account", "银行账户"],
  ],
  gap: [
    [
      "lets batch payouts past limit {given}, which counts only the action `sign`; {remedy}. Without its `action`, the limit denies such requests",
      "会让批量付款绕过限额 {0}，因为该限额只统计操作 `sign`；{1}。若去掉该限额的 `action`，它会拒绝此类请求",
    ],
    [
      'grants allowances, which limit {given} does not count, so a spender could take more than that limit; add a limit with `action = "sign_allowance"`',
      '可授予代扣额度，而限额 {0} 不统计代扣额度，被授权方因而可以转走超过该限额的资金；请添加带有 `action = "sign_allowance"` 的限额',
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
    ["the known type is {given}, and type names are case-sensitive", "已知的类型是 {0}，而类型名称区分大小写"],
    [
      "the list has no entries of this kind; blockchain requests use addresses, and payment files use bank accounts",
      "名单中没有此类条目；区块链请求使用地址，付款文件使用银行账户",
    ],
    ["assets.toml does not name this chain", "`assets.toml` 中没有这条链"],
    [
      "assets.toml does not have this network's coin, so all its transactions are opaque",
      "`assets.toml` 中没有此网络的原生币，因此其所有交易都无法解析",
    ],
    [
      "it never matches, because a path is written `m` or `m/0/7`, without hardened steps",
      "它永远不会匹配，因为路径应写作 `m` 或 `m/0/7`，且不含强化派生",
    ],
    [
      "it never matches, because `==` does not expand `*`; use `like`",
      "它永远不会匹配，因为 `==` 不会展开 `*`；请使用 `like`",
    ],
    [
      "ISO 20022 has no such service level; service levels are upper-case codes such as `SEPA`, `URGP` and `NURG`",
      "ISO 20022 没有此服务级别；服务级别是大写代码，如 `SEPA`、`URGP` 和 `NURG`",
    ],
    [
      "ISO 20022 codes consist of upper-case letters and digits, such as `INST`",
      "ISO 20022 代码由大写字母和数字组成，如 `INST`",
    ],
    ["there is an invisible character in it", "其中含有不可见字符"],
  ],
  whyUnused: [
    ["no permit lets anybody use its key", "没有任何规则允许使用它的密钥"],
    [
      "card actions use a token domain, not a key; set `domain` instead",
      "银行卡操作使用令牌域而非密钥；请改设 `domain`",
    ],
    [
      "this action is for keys, and not for a token domain; set `key` instead of `domain`",
      "此操作用于密钥而非令牌域；请将 `domain` 改为 `key`",
    ],
    [
      "this action moves nothing; leave out `asset`, `to` and `list`",
      "此操作不转移资产；请去掉 `asset`、`to` 和 `list`",
    ],
    ["its `to` is not in its `list`", "它的 `to` 不在它的 `list` 中"],
    [
      "fees are counted as an amount; set `asset` and `max` instead of `count`",
      "手续费按金额统计；请将 `count` 改为 `asset` 和 `max`",
    ],
    [
      "a fee has no payee; leave out `to` and `list`, and do not count by `to`",
      "手续费没有收款方；请去掉 `to` 和 `list`，也不要按 `to` 分别统计",
    ],
    [
      "fees are paid in a chain's own coin; set `asset` to one, such as ETH",
      "手续费以链的原生币支付；请将 `asset` 设为原生币，如 ETH",
    ],
    ["only the action `forward` has a `route`", "只有操作 `forward` 才有 `route`"],
    ["card actions have no payee; leave out `to` and `list`", "银行卡操作没有收款方；请去掉 `to` 和 `list`"],
    [
      "its `asset` is not a currency in which a route charges; see routes.toml",
      "没有路由以它的 `asset` 为扣款币种；请查看 `routes.toml`",
    ],
    ["its `route` is for another token domain", "它的 `route` 属于另一个令牌域"],
  ],
};
