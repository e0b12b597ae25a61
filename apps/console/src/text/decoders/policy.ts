// The messages of the policy's built-in checks (policy/src/decide, charges.rs and attestations.rs).

import type { Rules } from "../../approvals/grammar.js";

export const policy: Rules = {
  policy: [
    ["the message is not readable text: {clause}; {message}", "消息不是可读文本：{0}；{1}"],
    [
      "this key's address {code} is beyond the range {code}, which ends at {code}: raise `max_index` in {name}",
      "此密钥的地址 {0} 超出范围 {1}（止于 {2}）：请调高 {3} 中的 max_index",
    ],
    [
      "this key's address {code} is not among its `treasury` or `deposits` paths in {name}",
      "此密钥的地址 {0} 不在 {1} 的 treasury 或 deposits 路径中",
    ],
    [
      "the transaction pays nothing to {code}, the address of the receiving path {code}; correct the path (--to-path) or the transaction",
      "交易没有向收款路径 {1} 的地址 {0} 付款；请更正路径（--to-path）或交易",
    ],
    ["32 bytes may be a digest", "32 字节的内容可能是摘要"],
    ["not UTF-8 (byte {id} is 0x{name})", "不是 UTF-8（第 {0} 字节为 0x{1}）"],
    ["not UTF-8, but UTF-16 or UTF-32", "不是 UTF-8，而是 UTF-16 或 UTF-32"],
    ["it has control characters (U+{name} at byte {id})", "含有控制字符（第 {1} 字节为 U+{0}）"],
    [
      "a {clause} chain takes it for a transaction, and its signature for leave to send it",
      "{0} 链会把它当作交易，并把签名当作发送该交易的授权",
    ],
    ["add a word or take one out", "请增加或删除一个词"],
    ["save it as UTF-8", "请保存为 UTF-8"],
    ["leave them out", "请删除这些字符"],
    ["transactions of such chains are not signed", "不签署此类链的交易"],
    ["hint: {message}", "提示：{0}"],
    ["payment {id}, to {code}", "第 {0} 笔付款，收款方 {1}"],
    ["payment {id}", "第 {0} 笔付款"],
    ["payment to {code}", "付给 {0} 的款项"],
    [
      "this message needs approval, but approvers can be shown at most {id} bytes: sign a short text with its SHA-256 instead",
      "此消息需要审批，但最多只能向审批人显示 {0} 字节：请改为签署包含其 SHA-256 的短文本",
    ],
    ["the list has no digests", "列表中没有摘要"],
    [
      "{asset} cannot be valued, because the EIP-712 domain names no chain",
      "无法为{0}估值，因为 EIP-712 签名域未指定链",
    ],
    ["{asset} is not in assets.toml", "{0}不在 assets.toml 中"],
    ["the {clause} in {name} is more than a rule can express", "以 {1} 计的{0}超出规则能表示的范围"],
    ["amount", "金额"],
    ["fee", "手续费"],
    ["the authorization moves nothing", "此授权不转移资产"],
    ["two arguments of {code} have the same name", "{0} 有两个同名参数"],
    ["the transaction contains no call", "交易不含调用"],
    ["two of its values have the same name", "它有两个同名的值"],
    ["the transfer has no accounts", "转账没有账户"],
    [
      "a closed token account may hold any amount of SOL, so it exceeds every limit on consolidations of SOL: send its SOL to the account's owner instead",
      "关闭的代币账户可能持有任意数量的 SOL，因此超出所有 SOL 归集限额：请改为将其 SOL 转给账户的所有者",
    ],
    [
      "the payment to this key's treasury address {code} is an ordinary payment, because it does not come from a deposit path in wallets.toml",
      "付给此密钥的资金库地址 {0} 的款项算作普通付款，因为它不来自 wallets.toml 中的充值路径",
    ],
    [
      "if this is a sweep of the deposit address {code}, name the treasury's path as a receiving path (--to-path)",
      "如果这是对充值地址 {0} 的归集，请将资金库的路径指定为收款路径（--to-path）",
    ],
    ["the transaction has {codes}{more?}: {message}", "交易包含 {0}{1}：{2}"],
    ["the transaction does nothing", "交易没有任何作用"],
    [
      "closing a token account sends all of its SOL to {code}, and the amount is unknown: send it to the account's owner, or from a deposit path to a treasury path",
      "关闭代币账户会将其全部 SOL 转给 {0}，金额未知：请转给账户的所有者，或从充值路径转到资金库路径",
    ],
    [
      "the payee {code} has no private key: if it is a token account, the funds would be lost; if it is a program's address, permit the payment with a rule that {clause}, or name the address under `program_owners` in networks.toml",
      "收款方 {0} 没有私钥：如果它是代币账户，资金将丢失；如果它是程序地址，请用{1}的规则允许此付款，或将地址列入 networks.toml 的 program_owners",
    ],
    ["has @approvals or reads `context.tx.to_program`", "带 @approvals 或读取 context.tx.to_program "],
    ["reads `context.tx.to_program`", "读取 context.tx.to_program "],
    ["the file has no transfers", "文件中没有转账"],
    ["use the same identifier as the policy", "请使用与策略相同的标识"],
    [
      "limit `{quoted}` depends on the account, and `{quoted}` may have another identifier: {message}",
      "限额 {0} 按账户计算，而 {1} 可能有其他标识：{2}",
    ],
    ["the policy has too many names for the account `{quoted}`", "策略中账户 {0} 的名称过多"],
    ["in the policy, {message}", "在策略中，{0}"],
    ["use the same identifier in the file and in the policy", "请在文件和策略中使用相同的标识"],
    ["`{quoted}` may be the account `{quoted}` that the policy names: {message}", "{0} 可能是策略中的账户 {1}：{2}"],
    ["no specific network", "未指定的网络"],
    [
      "key {name} belongs to {code} (networks.toml), and this is for {message}",
      "密钥 {0} 属于 {1}（networks.toml），而此请求针对 {2}",
    ],
    ["its blockhash would expire first: build it with a durable nonce", "其区块哈希会先过期：请使用持久 nonce 构建"],
    ["the transaction expired at {time}", "交易已于 {0} 过期"],
    [
      "the transaction expires at {time}, more than 24 hours from now: set an earlier `expiration`",
      "交易于 {0} 过期，距今超过 24 小时：请设置更早的 expiration",
    ],
    [
      "it expires at {time}: build it with a later `expiration`, up to 24 hours ahead",
      "它将于 {0} 过期：请用更晚的 expiration 构建，最多 24 小时之后",
    ],
    ["the transaction needs approval, and {message}", "交易需要审批，而{0}"],
    [
      "the transfer says that {code} has {id} decimals, and assets.toml says {id}",
      "转账声明 {0} 有 {1} 位小数，而 assets.toml 中为 {2} 位",
    ],
    [
      "the owner of token account {code} is unknown: name it as a payee of the request (--payee), let the transaction create it if it is missing, or put it {clause}",
      "代币账户 {0} 的所有者未知：请将其指定为请求的收款方（--payee）、让交易在账户不存在时创建它，或将其{1}",
    ],
    ["into a list", "加入名单"],
    ["into a list that a permit requires", "加入某条允许规则所要求的名单"],
    [
      "the payee {code} has no private key: if it is a token account, the tokens would be lost; if it is a program's address, name it under `program_owners` in networks.toml",
      "收款方 {0} 没有私钥：如果它是代币账户，代币将丢失；如果它是程序地址，请将其列入 networks.toml 的 program_owners",
    ],
    ["wallets would not find the coins that go to {code}, because {message}", "钱包将无法发现付给 {0} 的资金，因为{1}"],
    [
      "the {clause} is {code} {feeUnit}, which exceeds the maximum of {code} (`{name}` in networks.toml)",
      "{0}为 {1} {2}，超过上限 {3}（networks.toml 中的 {4}）",
    ],
    [
      "the fee, with its `fee_limit`, is {id} sun, which exceeds the maximum of {id} (`max_fee` in networks.toml)",
      "手续费（含 fee_limit）为 {0} sun，超过上限 {1}（networks.toml 中的 max_fee）",
    ],
    ["fee rate", "费率"],
    [
      "the {signerRole} {code} is not at any signing path: give its path (--signer), or if it belongs to a third party, list it under `sponsors` in networks.toml",
      "{0} {1} 不在任何签名路径上：请指定其路径（--signer）；如果它属于第三方，请将其列入 networks.toml 的 sponsors",
    ],
    ["the request takes more than limit `{quoted}` ever allows", "请求超过限额 {0} 的总额度"],
    [
      "limit `{quoted}` counts amounts, and what the request moves is not known; a limit for action `sign` alone would not match",
      "限额 {0} 按金额计算，而此请求转移的资产未知；仅针对操作 sign 的限额不会匹配它",
    ],
    [
      "the request counts against more than {id} limit buckets, the maximum under this bundle's edition; with limit `{quoted}` and the others that match, {id} payees fit into one request, so split it",
      "请求涉及的限额计数项超过 {0} 个（此策略包 edition 的上限）；按限额 {1} 及其他匹配的限额，一个请求最多容纳 {2} 个收款方，请拆分",
    ],
    ["the request has none", "请求未附带评估"],
    [
      "the request has none; it has one from `{quoted}`, which is not listed in sources.toml",
      "请求未附带其评估；附带的评估来自 {0}，而它未列入 sources.toml",
    ],
    [
      "it is not signed by any of the provider's keys in sources.toml",
      "评估未由 sources.toml 中该服务商的任何密钥签名",
    ],
    ["it is about another request", "评估针对的是其他请求"],
    ["sources.toml does not admit its model `{quoted}`", "sources.toml 不允许其模型 {0}"],
    [
      "its score or verdict is missing, or is not allowed by sources.toml",
      "其评分或结论缺失，或不被 sources.toml 允许",
    ],
    ["it expired at {time}", "评估已于 {0} 过期"],
    ["a statement of source `{quoted}` is needed: {message}", "需要风控服务商 {0} 的评估：{1}"],
  ],
  asset: [
    ["the native coin of `{quoted}`", " {0} 的原生币"],
    ["{contractKind} {code} of `{quoted}`", " {2} 上的{0} {1} "],
    ["{contractKind} {code}", "{0} {1} "],
  ],
  contractKind: [
    ["token contract", "代币合约"],
    ["NFT contract (`items = true`)", " NFT 合约（items = true）"],
  ],
  more: [[", and more", " 等"]],
  feeUnit: [
    ["satoshis per virtual byte", "sat/vB"],
    ["satoshis", "聪"],
    ["{name}", "{0}"],
  ],
  signerRole: [
    ["fee payer", "手续费支付方"],
    ["nonce's authority", "nonce 授权方"],
  ],
};
