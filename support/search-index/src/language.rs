//! Labels for reports and CSV files, in English and Simplified Chinese.

/// A language.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
pub enum Language {
    /// English.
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
    (
        "This machine is new or was restored, and may lack requests. The report is complete only from (UTC):",
        "此机器是新机器或曾被恢复，可能缺少部分请求。报告仅自以下时间起完整（UTC）：",
    ),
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
