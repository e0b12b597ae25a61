// Translations of the descriptions in policy/src/diff. Each pattern is one string of that code, word for word.

import type { Rules } from "../policy/translate.js";

export const changes: Rules = {
  description: [
    ["{basic}", "{0}"],
    ["{revoking}{stillSigns}", "{0}{1}"],
  ],
  revoking: [["{basic}; may revoke {right*}", "{0}；可能收回以下权限：{1}"]],
  right: [["{protection} from {name}", "{1} 的{0}权"]],
  stillSigns: [
    ["", ""],
    [
      "; the passkey keeps working until the time lock ends. To stop its approvals and bundle signatures immediately, first propose a bundle that sets `admin = false` on it and removes the user from all approver groups",
      "；时间锁结束前，该通行密钥仍然有效。如需立即禁止它审批和签署策略包，请先提交一个策略包，为它设置 `admin = false`，并将该用户移出所有审批组",
    ],
  ],
  basic: [
    ["a permit is added", "新增一条允许规则"],
    ["a forbid is added", "新增一条禁止规则"],
    ["a permit is removed", "删除一条允许规则"],
    ["a forbid is removed", "删除一条禁止规则"],
    [
      "a permit is removed with {name}, the only client it applied to",
      "删除一条允许规则，它仅适用于一并移除的客户端 {0}",
    ],
    [
      "a forbid is removed with {name}, the only client it applied to",
      "删除一条禁止规则，它仅适用于一并移除的客户端 {0}",
    ],
    [
      "a permit is removed whose evaluation could fail, and such a failure denies the request",
      "删除一条求值可能出错的允许规则，而求值出错会使请求被拒绝",
    ],
    ["the rule's effect, scope or conditions have changed", "规则的效果、范围或条件有变更"],
    ["the rules deny a freeze or a veto that they permitted", "规则将拒绝此前允许的冻结或否决"],
    ["payments are no longer checked under these other identifiers: {code*}", "付款不再按以下其他账户标识检查：{0}"],
    [
      "the rules name other BICs, which changes `context.payment.banks`",
      "规则中出现的 BIC 有变更，这会改变 `context.payment.banks`",
    ],
    ["approvals change from {quorums} to {quorums}", "所需审批由“{0}”改为“{1}”"],
    ["the approval window changes from {duration} to {duration}", "审批时限由 {0}改为 {1}"],

    ["a limit is added", "新增一项限额"],
    ["a limit is removed", "删除一项限额"],
    ["a limit is removed with {name}, the only client it applied to", "删除一项限额，它仅适用于一并移除的客户端 {0}"],
    ["a limit is removed with the only route it applied to", "删除一项限额，它仅适用于一并移除的路由"],
    ["the limit is lower", "限额降低"],
    ["the limit is higher", "限额提高"],
    [
      "the limit's window is longer; budgets in use are blocked for up to the difference, unless the limit gets a new ID",
      "限额的时间窗口变长；除非为该限额换用新的 ID，否则使用中的额度将暂时不可用，最长为新旧窗口之差",
    ],
    [
      "an asset has another symbol, which restarts the count for that asset",
      "某项资产改用其他符号，该资产因而重新开始计数",
    ],
    ["the limit gets a new ID, which restarts its count", "限额换用新的 ID，因而重新开始计数"],
    ["the limit counts by other fields, which restarts its count", "限额改按其他字段统计，因而重新开始计数"],
    ["the limit counts in a smaller unit, which restarts its count", "限额改用更小的单位统计，因而重新开始计数"],
    [
      "the limit counts in a larger unit; budgets in use are blocked for up to its window, unless the limit gets a new ID, which restarts its count",
      "限额改用更大的单位统计；使用中的额度将暂时不可用，最长为一个时间窗口，除非为该限额换用新的 ID 并重新开始计数",
    ],
    [
      "the new edition identifies some bank accounts differently, which restarts the count for those payees",
      "新版策略格式对部分银行账户的识别方式不同，这些收款方因而重新开始计数",
    ],
    ["the limit's scope or window has changed", "限额的范围或时间窗口有变更"],

    ["{number} {verb}: {entry*}", "{1} {0} 项：{2}"],
    ["payee names change: {naming*}", "收款方名称变更：{0}"],
    ["payee {payee} gets the additional address {code*}", "收款方“{0}”新增地址 {1}"],
    ["the address of payee {payee} changes from {code*} to {code*}", "收款方“{0}”的地址由 {1} 改为 {2}"],
    ["{number} more payees get another address", "另有 {0} 个收款方的地址将变更"],

    ["the approver is added", "新增此用户"],
    ["the approver is removed", "移除此用户"],
    ["the approver group is added: {name+}", "新增审批组，成员：{0}"],
    ["added to the approver group: {name+}", "加入审批组：{0}"],
    ["{leaving}", "{0}"],
    [
      "{leaving}; {name+} can then approve or sign bundles with synced passkeys",
      "{0}；此后 {1} 可用可同步的通行密钥审批或签署策略包",
    ],
    ["the approver group {whether} requires device-bound passkeys", "此审批组{0}要求使用设备绑定的通行密钥"],
    ["{operating}", "{0}"],
    ["{operating}, but can freeze, unfreeze, veto and cancel as them", "{0}，但可以其身份冻结、解冻、否决和取消"],
    ["no longer operates {name+}, and may approve their requests", "不再操作客户端 {0}，因而可以批准其请求"],
    ["the admin is added", "新增此管理员"],
    ["the admin is removed", "移除此管理员"],
    [
      "the number of admins who must sign changes from {adminCount} to {adminCount}",
      "须签署的管理员人数由 {0} 改为 {1}",
    ],
    ["key {code} is added", "新增密钥 {0}"],
    ["key {code} is removed", "移除密钥 {0}"],

    ["rp_id changes from {name} to {name}", "`rp_id` 由 {0} 改为 {1}"],
    [
      "the number of consoles needed for a passkey approval changes from {number} to {number}",
      "通行密钥审批所需的控制台数量由 {0} 改为 {1}",
    ],
    ["the console URL {url} is {verb}", "{1}控制台地址 {0}"],
    [
      "the {passkeyKind} passkey {label}{adminNote} is {verb}; fingerprint: {fingerprint}",
      "{3}{0}的通行密钥{1}{2}；指纹：{4}",
    ],
    ["a view is {verb}: {view}", "{0}查看权限：{1}"],

    ["the client is added ({client})", "新增此客户端（{0}）"],
    ["the client is removed ({client})", "移除此客户端（{0}）"],
    ["the client moves from tenant {name} to {name}", "客户端由租户 {0} 移至租户 {1}"],
    ["the client joins group {name}", "客户端加入 {0} 组"],
    ["the client leaves group {name}", "客户端退出 {0} 组"],
    ["the client's intent key has changed", "客户端的请求签名密钥有变更"],
    ["TLS key {code} is added", "新增 TLS 密钥 {0}"],
    ["TLS key {code} is removed", "移除 TLS 密钥 {0}"],

    ["the node is added", "新增此节点"],
    ["the node is removed", "移除此节点"],
    ["the node's machine is replaced", "更换此节点的机器"],
    ["the node's address, role or TLS keys have changed", "节点的地址、角色或 TLS 密钥有变更"],
    ["the fault tolerance of voting has changed", "投票的容错设置有变更"],
    ["the key is declared lost", "声明此密钥已丢失"],
    [
      "the cluster's name, the order of its nodes or its earlier voters have changed",
      "集群的名称、节点顺序或以往的投票节点有变更",
    ],

    [
      "key {name} no longer needs a ceremony, and may sign whatever the rules permit",
      "密钥 {0} 不再需要仪式，可签署规则允许的任何内容",
    ],
    ["key {name} signs only its trial message until its ceremony is closed", "仪式结束前，密钥 {0} 只能签署试签消息"],
    [
      "key {name} signs only if it is the key of this closed ceremony",
      "密钥 {0} 只有确为这场已结束仪式的密钥时才能签名",
    ],
    [
      "the ceremony of key {name} is closed, and the key may sign whatever the rules permit",
      "密钥 {0} 的仪式结束，该密钥可签署规则允许的任何内容",
    ],
    [
      "the ceremony of key {name} is closed UNDER ANOTHER SCRIPT, and the key may sign whatever the rules permit",
      "密钥 {0} 的仪式结束，【但所用的是另一份脚本】，该密钥可签署规则允许的任何内容",
    ],
    ["the open ceremony of key {name} has another script", "密钥 {0} 尚未结束的仪式改用另一份脚本"],
    [
      "the ceremony of key {name} is reopened, and its transcript is dropped",
      "密钥 {0} 的仪式重新开始，原有的仪式记录作废",
    ],
    [
      "the ceremony of key {name} has another script, transcript or key identity",
      "密钥 {0} 的仪式脚本、仪式记录或密钥标识有变更",
    ],

    ["a {cardTable} is removed", "移除一个{0}"],
    ["a {cardTable} is added: {destination}", "新增一个{0}：{1}"],
    ["the {cardTable} has changed: {destination}", "{0}有变更：{1}"],

    ["assets or their decimals have changed", "资产或其小数位数有变更"],
    ["contracts or their ABIs have changed", "合约或其 ABI 有变更"],
    ["batches through the {batchContract} are no longer decoded", "不再解析经由 {0} 的批量交易"],
    ["batches through the {batchContract} are decoded as payments", "经由 {0} 的批量交易将解析为付款"],
    ["the network or network settings of key {name} have changed", "密钥 {0} 的网络或网络设置有变更"],
    ["the treasury or deposit paths of key {name} have changed", "密钥 {0} 的资金库路径或充值路径有变更"],
    ["risk provider {name} {providerChange}", "风控服务商 {0}：{1}"],
    ["the time lock changes from {duration} to {duration}", "时间锁由 {0}改为 {1}"],
    ["the maximum validity changes from {duration} to {duration}", "最长有效期由 {0}改为 {1}"],
    [
      "the bundle edition changes from {number} to {number}, which affects how requests are decoded, charged and displayed",
      "策略格式由第 {0} 版改为第 {1} 版，这会影响请求的解析、限额计算和显示方式",
    ],
    [
      "the threshold ECDSA engine changes from legacy to native; this cannot be undone; keys, addresses and backups stay valid",
      "门限 ECDSA 由旧引擎切换到原生引擎；此变更无法撤销；密钥、地址和备份保持有效",
    ],
    ["the threshold ECDSA engine changes from native to legacy", "门限 ECDSA 由原生引擎切换到旧引擎"],
  ],
  verb: [
    ["added", "新增"],
    ["removed", "移除"],
  ],
  quorums: [
    ["none", "无需审批"],
    ["{quorum+}", "{0}"],
  ],
  quorum: [["{number} of {name}", "{1} 组 {0} 人"]],
  naming: [
    ["{code} is called {payee}", "{0} 命名为“{1}”"],
    ["{code} has no name", "{0} 不再有名称"],
  ],
  leaving: [
    ["the approver group is removed", "删除此审批组"],
    ["removed from the approver group: {name+}", "移出审批组：{0}"],
  ],
  whether: [
    ["now", "现在"],
    ["no longer", "不再"],
  ],
  operating: [["now operates {name+}, and cannot approve their requests", "开始操作客户端 {0}，因而不能批准其请求"]],
  adminCount: [
    ["none", "“未设置”"],
    ["{number}", "{0}"],
  ],
  passkeyKind: [
    ["synced", "可同步"],
    ["device-bound", "设备绑定"],
  ],
  label: [['"{quoted}"', "“{0}”"]],
  adminNote: [
    ["", ""],
    [", which signs bundles,", "（可签署策略包）"],
  ],
  client: [["tenant {name}, groups {clientGroups}", "租户：{0}；组：{1}"]],
  clientGroups: [
    ["none", "无"],
    ["{group+}", "{0}"],
  ],
  destination: [
    ["cards of token domain {name} go to {url}", "令牌域 {0} 的银行卡数据将发往 {1}"],
    ["exports are encrypted to {recipientKey}", "导出的数据将加密给 {0}"],
  ],
  providerChange: [
    ["is added", "新增"],
    ["is removed", "移除"],
    ["has fewer keys or models", "密钥或模型减少"],
    ["has different keys, models, scores or verdicts", "密钥、模型、评分或结论有变更"],
  ],

  // Other parts of the policy crate write the following values.
  protection: [
    ["freeze", "冻结"],
    ["veto_policy", "否决"],
  ],
  duration: [
    ["{number}d", "{0} 天"],
    ["{number}h", "{0} 小时"],
    ["{number}m", "{0} 分钟"],
    ["{number} ms", "{0} 毫秒"],
  ],
  entry: [
    ["{code}", "{0}"],
    ["{code} ({payee})", "{0}（{1}）"],
  ],
  cardTable: [
    ["route", "路由"],
    ["recipient", "接收方"],
  ],
  recipientKey: [["OpenPGP key {code} for token domain {name}{until}", "OpenPGP 密钥 {0}（用于令牌域 {1}{2}）"]],
  until: [
    ["", ""],
    [", until {code}", "，有效期至 {0}"],
  ],
  batchContract: [["{name} contract {code} on {code}", "{2} 上的 {0} 合约 {1}"]],
  view: [["{name} sees {seen}", "{0} 组可查看{1}"]],
  seen: [
    ["{seenPart}", "{0}"],
    ["{seenPart} and {seen}", "{0}，以及{1}"],
  ],
  seenPart: [
    ["the requests of all tenants{seenKeys}", "所有租户的请求{0}"],
    ["the requests of {name+}{seenKeys}", "租户 {0} 的请求{1}"],
    ["the rules", "策略页面"],
    ["the nodes", "运维页面"],
  ],
  seenKeys: [
    ["", ""],
    [" with the keys {name+}", "（仅限密钥 {0}）"],
  ],
};
