// The messages about a draft's review, test cases and split (support/policy-tools).

import type { Translations } from "../../coded/translate.js";

export const drafts: Translations = {
  "review.no_unfreeze":
    "无人能够解冻：冻结将一直持续，直到更正此问题的策略包度过时间锁；请允许某个客户端执行 `unfreeze`，并确保它能获得所需的审批",
  "review.no_spare_console":
    "只要失去一个控制台或其节点，管理员就无法更改策略，连替换该节点也做不到；请在 `console.toml` 中再添加一个控制台",
  "review.no_permit": "没有任何允许规则：所有请求都将被拒绝",
  "review.unbounded_fee":
    "允许规则 {id:code} 未限制手续费（`context.tx.fee`）：除非有禁止规则加以限制，否则密钥的资金可能全部耗在手续费上",
  "review.admin_minority":
    "{admins} 名管理员中有 {needed} 名即可签署策略包：他们可以立即移除其他管理员，反之亦然；请要求半数以上签署",
  "review.empty_list": "名单 {name:code} 为空：其中没有任何地址",
  "review.example_keys": "有 {example_key_count} 个审批人或管理员密钥来自示例策略包：任何人都能用它们签名",
  "review.solana_key": "Solana 密钥 {key:code} ",
  "review.solana_main": "Solana 主网",
  "review.rent":
    "{subject}未设置 `rent_per_byte`：规则和限额计入的租金可能只有实际的十分之一；请在 `networks.toml` 中为密钥设置该网络的价格",
  "review.whole_bundle": '所有租户的策略包：如确属有意，请添加 `resource == Key::"*"`',
  "review.all_keys":
    '所有密钥，包括其他租户的密钥：请添加 `when { context.freeze.scope == "key" }`；如确属有意，请在其中写明 `"all"`',
  "review.cross_tenant": "集群有多个租户，而允许规则 {rule:code} 未限定 {action} 的范围；它会影响{effect}",
  "review.unsatisfiable":
    "允许规则 {rule:code} 需要 {group} 中的 {required} 人审批，客户端 {client:code} 的请求永远无法满足：客户端的操作员（{operators}）不计入，因此 {group} 中只有 {eligible} 人可以审批；请减少所需的审批，或向该组添加审批人",

  "edition.vouching_list":
    "没有允许规则要求名单 {list:code}，但其中的 Solana 代币账户无需指明所有者即可收款；请使用第 4 版策略格式",
  "edition.program_permit": "允许规则 {rule:code} 使审批人可以向没有私钥的 Solana 地址付款；请使用第 4 版策略格式",
  "edition.fallible_rule": "规则 {id:code} 求值可能出错，出错时对未列出代币的代扣额度不起作用；请使用第 4 版策略格式",
  "edition.new_account": "允许规则 {rule:code} 无法分辨新的 Solana 账户将由谁控制；请使用第 4 版策略格式",
  "edition.restarted_limit": "此策略包使限额 {limit:code} 重新开始计数，其额度因而可以再次使用",
  "edition.unproven": "以下变更立即生效，但可能放宽权限，在第 4 版策略格式下会受时间锁约束：{change}",
  "edition.list_changes":
    "在第 4 版策略格式下，名单 {list:code} 不再为 Solana 代币账户担保，因为没有允许规则要求它；向这些账户付款须指明所有者",
  "edition.permit_changes":
    "在第 4 版策略格式下，允许规则 {rule:code} 不再允许没有私钥的 Solana 地址，除非它读取 `context.tx.to_program`",
  "edition.instruction_changes":
    "在第 4 版策略格式下，规则 {rule:code} 中的 Solana 指令若把账户交给他人，将使用另一个名称；请补上该规则应涵盖的变体",

  "case.verdict": "{verdict:term}{why}",
  "case.rules": "{text}；相关规则：{rules}",
  "case.no_charge": "{text}；不计入限额",
  "case.charge": "{limit}（{units} 个最小单位）",
  "case.charges": "{text}；计入限额：{charges}",
  "case.reason": "：{reason:reason}",

  "split.deferred": "{change}（{reason:english}）",
  "split.inseparable": "无法自动将它与其他变更分开",
  "split.protection": "收回冻结权或否决权始终受时间锁约束",
  "split.unproven": "节点无法确认它只会收紧策略；新增禁止规则则无需等待时间锁",
  "split.invalid": "若不含放宽类变更，{file} 将无效：{problem:english}",
  "split.lockout": "若没有其他更改，它将使管理员无法再更改策略",
  "split.permissive": "若不含其他变更，它属于放宽类变更：{change}",
  "split.waits": "{change}；但以下变更仍须等待：{later:clauses}",
  "split.no_approvals": "{client} 的请求无法获得规则 {rule} 所需的批准",
  "split.case": "测试用例“{name:quoted}”的结果为：{outcome}",
  "split.not_yet": "要求名单 {list} 的规则尚不允许付款给 {payees:code}",
  "split.no_longer": "{waiting}，且不再允许付款给 {payees:code}",
  "split.blocked": "任何规则都不能允许向以下收款方转账或授予代扣额度：{payees:code}",
};
