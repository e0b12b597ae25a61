//! Labels for reports and CSV files, in English and Simplified Chinese.

use crate::report::money;
use crate::{coverage, csv, merge};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
pub enum Language {
    #[default]
    #[serde(rename = "en")]
    English,
    /// Simplified Chinese.
    #[serde(rename = "zh")]
    Chinese,
}

const CHINESE: &[(&str, &str)] = &[
    ("Report", "报告"),
    ("Summary", "概览"),
    ("What", "事项"),
    ("Count", "次数"),
    ("Requests", "请求"),
    ("Signatures", "签名"),
    ("Refusals", "系统拒绝"),
    ("Approvals", "批准"),
    ("Rejections", "审批人驳回"),
    ("Signatures by day (UTC)", "每日签名（UTC）"),
    ("Day", "日期"),
    ("Signed payments", "已签名的付款"),
    ("Tenant", "租户"),
    ("Key", "密钥"),
    ("Asset", "资产"),
    ("State", "状态"),
    ("Payments", "付款笔数"),
    ("Amount", "金额"),
    ("Reason", "原因"),
    ("Rule", "规则"),
    ("Meaning", "含义"),
    ("Person", "人员"),
    ("Limits nearly exhausted", "接近用尽的限额"),
    ("Limit", "限额"),
    ("Highest use, %", "最高使用率（%）"),
    ("Times without room", "额度不足次数"),
    ("Policy changes", "策略变更"),
    ("Keys and freezes", "密钥与冻结"),
    ("Backups", "备份"),
    ("Time (UTC)", "时间（UTC）"),
    ("Detail", "详情"),
    ("Leaf", "日志条目"),
    ("Nothing in this period.", "此期间没有记录。"),
    ("The cluster's first policy bundle, whose digest the nodes have pinned.", "集群最初的策略包，节点已固定其摘要。"),
    (
        "Older requests are counted from daily totals, in whole days. Single requests are kept from (UTC):",
        "较早的请求按整日汇总计入。保留单个请求的起始时间（UTC）：",
    ),
    (coverage::JOINED, "此机器是新机器或曾被恢复，可能缺少部分请求。报告仅自以下时间起完整（UTC）："),
    (coverage::WITNESS, "此节点是（或曾是）见证节点，可能缺少部分请求：见证节点只能看到涉及限额或审批的请求。"),
    (coverage::DOWN, "此节点曾在以下时段内停机，可能缺少部分请求（UTC）："),
    (
        coverage::ONE_LOG,
        "这只是一个节点的日志，不含其他节点用自有 HSM 签名的请求，也不含它们连不上此节点期间签名的请求。如需完整数据，请使用包含所有签名节点地址的配置运行 `tally report`。",
    ),
    (csv::DROPPED, "节点已删除以下时间之前的请求（UTC）："),
    (merge::MERGED_FROM, "付款数据合并自以下节点的日志："),
    (merge::FORMER_SIGNERS, "其中不含已离开集群的节点用其自身 HSM 签名的付款。"),
    (merge::UNREAD, "无法读取以下签名节点的日志，因此可能缺少部分付款："),
    (merge::PARTIAL, "以下日志仅自较晚的时间起完整，因此可能缺少部分付款（UTC）："),
    (merge::OTHER_TABLES, "只有付款和合计经过合并，其他表格均来自单个节点的日志。"),
    (
        money::WHAT_COUNTS,
        "注资转入密钥自己的充值地址，再次付出后才计为转出；客户可能已因此入账。不计入失败或被替换的付款、手续费、归集、授权、银行卡付款和无法解析的内容。",
    ),
    (money::FEE_INCREASES, "提高手续费的付款只计一次，其余版本的状态为“已被替换”。注资见合计表。"),
    (money::PRICES_OF, "价值按策略中的价格计算，价格日期为"),
    (money::UNPRICED, "合计不含没有价格的资产。"),
    ("Outflow and funding", "转出与注资"),
    ("Outflow", "转出"),
    ("Funding", "注资"),
    ("Value of outflow", "转出价值"),
    ("Value of funding", "注资价值"),
    ("Currency", "币种"),
    ("all assets", "所有资产"),
    ("replaced", "已被替换"),
    ("FIRST.bundle", "FIRST.bundle"),
    ("all keys", "所有密钥"),
    (
        "There are too many keys to list here. The saved report lists each key.",
        "密钥过多，此处不逐一列出。保存的报告会列出每个密钥。",
    ),
    ("Only the newest are listed.", "仅列出最新的记录。"),
    ("How to check this report", "如何核验本报告"),
    ("Node", "节点"),
    ("Leaves of its log", "日志条目数"),
    ("Root", "根哈希"),
    ("Signed checkpoint", "已签名的检查点"),
    ("Command", "命令"),
    ("Request", "请求"),
    ("Client", "客户端"),
    ("Action", "操作"),
    ("Address", "地址"),
    ("Payee", "收款方"),
    ("Note", "备注"),
    ("Approved by", "审批人"),
    ("Transaction", "交易"),
    ("Kind", "类别"),
    ("Exact action", "具体操作"),
    ("Chain", "链"),
    ("Chain ID", "链 ID"),
    ("Maximum fee", "最高手续费"),
    ("Fee asset", "手续费资产"),
    ("Internal amount", "内部划转金额"),
    ("Replaced", "已被替换"),
    ("Signed at (UTC)", "签名时间（UTC）"),
    ("Funding amount", "注资金额"),
    ("Allowance", "授权额度"),
    ("Card amount", "银行卡金额"),
    ("Value", "价值"),
    ("Funding value", "注资价值"),
    ("Price", "价格"),
    ("Price currency", "计价币种"),
    ("Price date", "价格日期"),
    ("Risk verdict", "风控结论"),
    ("Nonce or coin", "nonce 或输入"),
    ("Outcome reported at", "结果报告时间"),
    ("May lack", "可能缺少"),
    ("unlimited", "不限额"),
    ("no verdict", "无结论"),
    ("yes", "是"),
    ("test network", "测试网"),
    ("payment", "付款"),
    ("admin", "管理"),
    ("other", "其他"),
    ("asked", "已提交"),
    ("permitted", "已许可"),
    ("waiting", "等待审批"),
    ("refused", "系统拒绝"),
    ("failed", "失败"),
    ("rejected", "审批人驳回"),
    ("cancelled", "已取消"),
    ("expired", "已过期"),
    ("signed", "已签名（未确认发送）"),
    ("sent", "已发送"),
    ("final", "已支付"),
    ("unpaid", "未支付"),
    ("bundle proposed", "提议策略"),
    ("bundle activated", "策略生效"),
    ("bundle vetoed", "策略被否决"),
    ("bundle forked", "策略分叉"),
    ("freeze set", "冻结"),
    ("freeze lifted", "解冻"),
    ("key created", "创建密钥"),
    ("key reshared", "重新分配密钥分片"),
    ("key refreshed", "刷新密钥分片"),
    ("key repaired", "修复密钥分片"),
    ("key retired", "停用密钥"),
    ("key destroyed", "销毁密钥"),
    ("key erased", "擦除密钥分片"),
    ("kek changed", "变更密钥加密密钥"),
    ("domain changed", "变更令牌域"),
    ("export started", "开始导出"),
    ("export finished", "导出完成"),
    ("backup written", "写入备份"),
    ("backup restored", "从备份恢复"),
    ("backup loss accepted", "已接受数据丢失"),
];

impl Language {
    /// Reads `en` or `zh`; empty is English.
    pub fn parse(code: &str) -> Option<Self> {
        match code {
            "" | "en" => Some(Self::English),
            "zh" => Some(Self::Chinese),
            _ => None,
        }
    }

    pub(crate) fn tag(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::Chinese => "zh-Hans",
        }
    }

    /// Translates a built-in English label into this language.
    pub(crate) fn translate(self, english: &str) -> String {
        let found = CHINESE.iter().find(|(word, _)| self == Self::Chinese && *word == english);
        found.map_or(english, |(_, chinese)| chinese).to_owned()
    }
}
