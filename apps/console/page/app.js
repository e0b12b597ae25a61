// src/api.ts
var ApiError = class extends Error {
  constructor(body) {
    super(body.sentence);
    this.body = body;
  }
  body;
};
var clockOffsetMs = 0;
var now = () => Date.now() + clockOffsetMs;
async function call(name2, body = {}, idle = false) {
  const headers = { "content-type": "application/json", ...idle ? { "tally-idle": "1" } : {} };
  const response = await fetch(`/api/${name2}`, { method: "POST", headers, body: JSON.stringify(body) }).catch(
    () => null
  );
  if (!response) throw new ApiError({ reason: "NO_ANSWER", sentence: "", facts: {} });
  if (response.ok) return response.json();
  const isJson = response.headers.get("content-type") === "application/json";
  throw new ApiError(
    isJson ? await response.json() : { reason: String(response.status), sentence: await response.text(), facts: {} }
  );
}
async function fetchNodeInfo(idle = false) {
  const response = await call("hello", {}, idle);
  clockOffsetMs = response.time - Date.now();
  return response;
}
async function callWhenIndexed(name2, body, onProgress) {
  for (; ; ) {
    const response = await call(name2, body);
    if (response.behind === 0) return response;
    onProgress(response.behind);
  }
}

// src/text/activity-actions.ts
var activityActions = {
  "action create_key": ["Create key {0}", "创建密钥 {0}"],
  "done create_key": ["Created key {0}", "已创建密钥 {0}"],
  "action create_hsm_key": ["Create HSM key {0}", "创建 HSM 密钥 {0}"],
  "done create_hsm_key": ["Created HSM key {0}", "已创建 HSM 密钥 {0}"],
  "action import_key": ["Import key {0}", "导入密钥 {0}"],
  "done import_key": ["Imported key {0}", "已导入密钥 {0}"],
  "action import_hsm_key": ["Import HSM key {0}", "导入 HSM 密钥 {0}"],
  "done import_hsm_key": ["Imported HSM key {0}", "已导入 HSM 密钥 {0}"],
  "action refresh_key": ["Refresh the shares of key {0}", "刷新密钥 {0} 的分片"],
  "done refresh_key": ["Refreshed the shares of key {0}", "已刷新密钥 {0} 的分片"],
  "action repair_key": ["Repair a lost share of key {0}", "修复密钥 {0} 丢失的分片"],
  "done repair_key": ["Repaired a lost share of key {0}", "已修复密钥 {0} 丢失的分片"],
  "action reshare_key": ["Change the holders or threshold of key {0}", "变更密钥 {0} 的持有节点或门限"],
  "done reshare_key": ["Changed the holders or threshold of key {0}", "已变更密钥 {0} 的持有节点或门限"],
  "action retire_key": ["Retire key {0}", "停用密钥 {0}"],
  "done retire_key": ["Retired key {0}", "已停用密钥 {0}"],
  "action destroy_key": ["Destroy key {0}", "销毁密钥 {0}"],
  "done destroy_key": ["Destroyed key {0}", "已销毁密钥 {0}"],
  "action freeze": ["Freeze key {0}", "冻结密钥 {0}"],
  "done freeze": ["Froze key {0}", "已冻结密钥 {0}"],
  "action freeze cluster": ["Freeze the whole cluster", "冻结整个集群"],
  "done freeze cluster": ["Froze the whole cluster", "已冻结整个集群"],
  "action unfreeze": ["Unfreeze key {0}", "解冻密钥 {0}"],
  "done unfreeze": ["Unfroze key {0}", "已解冻密钥 {0}"],
  "action unfreeze cluster": ["Unfreeze the whole cluster", "解冻整个集群"],
  "done unfreeze cluster": ["Unfroze the whole cluster", "已解冻整个集群"],
  "action veto_policy": ["Veto a policy change", "否决一项策略变更"],
  "done veto_policy": ["Vetoed a policy change", "已否决一项策略变更"],
  "action create_kek": ["Create key-encryption key {0}", "创建密钥加密密钥 {0}"],
  "done create_kek": ["Created key-encryption key {0}", "已创建密钥加密密钥 {0}"],
  "action change_kek": ["Change key-encryption key {0}", "变更密钥加密密钥 {0}"],
  "done change_kek": ["Changed key-encryption key {0}", "已变更密钥加密密钥 {0}"],
  "done change_kek made": ["Rotated key-encryption key {0}", "已轮换密钥加密密钥 {0}"],
  "done change_kek disabled": ["Disabled a version of key-encryption key {0}", "已禁用密钥加密密钥 {0} 的一个版本"],
  "done change_kek enabled": ["Enabled a version of key-encryption key {0}", "已启用密钥加密密钥 {0} 的一个版本"],
  "done change_kek destruction-scheduled": [
    "Scheduled the destruction of a version of key-encryption key {0}",
    "已安排销毁密钥加密密钥 {0} 的一个版本"
  ],
  "done change_kek destruction-cancelled": [
    "Cancelled the destruction of a version of key-encryption key {0}",
    "已取消销毁密钥加密密钥 {0} 的一个版本"
  ],
  "done change_kek replicated": [
    "Copied key-encryption key {0} to the standby HSM",
    "已将密钥加密密钥 {0} 复制到备用 HSM"
  ],
  "action create_domain": ["Create token domain {0}", "创建令牌域 {0}"],
  "done create_domain": ["Created token domain {0}", "已创建令牌域 {0}"],
  "action change_domain": ["Change token domain {0}", "变更令牌域 {0}"],
  "done change_domain": ["Changed token domain {0}", "已变更令牌域 {0}"],
  "done change_domain rotate": ["Started a key rotation in token domain {0}", "已开始轮换令牌域 {0} 的密钥"],
  "done change_domain pause": ["Paused the key rotation in token domain {0}", "已暂停令牌域 {0} 的密钥轮换"],
  "done change_domain continue": ["Continued the key rotation in token domain {0}", "已继续令牌域 {0} 的密钥轮换"],
  "done change_domain retire": ["Retired a key version of token domain {0}", "已停用令牌域 {0} 的一个密钥版本"],
  "done change_domain shred": [
    "Started to replace and destroy all keys of token domain {0}",
    "已开始替换并销毁令牌域 {0} 的全部密钥"
  ],
  "done change_domain suspend": ["Suspended token domain {0}", "已暂停令牌域 {0}"],
  "done change_domain resume": ["Resumed token domain {0}", "已恢复令牌域 {0}"],
  "done change_domain delete": ["Deleted token domain {0}", "已删除令牌域 {0}"],
  "action export": ["Export the cards of token domain {0} to {1}", "向 {1} 导出令牌域 {0} 的银行卡"],
  "done export": ["Started to export the cards of token domain {0} to {1}", "已向 {1} 导出令牌域 {0} 的银行卡"],
  "action sign": ["Sign with key {0}", "使用密钥 {0} 签名"],
  "action sign transaction": ["Transaction", "交易"],
  "action sign allowance": ["Token allowance", "代币授权"],
  "action sign typed_data": ["Typed data", "结构化数据"],
  "action sign payment_file": ["Bank payment file", "银行付款文件"],
  "action sign call": ["Contract call that the nodes cannot decode", "节点无法解析的合约调用"],
  "action sign_raw": ["Sign a raw digest with key {0}", "使用密钥 {0} 签署原始摘要"],
  "action sign_message": ["Sign a message with key {0}", "使用密钥 {0} 签署消息"],
  "action sign_jwt": ["Sign an access token (JWT) with key {0}", "使用密钥 {0} 签署访问令牌（JWT）"],
  "action consolidate": ["Transfer between own addresses", "自有地址之间的归集"],
  "action forward": ["Card payment through route {1}", "通过路由 {1} 的银行卡付款"],
  "action generate_data_key": ["Generate a data key under {0}", "使用 {0} 生成数据密钥"],
  "action wrap": ["Encrypt data with key {0}", "使用密钥 {0} 加密数据"],
  "action unwrap": ["Decrypt data with key {0}", "使用密钥 {0} 解密数据"],
  "action rewrap": ["Re-encrypt data with key {0}", "使用密钥 {0} 重新加密数据"],
  "action tokenize": ["Store a card in token domain {0}", "在令牌域 {0} 中保存银行卡"],
  "action tokenize_many": ["Store a batch of cards in token domain {0}", "在令牌域 {0} 中批量保存银行卡"],
  "action update_card": ["Update a card in token domain {0}", "更新令牌域 {0} 中的银行卡"],
  "action reveal": ["Reveal a card number of token domain {0}", "查看令牌域 {0} 中的卡号"],
  "action reveal_many": ["Reveal a batch of card numbers of token domain {0}", "批量查看令牌域 {0} 中的卡号"],
  "action search_token": ["Search token domain {0} for a card", "在令牌域 {0} 中查找银行卡"],
  "action show_token": ["Look up a card token of token domain {0}", "查询令牌域 {0} 中的卡令牌"],
  "action list_tokens": ["List a subject's card tokens in token domain {0}", "列出令牌域 {0} 中某持卡人的卡令牌"],
  "action delete_token": ["Delete a card from token domain {0}", "删除令牌域 {0} 中的银行卡"],
  "action suspend_token": ["Suspend a card token of token domain {0}", "暂停令牌域 {0} 中的卡令牌"],
  "action resume_token": ["Resume a card token of token domain {0}", "恢复令牌域 {0} 中的卡令牌"]
};

// src/text/activity.ts
var activity = {
  ...activityActions,
  reason: ["Reason", "原因"],
  "activity payment": ["Payments", "付款"],
  "activity admin": ["Administration", "管理操作"],
  "activity other": ["Other signatures and uses", "其他签名与使用"],
  "activity remark payment": [
    "The nodes send only card payments themselves. For all others, clients report whether a payment was sent and confirmed.",
    "只有银行卡付款由节点发送。其他付款是否已发送、已确认由客户端报告。"
  ],
  "activity remark admin": ["Policy changes are listed under Reports.", "策略变更见“报告”页。"],
  "activity remark other": [
    "Permitted uses of card tokens and key-encryption keys are too frequent to list. The audit log has them.",
    "卡令牌和密钥加密密钥的正常使用过于频繁，此处不列出，可在审计日志中查到。"
  ],
  "find text": ["Payee, note, key, asset or ID", "收款方、备注、密钥或编号"],
  "find key": ["Key", "密钥"],
  "find chain": ["Chain", "链"],
  "find asset": ["Asset", "资产"],
  "find state": ["State", "状态"],
  "find dates": ["Dates refer to", "日期依据"],
  activityOfRequest: ["Request", "请求时间"],
  activityOfSignature: ["Signature", "签名时间"],
  activitySignedAt: ["Signed at", "签名时间"],
  activityFunding: ["{0} (funding)", "{0}（注资）"],
  "find since": ["Start date", "开始日期"],
  "find until": ["End date", "结束日期"],
  "find least": ["Min. amount", "最小金额"],
  "find most": ["Max. amount", "最大金额"],
  any: ["Any", "全部"],
  search: ["Search", "搜索"],
  csv: ["Download CSV", "下载 CSV"],
  more: ["Show more", "显示更多"],
  found: ["Found: {0}", "找到 {0} 项"],
  foundMore: ["Showing the latest {0}", "显示最新的 {0} 项"],
  nothingFound: ["No matches in this tab", "此标签页中没有匹配结果"],
  completeSince: [
    "Searches and CSV exports are complete from {0}. Older requests are archived.",
    "搜索和 CSV 导出涵盖 {0} 起的全部请求。更早的请求已归档。"
  ],
  indexing: ["The node is indexing its audit log. Entries remaining: {0}.", "节点正在为日志建立索引：还剩 {0} 条。"],
  activityFilters: ["Filters", "筛选"],
  activityFiltersSet: ["Filters ({0} set)", "筛选（已设置 {0} 项）"],
  activityClear: ["Clear filters", "清除筛选"],
  activityAnySigned: ["Signed, whatever the outcome", "已签名（不论结果）"],
  activityMatchesIn: ["Show the matches under {0}", "查看“{0}”中的匹配结果"],
  activityWiden: [
    "Change or clear the filters. You see only the requests that you have access to.",
    "请修改或清除筛选条件。你只能看到有权查看的请求。"
  ],
  activityNone: ["Nothing here yet", "暂无记录"],
  activityWhoSees: [
    "You see only the requests that you have access to, such as those that needed your group's approval.",
    "此处只显示你有权查看的请求，例如需要你所在审批组批准的请求。"
  ],
  activityPayeeAndNote: ["Payee and note", "收款方与备注"],
  activityFee: ["Maximum fee", "最高手续费"],
  activityAction: ["Action", "操作"],
  activityResult: ["Result", "结果"],
  activityUnknownAmount: ["Unknown amount", "金额未知"],
  activityNoAmount: ["No amount", "无金额"],
  activityAndMore: ["and {0} more", "及另外 {0} 笔"],
  activityAllowanceFor: ["Allowance for", "授权给"],
  activityUnlimited: ["Unlimited {0}", "不限额的 {0}"],
  activityNativeUnits: ["base units of the native coin", "个原生币最小单位"],
  activityTokenUnits: ["base units of {0}", "个 {0} 的最小单位"],
  activityChannel: ["Channel", "支付渠道"],
  activityCardNetwork: ["Card", "银行卡"],
  activityUnknownAction: ["Action {1} with {0}", "对 {0} 执行操作 {1}"],
  activityInDoubt: ["Outcome unknown", "结果未知"],
  activityProcessorStatus: ["Processor: HTTP status {0}", "支付处理方：HTTP 状态 {0}"],
  activityReportedBy: ["Reported by {0}", "由 {0} 报告"],
  activitySameNonce: ["Another payment with the same nonce counts instead", "以另一笔 nonce 相同的付款为准"],
  activityOverLimit: ["Would exceed limit {0}", "会超出限额 {0}"],
  activityLimitSpent: [
    "Limit {0} allows {1} in {2}, and too little of that was left.",
    "限额 {0} 规定每 {2}最多 {1}，当时的剩余额度不足。"
  ],
  activityLimitTooSmall: [
    "Limit {0} allows only {1} in {2}, so waiting does not help.",
    "限额 {0} 规定每 {2}最多 {1}，因此等待也无法通过。"
  ],
  activityNoRule: [
    "No rule permits this client to take this action with this key.",
    "没有规则许可该客户端使用此密钥执行此操作。"
  ],
  activityForbiddenBy: ["Rule {0} forbids it.", "规则 {0} 禁止此请求。"],
  activityClosestRule: [
    "No rule permits this request. Rule {0} is one example of a rule that did not match.",
    "没有规则允许此请求。规则 {0} 是未匹配的规则之一。"
  ],
  activityRuleRequires: [
    "No rule matched. For example, rule {0} requires that ",
    "没有匹配的规则。以规则 {0} 为例，未满足的条件："
  ],
  activityNodeSays: ["The node's explanation:", "节点的说明："],
  activityNoDetails: ["The details could not be loaded.", "无法加载详细原因。"],
  activityRejectedFor: ["The approver's reason:", "审批人的理由："],
  activityClient: ["{0} (tenant {1})", "{0}（租户 {1}）"],
  activityApprovers: ["Approved by", "批准人"],
  activityRequestId: ["Request ID", "请求编号"],
  activityPayments: ["{0} payments", "{0} 笔付款"],
  activityAllowances: ["Allowances", "代币授权"],
  activitySpender: ["Spender", "被授权方"],
  activityConsolidations: ["Transfers to own addresses", "转入自有地址"],
  activityOwnAddress: ["Address", "地址"],
  activitySummary: ["Decoded content (excerpt)", "解析后的内容（节选，英文）"],
  activityLogEntry: ["audit log entry {0}", "审计日志条目 {0}"],
  moreInCsv: [
    "{0} more payments are listed in the CSV download on the Activity screen.",
    "另有 {0} 笔见“记录”页的 CSV。"
  ],
  transaction: ["Transaction", "交易"],
  history: ["Request history", "请求历史"],
  logEntry: ["Audit log entry", "审计日志条目"],
  "state asked": ["Submitted", "已提交"],
  "state permitted": ["Permitted", "已许可"],
  "state permitted only": ["No signature at this node", "本节点没有签名记录"],
  "state waiting": ["Pending approval", "等待审批"],
  "state refused": ["Denied", "系统拒绝"],
  "state failed": ["Attempt failed", "尝试失败"],
  "state rejected": ["Rejected by approver", "审批人驳回"],
  "state cancelled": ["Cancelled", "已撤回"],
  "state expired": ["Expired", "已过期"],
  "state signed": ["Signed", "已签名"],
  "state signed only": ["Signed, not reported as sent", "已签名，未报告发送"],
  "state sent": ["Sent", "已发送"],
  "state replaced": ["Replaced, not counted", "已被替换，不计入"],
  "state final": ["Confirmed", "已确认"],
  "state unpaid": ["Failed or replaced", "已失败或被替换"],
  "progress sent": ["sent", "已发送"],
  "progress final": ["confirmed", "已确认"],
  "progress failed": ["failed or replaced", "已失败或被替换"],
  "request.asked": ["Submitted by {0}", "{0} 提交请求"],
  "request.permitted": ["Permitted by rule {0}", "规则 {0} 许可"],
  "request.waiting": ["Pending approval", "等待审批"],
  "request.approved": ["Approved by {0}", "{0} 批准"],
  "request.rejected": ["Rejected by {0}: {1}", "审批人 {0} 驳回：{1}"],
  "request.cancelled": ["Cancelled", "已撤回"],
  "request.expired": ["Expired", "已过期"],
  "request.refused": ["Denied. {1}", "系统拒绝。{1}"],
  "request.failed": ["An attempt failed. {1}", "一次尝试失败。{1}"],
  "request.signed": ["Signed", "已签名"],
  "request.reported": ["Reported by {0}: {1}", "{0} 报告：{1}"],
  "forward.sent": ["Sent through route {1}", "已通过路由 {1} 发送"],
  "forward.answered": ["The processor responded with HTTP status {1}", "支付处理方返回 HTTP 状态 {1}"],
  "forward.in_doubt": ["The processor did not respond, so the outcome is unknown", "支付处理方未响应，结果未知"],
  "export.started": ["Export to {1} started", "已开始向 {1} 导出"],
  "export.finished": ["Export finished with {1} cards", "导出完成，共 {1} 张卡"],
  "limit.nearly_used": ["Limit {0} is {1}% used", "限额 {0} 已用 {1}%"],
  "limit.reached": ["Limit {0} has insufficient budget", "限额 {0} 的剩余额度不足"],
  proofTitle: ["Proof of the signature", "签名证明"],
  proofHelp: [
    "A proof is a small file that shows that this node has recorded the signature. Anyone who has the policy bundle can verify it offline.",
    "证明是一个小文件，表明本节点已记录该签名。任何持有策略包的人都可以离线核验。"
  ],
  proofDownload: ["Download proof", "下载证明"],
  proofIntent: ["Download signed request", "下载已签名的请求"],
  "proof with_intent": [
    "The proof contains the signature, with which anyone can submit the payment. Save both files in one folder, and run:",
    "证明中含有签名，任何人都能凭它提交这笔付款。请将两个文件保存在同一文件夹中，然后运行："
  ],
  "proof without_intent": [
    "The client's signed request is not available to you, so the check covers the signature but not the request. Run:",
    "你无法获取客户端已签名的请求，因此核验只涵盖签名，不涵盖请求内容。请运行："
  ],
  "proof not_confirmed": [
    "A proof contains the signature, with which anyone could broadcast this transaction. You can download it once the transaction is reported as confirmed. Until then, ask an operator of the client {0}.",
    "证明中含有签名，任何人都能凭它广播此交易。交易被报告为已确认后即可下载。在此之前，请联系客户端 {0} 的操作员。"
  ],
  "proof operators_only": [
    "A proof contains the signature, and this one never becomes public on a chain. Only an operator of the client {0} can download the proof.",
    "证明中含有签名，而该签名不会在链上公开，因此只有客户端 {0} 的操作员可以下载证明。"
  ],
  "proof client_only": [
    "A proof contains the signature, and this one could serve as a credential. The console never hands it out. The client {0} can fetch it with “tally request proof”.",
    "证明中含有签名，而该签名可能被用作凭证，因此控制台一律不提供。客户端 {0} 可以用“tally request proof”获取。"
  ],
  fromUtc: ["Start date (UTC)", "开始日期（UTC）"],
  toUtc: ["End date (UTC)", "结束日期（UTC）"],
  show: ["Show", "查看"],
  print: ["Print", "打印"],
  saveReport: ["Save as a file", "保存为文件"],
  reportScale: ["Each asset has its own scale for the bars.", "每种资产的条形图使用各自的比例。"],
  reportAllKeys: ["All keys", "所有密钥"],
  reportCards: ["{0} cards", "{0} 张卡"],
  reportVersion: ["Version {0}", "版本 {0}"],
  reportEpoch: ["Share generation {0}", "第 {0} 代分片"],
  "report freeze.set": ["Frozen", "冻结"],
  "report freeze.lifted": ["Unfrozen", "解冻"],
  "report bundle.proposed": ["Policy proposed", "提议策略"],
  "report bundle.activated": ["Policy activated", "策略生效"],
  "report bundle.vetoed": ["Policy vetoed", "策略被否决"],
  "report bundle.forked": ["Two policies with one version number", "出现两份版本号相同的策略"],
  "report key.created": ["Key created", "创建密钥"],
  "report key.refreshed": ["Shares refreshed", "刷新密钥分片"],
  "report key.repaired": ["Share repaired", "修复密钥分片"],
  "report key.reshared": ["New shares issued", "重新分发密钥分片"],
  "report key.retired": ["Key retired", "停用密钥"],
  "report key.destroyed": ["Key destroyed", "销毁密钥"],
  "report key.erased": ["Key material erased", "擦除密钥材料"],
  "report kek.changed": ["Key-encryption key changed", "变更密钥加密密钥"],
  "report domain.changed": ["Token domain changed", "变更令牌域"],
  "report backup.written": ["Backup written", "写入备份"],
  "report backup.restored": ["Restored from a backup", "从备份恢复"],
  "report backup.loss_accepted": ["Loss accepted", "已接受数据丢失"],
  "report export.started": ["Card export started", "开始导出银行卡"],
  "report export.finished": ["Card export finished", "银行卡导出完成"],
  "report kek made": ["New version", "新版本"],
  "report kek disabled": ["Version disabled", "版本已禁用"],
  "report kek enabled": ["Version enabled", "版本已启用"],
  "report kek destruction-scheduled": ["Destruction scheduled", "已安排销毁"],
  "report kek destruction-cancelled": ["Destruction cancelled", "已取消销毁"],
  "report kek destroying": ["Destruction started", "已开始销毁"],
  "report kek destroyed": ["Version destroyed", "版本已销毁"],
  "report kek replicated": ["Copied to the standby HSM", "已复制到备用 HSM"],
  "report domain rotate": ["Key rotation started", "已开始轮换密钥"],
  "report domain pause": ["Key rotation paused", "密钥轮换已暂停"],
  "report domain continue": ["Key rotation continued", "密钥轮换已继续"],
  "report domain finished": ["Key rotation finished", "密钥轮换已完成"],
  "report domain retire": ["Key version retired", "密钥版本已停用"],
  "report domain shred": ["Replacement of all keys started", "已开始替换全部密钥"],
  "report domain suspend": ["Suspended", "已暂停"],
  "report domain resume": ["Resumed", "已恢复"],
  "report domain delete": ["Deleted", "已删除"],
  activityOtherRules: [
    "Other rules may allow more, for example with approval. ",
    "其他规则的条件可能更宽松，例如需要审批的规则。"
  ],
  activitySeeRules: ["See all rules in Policy", "在“策略”页查看全部规则"],
  reportTitle: ["Report: {0} (UTC)", "报告：{0}（UTC）"],
  reportRefusals: ["Denied", "系统拒绝"]
};

// src/text/approvals.ts
var approvals = {
  or: [" or ", "或"],
  nothingPending: ["No requests are pending your approval.", "没有待你批准的请求。"],
  approvedOf: ["You approved {0} of {1} requests.", "你已批准 {1} 项中的 {0} 项。"],
  youApproved: ["You approved this request.", "你已批准。"],
  confirmElsewhere: [
    "Your approval does not count yet. The policy requires you to confirm it in another node's console, so that one compromised console cannot deceive you.",
    "批准尚未生效。策略要求你在另一个节点再次核对，以免被单个页面欺骗。"
  ],
  confirmAt: ["Confirm at {0}", "前往 {0} 确认"],
  readAgain: [
    "This is this node's own copy of the request. Approve it only if it matches what you saw in the previous console.",
    "请再次核对：以下是本节点记录的内容。只有与刚才所见一致时才批准。"
  ],
  consolesDiffer: [
    "Do not continue. The content you signed in the other console differs from this node's copy, or the policy has just changed. Nothing was approved. Contact an operator.",
    "请停止操作。你的通行密钥在另一页面签署的内容与本节点显示的不同，或策略刚刚变更。未批准任何请求。请告知运维人员。"
  ],
  approvedBy: ["Approved by", "批准人"],
  missing: ["Still needed", "仍需批准"],
  budgetRemaining: ["At most {0} of {1} remains after this request ({2})", "此后至多剩余 {0}，共 {1}（{2}）"],
  budgetExceeded: [
    "Limit {0} has at most {1} remaining. After approval, the request will wait until enough budget is available.",
    "限额 {0} 至多剩余 {1}。批准后需等待额度恢复。"
  ],
  firstPayment: ["This key has never paid this payee.", "此密钥从未向该收款方付款。"],
  firstPayments: ["Payees that this key has never paid: {0}.", "此密钥从未付款过的收款方：{0} 个。"],
  firstParties: [
    "Spenders or payees that this key has never paid or given an allowance: {0}.",
    "此密钥从未付款或授权过的被授权方或收款方：{0} 个。"
  ],
  paidBefore: ["Paid before", "此前付款"],
  paidOnce: ["{1} payment of {0}", "{1} 笔，{0}"],
  paidTimes: ["{1} payments, {0} in all", "{1} 笔，共 {0}"],
  approvalNote: ["Client’s note", "客户端备注"],
  whyRule: ["Rule {0} requires approval by {1}.", "规则 {0} 要求 {1}批准。"],
  whyLimit: [
    "This passes the {0} in {1} that limit {2} allows without approval. {3} is used.",
    "限额 {2} 规定每 {1}无需审批的上限为 {0}，已用 {3}，此请求将超出上限。"
  ],
  whyAsked: ["The client has asked for approval.", "客户端主动申请了审批。"],
  riskFlagged: ["Flagged", "风控标记"],
  riskVerdict: ["Risk verdict", "风控结论"],
  riskScore: ["score {0}", "评分 {0}"],
  riskSays: ["The risk provider {0} says “{1}”.", "风控服务商 {0} 的结论是“{1}”。"],
  riskSilent: ["The request has no valid verdict of the risk provider {0}.", "此请求没有风控服务商 {0} 的有效结论。"],
  "risk usual": ["The payment fits this key's history.", "此付款符合该密钥的历史规律。"],
  "risk burst": [
    "The key has recently paid far more than usual, or the provider's history of it is incomplete.",
    "该密钥近期的付款远超平常，或风控服务掌握的历史不完整。"
  ],
  "risk large": [
    "The amount is unknown, or far above the usual amounts of this payee or key.",
    "金额未知，或远高于该收款方或密钥平常的金额。"
  ],
  "risk new-payee": [
    "The key has no established history of paying this payee.",
    "该密钥与此收款方还没有稳定的付款记录。"
  ],
  "risk lookalike": [
    "The payee is new, and its address resembles that of a known payee.",
    "这是新的收款方，且其地址与某个已知收款方相似。"
  ],
  payeeUnchecked: [
    "This node cannot yet check whether the payee is new or resembles another address.",
    "本节点暂时无法判断收款方是否为首次付款或与其他地址相似。"
  ],
  approveAgain: [
    "Your earlier approval no longer counts, because the policy has changed or the request needs a final approval.",
    "你之前批准过此请求，但策略此后已变更，或此请求还需要最终批准，请重新批准。"
  ],
  finalApproval: [
    "Yours is the final approval. The request then expires at {0} if it has not been signed.",
    "你的批准是最终批准。批准后，此请求若到 {0} 仍未签名即过期。"
  ],
  blocked: ["This request cannot be signed at present: {0}", "目前无法签名：{0}"],
  signedText: ["Text to be signed", "你将签署的文本（英文原文）"],
  compareFingerprint: [
    "Every node's console should show the same fingerprint:",
    "每个节点的控制台都应显示相同的核对词："
  ],
  nothingWhileExpired: [
    "No request can reach you while the policy bundle is expired.",
    "策略过期期间，你不会收到任何请求。"
  ],
  approvalEmptyHelp: [
    "A request appears here when a rule of the policy needs your approval for it.",
    "当策略中的规则要求你批准某个请求时，它会显示在这里。"
  ],
  approvalYours: ["Waiting for you ({0})", "待你批准（{0}）"],
  waitsForOthers: ["Approved by you, waiting for others ({0})", "你已批准，等待其他人（{0}）"],
  approvalFirstOf: ["First of {0} requests. The list is below.", "共 {0} 项，这是第一项。列表见下方。"],
  approvalPrevious: ["Previous page", "上一页"],
  approvalNext: ["Next page", "下一页"],
  approvalWarning: ["Warning", "警告"],
  approvalCheck: ["Needs attention", "需留意"],
  approvalNoneYet: ["Nobody yet", "暂无"],
  approvalNeeds: ["Needs {0}", "还需 {0}"],
  approvalNeededFrom: ["{0} ({1})", "{0}（{1}）"],
  approvalTruncated: ["Open this request to see all of it.", "请打开此请求查看全部内容。"],
  approvalPayments: ["{0} payments", "{0} 笔付款"],
  approvalPayees: ["{0} payments to {1} payees", "{0} 笔付款，{1} 个收款方"],
  approvalToOne: ["{0} to {1}", "向 {1} 支付 {0}"],
  approvalToMany: ["{0} to {1} payees", "向 {1} 个收款方支付 {0}"],
  selectForBatch: ["Select for batch approval: {0}", "选择以批量批准：{0}"],
  approvalReviewSelected: ["Review {0} selected", "核对所选的 {0} 项"],
  approvalReviewHelp: [
    "Check each request below. One passkey signature approves all that you selected ({0}).",
    "请逐项核对。一次通行密钥签名将批准所选的全部 {0} 项。"
  ],
  approveSelected: ["Approve {0} selected", "批准所选的 {0} 项"],
  approveSelectedTotal: ["Approve {0} selected: {1}", "批准所选的 {0} 项：{1}"],
  approvalBackToList: ["Back to the list", "返回列表"],
  unnamed: ["Payee without a name in the policy", "策略中没有此收款方的名称"],
  approvalOwnAddress: ["This key's own address", "此密钥自己的地址"],
  approvalUnsigned: ["Not signed", "未签名的信息"],
  approvalUnsignedWhy: [
    "This node decoded these facts too. They are not in the text that you sign, because the policy has an older edition.",
    "此节点还解析出以下信息。由于策略的版次较旧，它们不在您签名的文本中。"
  ],
  approvalNameInFile: ["Name in the file: ", "文件中的名称："],
  approvalMorePayments: ["Show the remaining payments ({0})", "显示其余 {0} 笔付款"],
  approvalClient: ["{0} (tenant {1})", "{0}（租户 {1}）"],
  approvalFee: ["Fee", "手续费"],
  approvalToken: ["Token contract", "代币合约"],
  terms: ["Details", "详情"],
  approvalValues: ["Signed values", "签名字段"],
  approvalNewPayees: ["New parties include", "新的对方包括"],
  similarAddress: [
    "An address resembles another known address. Compare every character.",
    "有地址与另一个已知地址相似，但并不相同。请逐字核对。"
  ],
  approvalThisAddress: ["In this request: ", "此请求中："],
  approvalKnownAddress: ["Known: ", "已知地址："],
  approvalUndecoded: [
    "The nodes cannot tell what this moves. Approve it only if you have checked it elsewhere.",
    "节点无法判断它会转移哪些资产。请先通过其他途径核实，再批准。"
  ],
  approvalFundsCustomer: ["This request funds a customer's deposit address.", "此请求会向客户充值地址注资。"],
  approvalReject: ["Reject…", "驳回…"],
  approvalRejectIsFinal: [
    "A rejection is final and overrides any approvals. Your reason is recorded in every node's audit log.",
    "驳回不可撤销，其他人的批准也将无效。原因会写入每个节点的审计日志。"
  ],
  approvalReason: ["Reason", "原因"],
  approvalReasonTooLong: ["The reason is too long.", "原因过长。"],
  approvalRejectNow: ["Confirm rejection", "确认驳回"],
  approvalBack: ["Back", "返回"],
  approvalRejected: ["You rejected this request.", "你已驳回。"],
  approvalCancel: ["Cancel request", "撤回请求"],
  approvalCancelIsFinal: ["A cancelled request can never be signed.", "撤回后将无法再签名。"],
  approvalCancelNow: ["Confirm cancellation", "确认撤回"],
  approvalCancelled: ["You cancelled this request.", "你已撤回。"],
  approvalYouOperate: [
    "You operate the requesting client, so you cannot approve this request.",
    "你是请求方客户端的操作员，因此不能批准此请求。"
  ],
  approvalNotApprover: ["You are not an approver for this request.", "你不是此请求的审批人。"],
  approvalNotSigned: [
    "This request has all required approvals but has not been signed yet.",
    "已获全部批准，尚未签名。"
  ],
  approvalApprovedText: ["Approved text", "已批准的文本（英文原文）"]
};

// src/text/cards.ts
var cards = {
  cardsIntro: [
    "A token domain stores card numbers, and gives applications card tokens in their place. The console shows neither.",
    "令牌域保存卡号，并向应用程序提供令牌作为替代。控制台既不显示卡号，也不显示令牌。"
  ],
  cardsSearch: ["Search by token domain or tenant", "按令牌域或租户搜索"],
  cardsNone: ["No token domains to show", "没有可显示的令牌域"],
  cardsNoneAdvice: [
    "A token domain stores card numbers. Operators create one with `tally domain create`. To see existing ones, ask an admin for a view of their tenant.",
    "令牌域用于保存卡号。运维人员可用 `tally domain create` 创建。如需查看已有的令牌域，请让管理员授予该租户的查看权限。"
  ],
  cardsNoMatch: ["No token domain matches", "没有匹配的令牌域"],
  "cardState pending": ["Being created", "创建中"],
  "cardState active": ["Active", "使用中"],
  "cardState suspended": ["Suspended", "已暂停"],
  "cardState deleted": ["Deleted", "已删除"],
  cardsStored: ["Cards stored", "已保存的卡"],
  cardsNotCounted: ["Not counted", "不统计"],
  "cardReuse random": ["A new token for each request", "每次请求生成新令牌"],
  "cardReuse per-domain": ["One token for each card", "每张卡一个令牌"],
  "cardReuse per-subject": ["One token for each card and customer", "每张卡对每位客户一个令牌"],
  cardsMode: ["Mode", "模式"],
  "cardMode strict": ["Strict", "严格"],
  "cardMode hybrid": ["Hybrid", "混合"],
  "cardMode one-way": ["One-way", "单向"],
  "cardModeHelp strict": ["Encrypted inside the HSM", "在 HSM 内加密"],
  "cardModeHelp hybrid": ["Encrypted by the node, with a key that the HSM protects", "由节点加密，密钥受 HSM 保护"],
  "cardModeHelp one-way": ["Stores only fingerprints of card numbers", "只保存卡号的指纹"],
  cardsHome: ["Home node", "归属节点"],
  cardsOfTenant: ["Serves tenant {0}", "服务于租户 {0}"],
  cardsElsewhere: [
    "This token domain is served by its home node, {0}. Only that node knows its counts, keys, backup and forwards.",
    "此令牌域由归属节点 {0} 提供服务。只有该节点知道它的数量、密钥、备份和转发情况。"
  ],
  cardsHomeAway: [
    "This node cannot reach {0}. The token domain is unavailable while its home node is down.",
    "本节点无法连接 {0}。归属节点停机期间，此令牌域不可用。"
  ],
  cardsKeys: ["Keys and rotation", "密钥与轮换"],
  "cardKey data": ["Data key", "数据密钥"],
  "cardKey index": ["Index key", "索引密钥"],
  "cardKey kek": ["KEK", "密钥加密密钥"],
  "cardKeyHelp data": ["Encrypts card numbers", "加密卡号"],
  "cardKeyHelp index": ["Recognises a stored card", "识别已保存的卡"],
  "cardKeyHelp kek": ["Encrypts the data key", "加密数据密钥"],
  cardsInUse: ["In use", "当前版本"],
  cardsPrevious: ["Version {0} is not retired yet", "版本 {0} 尚未退役"],
  cardsPreviousInUse: ["Cards still under version {0}: {1}", "仍使用版本 {0} 的卡：{1} 张"],
  cardsRotation: ["Rotation", "轮换"],
  cardsNeverRotated: ["Never rotated", "从未轮换"],
  cardsRotated: ["Finished", "已完成"],
  cardsRotating: ["Rotating to version {0}", "正在轮换至版本 {0}"],
  cardsRotationPaused: ["Rotation to version {0} paused", "轮换至版本 {0} 已暂停"],
  cardsProgress: ["Cards done: {0} of {1}", "已处理 {0} 张，共 {1} 张"],
  cardsRoutes: ["Routes to processors", "支付处理方路由"],
  cardsRoute: ["Route", "路由"],
  cardsProcessor: ["Processor", "支付处理方"],
  cardsSends: ["Sends", "发送内容"],
  cardsSendsCard: ["Card, without CVV", "卡信息，不含 CVV"],
  cardsSendsCvv: ["Card and CVV", "卡信息和 CVV"],
  cardsRouteRemoved: ["No longer in the policy", "已从策略中移除"],
  cardsNoRoutes: ["No routes", "没有路由"],
  cardsNoRoutesAdvice: [
    "A route in the policy’s `routes.toml` lets the node forward a stored card to a payment processor.",
    "在策略的 `routes.toml` 中添加路由后，节点即可将已保存的卡转发给支付处理方。"
  ],
  cardsForwards: ["Forwards", "转发次数"],
  cardsNoneYet: ["None yet", "暂无"],
  cardsLatest: ["Latest forwards", "最近的转发"],
  cardsResult: ["Result", "结果"],
  cardsAnswered: ["Answered, HTTP {0}", "已响应，HTTP {0}"],
  "cardForward in_doubt": ["In doubt", "结果不明"],
  "cardForward no_response": ["No response yet", "尚无响应"],
  cardsInDoubt: ["Forwards in doubt: {0}.", "结果不明的转发：{0} 笔。"],
  cardsInDoubtAdvice: [
    "The card may have been charged. Ask the processor before you charge it again, as `docs/runbooks/forward-in-doubt.md` describes.",
    "该卡可能已被扣款。再次扣款前，请先向支付处理方核实，步骤见 `docs/runbooks/forward-in-doubt.md`。"
  ],
  cardsListInDoubt: ["Latest forwards in doubt", "最近结果不明的转发"],
  cardsIndexing: [
    "The node is still indexing its audit log, so the latest forwards may be missing. Reload in a moment.",
    "节点仍在为审计日志建立索引，最近的转发可能尚未显示。请稍后刷新。"
  ],
  cardsForwardsFailed: ["The forwards could not be loaded: {0}", "无法加载转发记录：{0}"]
};

// src/text/ceremony.ts
var ceremony = {
  ceremony: ["Key ceremony", "密钥仪式"],
  ceremonyHelp: [
    "Witnesses and auditors sign the records of a key ceremony here. You need no login. The files that you open stay in your browser.",
    "见证人和审计人员在此签署密钥仪式的记录，无需登录。你打开的文件只保留在浏览器中。"
  ],
  beforeCeremony: ["Before the ceremony: create a passkey", "仪式之前：创建通行密钥"],
  ceremonyPasskeyHelp: [
    "Your device asks twice: to create the passkey, and to test it. The passkey gives no access to the cluster.",
    "设备会请求确认两次：先创建通行密钥，再进行测试。此通行密钥不能用于访问集群。"
  ],
  shortName: ["A short name for you (letters, digits, . _ -)", "你的简称（字母、数字、. _ -）"],
  sendCeremonyEntry: [
    "Send these lines to the ceremony's administrator before you leave the page. They are not secret.",
    "离开本页前，请将以下内容发给仪式管理员。内容无需保密。"
  ],
  keepFingerprint: [
    "Write down your passkey's fingerprint. The opening record must show the same words beside your name.",
    "请记下通行密钥的核对词。开始记录中你的姓名旁应显示相同的单词。"
  ],
  duringCeremony: ["During the ceremony: sign a record", "仪式期间：签署记录"],
  signingFile: [
    "Signing file from the administrator, or from another console",
    "来自仪式管理员或另一个控制台的待签文件"
  ],
  notSigningFile: [
    "This is not a signing file, or it is damaged. Ask the administrator for the file that `tally ceremony sign --for-console` writes.",
    "这不是待签文件，或文件已损坏。请向仪式管理员索取 `tally ceremony sign --for-console` 生成的文件。"
  ],
  notCeremonyRecord: [
    "This file asks for a signature of something other than an opening record, an exception or a closing record. Nothing was signed. Report this to the other participants.",
    "此文件要求签署的内容不是开始记录、例外或结束记录。未签署任何内容。请告知其他参与者。"
  ],
  otherOpening: [
    "Do not continue. The record in this file does not belong to the opening record that comes with it.",
    "请勿继续。此文件中的记录与随附的开始记录不符。"
  ],
  signedOtherRecord: [
    "Do not continue. The previous console had your passkey sign something other than the record in this file, or the file was changed. Contact an operator.",
    "请勿继续。上一个控制台让你的通行密钥签署的不是此文件中的记录，或文件已被修改。请联系运维人员。"
  ],
  otherCluster: [
    "This record is for the cluster {0}, but this console belongs to the cluster {1}.",
    "此记录属于集群 {0}，而此控制台属于集群 {1}。"
  ],
  consoleNotListed: [
    "The opening record does not list this console, so a signature made here would not count. Ask the administrator for the right address.",
    "开始记录未列出此控制台，在此签署无效。请向仪式管理员索取正确的地址。"
  ],
  notParticipant: [
    "This ceremony does not list the passkey that was used. Try again with another passkey. If you have only one, the record has the wrong key for you: tell the other participants.",
    "此仪式未列出所用的通行密钥。请换一个通行密钥重试。如果你只有一个，说明记录中你的公钥有误，请告知其他参与者。"
  ],
  "record opening": ["Opening record", "开始记录"],
  "record exception": ["Exception", "例外"],
  "record closing": ["Closing record", "结束记录"],
  "meaning opening": [
    "By signing, you agree to take part in this ceremony, with this script and these participants.",
    "签署即表示你同意按此脚本、与这些参与者一起参加本次仪式。"
  ],
  "meaning exception": [
    "By signing, you accept this deviation from the script, and the reason for it.",
    "签署即表示你认可这次对脚本的偏离及其原因。"
  ],
  "meaning closing": [
    "By signing, you confirm that this record lists every deviation that you know of, and you accept the duties that the script gives to your role.",
    "签署即表示你确认此记录列出了你所知的全部偏离，并接受脚本为你的角色规定的职责。"
  ],
  isRehearsal: ["REHEARSAL. Your signature will not be valid in a real ceremony.", "演练。你的签名在正式仪式中无效。"],
  isRealRun: ["This is a real ceremony, not a rehearsal.", "这是正式仪式，不是演练。"],
  ceremonyTitle: ["Ceremony", "仪式"],
  ceremonyKey: ["Key", "密钥"],
  ceremonyCluster: ["Cluster", "集群"],
  ceremonyTenant: ["Tenant", "租户"],
  runId: ["Run ID", "本次仪式的 ID"],
  scriptDigest: ["Script digest", "脚本摘要"],
  shareHolders: ["Nodes with key shares", "持有密钥分片的节点"],
  policyBundle: ["Policy bundle", "策略包"],
  consolesNeeded: ["Consoles per signature", "每个签名所需的控制台数"],
  participants: ["Participants", "参与者"],
  roles: ["Roles", "角色"],
  "ceremonyRole administrator": ["administrator", "仪式管理员"],
  "ceremonyRole witness": ["witness", "见证人"],
  roleOfNode: ["{0} of {1}", "{1} 的 {0}"],
  publicKey: ["Public key", "公钥"],
  passkeyFingerprint: ["Passkey with the fingerprint", "通行密钥，核对词为"],
  exceptionNumber: ["Exception {0}", "例外 {0}"],
  deviation: ["Deviation", "偏离"],
  givenReason: ["Reason given", "所述原因"],
  abortRun: ["Abort the ceremony", "中止仪式"],
  replacePerson: ["Replace {0} with {1} in all roles", "由 {1} 接替 {0} 的全部角色"],
  newcomer: ["New participant", "新参与者"],
  skipStep: ["Skip the step {0}", "跳过步骤 {0}"],
  repeatStep: [
    "Repeat the step {0}. Earlier records that no longer count: {1}",
    "重做步骤 {0}。不再有效的先前记录：{1} 条"
  ],
  runAborted: ["The ceremony was aborted.", "仪式已中止。"],
  noExceptions: ["The ceremony had no exceptions.", "本次仪式没有例外。"],
  filesCovered: ["Files in the transcript", "仪式档案中的文件数"],
  keyWasImported: [
    "This key was imported. It has existed in one piece outside the cluster, and copies may remain.",
    "此密钥是导入的。它曾完整存在于集群之外，可能仍有副本。"
  ],
  rootAddress: ["Root key's address ({0})", "根密钥的地址（{0}）"],
  keyIdentity: ["Key identity", "密钥标识"],
  acceptedDuties: ["Roles whose duties are accepted", "接受职责的角色"],
  recoveryShare: ["Recovery share", "恢复分片"],
  shareOfRecoveryKey: ["Share {0} of the recovery key", "第 {0} 份，所属恢复密钥："],
  logCheckpoints: ["Checkpoints of the audit logs", "审计日志的检查点"],
  logEntries: ["{0} entries, Merkle root", "{0} 条记录，Merkle 根："],
  showScript: ["Show the script, with each role's duties", "查看脚本及各角色的职责"],
  showRecord: ["Show the complete record", "查看完整记录"],
  recordDigest: ["Digest of this record", "此记录的摘要"],
  compareRecord: [
    "Compare these words aloud with the other participants. Everyone must sign the same record.",
    "请与其他参与者口头核对以下单词。所有人必须签署同一份记录。"
  ],
  signRecord: ["Sign with a passkey", "用通行密钥签署"],
  signRehearsal: ["Sign the rehearsal with a passkey", "用通行密钥签署演练记录"],
  signedAs: ["Signed with the passkey of:", "签署所用通行密钥属于："],
  signerUnknown: [
    "This file does not name the passkey that signed it. The signature counts only if an earlier exception made you a participant.",
    "此文件未列出签署所用的通行密钥。只有先前的例外已将你加为参与者时，签名才有效。"
  ],
  saveSigned: ["Save the signed file", "保存已签署的文件"],
  returnSignedFile: [
    "Your signature is complete. Save the file, and give it to the administrator.",
    "签名已完成。请保存文件并交给仪式管理员。"
  ],
  signAtOtherConsole: [
    "You have signed in {0} of {1} consoles. Save the file, open it in another console, and sign it again there:",
    "你已在 {0} 个控制台签署，共需 {1} 个。请保存文件，在另一个控制台打开并再次签署："
  ],
  readRecordAgain: [
    "Read the record again. Sign only if it matches what the previous console showed.",
    "请再次阅读记录。只有内容与上一个控制台所示一致时才签署。"
  ]
};

// src/text/common.ts
var common = {
  waiting: ["Approvals", "审批"],
  activity: ["Activity", "记录"],
  reports: ["Reports", "报告"],
  rules: ["Policy", "策略"],
  nodes: ["Operations", "运维"],
  request: ["Request", "请求"],
  confirm: ["Confirm at this node", "在此节点确认"],
  enrol: ["New passkey", "新建通行密钥"],
  login: ["Log in", "登录"],
  logout: ["Log out", "退出"],
  trial: ["trial", "试用"],
  shortcuts: [
    "j and k: next and previous item. Enter: open. /: search. No shortcut approves a request.",
    "j 和 k：下一项和上一项。Enter：打开。/：搜索。任何快捷键都不会批准请求。"
  ],
  sentenceGap: [" ", ""],
  comma: [", ", "、"],
  minutes: ["{0} min", "{0} 分钟"],
  hours: ["{0} h", "{0} 小时"],
  listChanged: ["The list has changed. Refresh", "列表已更新：点击查看"],
  loginHelp: [
    "Logging in gives read access only. You confirm approvals separately with your passkey.",
    "登录后只能查看。每次批准都需要单独验证通行密钥。"
  ],
  loginWithPasskey: ["Log in with a passkey", "使用通行密钥登录"],
  loginLost: [
    "The node accepted your login, but its session cookie did not come back. Allow cookies for this address, and check that no proxy removes them.",
    "节点已接受登录，但没有收到会话 Cookie。请允许此地址使用 Cookie，并确认代理没有将其移除。"
  ],
  value: ["Value", "价值"],
  valueAtLeast: ["at least {0}", "至少 {0}"],
  valueAt: ["Worth {0} at the policy’s prices of {1}", "按策略中 {1} 的价格计，价值 {0}"],
  pricesOf: ["Values are at the policy’s prices of {0}.", "价值按策略中 {0} 的价格计算。"],
  funding: ["Funding of deposit addresses", "向充值地址注资"],
  gapDown: [
    "{0} was stopped within these times, and may lack their payments: {1}.",
    "{0} 曾在以下时段内停机，可能缺少其间的付款：{1}。"
  ],
  gapWitness: [
    "{0} is or was a witness. It may lack every payment that needed no limit and no approval.",
    "{0} 是（或曾是）见证节点，可能缺少所有不涉及限额和审批的付款。"
  ],
  gapJoined: [
    "{0} is a new or restored machine, and may lack payments before {1}.",
    "{0} 是新机器或曾被恢复，可能缺少 {1} 之前的付款。"
  ],
  gapRemedy: [
    "For complete figures, run “tally report”, which merges the logs of all signers.",
    "如需完整数据，请运行“tally report”，它会合并所有签名节点的日志。"
  ],
  oneLog: [
    "This is one node’s log, without what other nodes signed with their own HSMs or while they could not reach it. “tally report” merges the logs of all signers.",
    "这只是一个节点的日志，不含其他节点用自有 HSM 签名的请求，也不含它们连不上此节点期间签名的请求。“tally report”会合并所有签名节点的日志。"
  ],
  trialHelp: [
    "This is a development cluster. You do not need a passkey, because the node signs for the user you choose.",
    "这是开发用集群。无需通行密钥，节点会代表所选用户签名。"
  ],
  tryAs: ["Try as {0}", "以 {0} 的身份试用"],
  enrolHelp: [
    "Create two passkeys on different devices, in case you lose one. Your device asks twice: to create the passkey, and to test it. A passkey works after the admins add it to the policy.",
    "请在不同设备上创建两个通行密钥，以防丢失。设备会请求确认两次：先创建通行密钥，再进行测试。管理员将通行密钥写入策略后即可使用。"
  ],
  yourName: ["Your name in the policy (letters, digits, . _ -)", "你在策略中的名称（字母、数字、. _ -）"],
  deviceName: ["Device name", "设备名称"],
  iAmAdmin: ["I am an admin and will sign policy changes with this passkey", "我是管理员，将用此通行密钥签署策略变更"],
  createPasskey: ["Create passkey", "创建通行密钥"],
  passkeyCreated: ["The passkey was created.", "通行密钥已创建。"],
  sendEntry: [
    "Send this entry to an admin before you leave the page. It is not secret.",
    "离开本页前，请将以下内容发给管理员。内容无需保密。"
  ],
  readFingerprint: [
    "Read this fingerprint aloud to the admins. They should see the same words before they sign.",
    "请向管理员口头读出以下指纹。他们在签署前应看到相同的单词。"
  ],
  copy: ["Copy", "复制"],
  copied: ["Copied.", "已复制。"],
  passkeyFailed: [
    "The passkey did not sign. The prompt was cancelled or timed out, or this device has none of your passkeys.",
    "通行密钥未签名：操作已取消、已超时，或此设备上没有你的通行密钥。"
  ],
  approve: ["Approve", "批准"],
  amount: ["Amount", "金额"],
  to: ["To", "收款方"],
  requestedBy: ["Requested by", "请求方"],
  withKey: ["{0} (tenant {1}), using key {2}", "{0}（租户 {1}），使用密钥 {2}"],
  note: ["Note", "备注"],
  rule: ["Rule", "规则"],
  quorum: ["{0} of {1}", "{1} 中的 {0} 人"],
  until: ["Expires", "到期时间"],
  limit: ["Limit", "限额"],
  state: ["State", "状态"],
  time: ["Time", "时间"],
  bundleExpires: [
    "The policy bundle expires on {0}. Signing stops then, unless the admins renew it.",
    "策略包将于 {0} 到期。若管理员未续期，届时将停止签名。"
  ],
  bundleRenews: [
    "The policy bundle expires on {0}. Its renewal is scheduled for {1}.",
    "策略包将于 {0} 到期。续期已预定于 {1} 生效。"
  ],
  bundleExpired: [
    "The policy bundle expired on {0}. Nothing can be approved, signed, unwrapped or revealed until the admins renew it.",
    "策略包已于 {0} 过期。管理员续期之前，无法批准、签名、解密或查看卡号。"
  ],
  limits: ["Limits", "限额"],
  name: ["Name", "名称"],
  file: ["File", "文件"],
  text: ["Text", "文本"],
  storedDraft: ["Version {0} needs admin signatures. Signed by: {1}", "版本 {0} 等待管理员签署。已签署：{1}"],
  overview: ["Overview", "总览"],
  keys: ["Keys", "密钥"],
  cards: ["Cards", "银行卡"],
  justNow: ["just now", "刚刚"],
  withinMinute: ["in less than a minute", "不到 1 分钟后"],
  menu: ["Menu", "菜单"],
  mainMenu: ["Main menu", "主菜单"],
  skipToContent: ["Skip to the content", "跳到正文"],
  loading: ["Loading…", "正在加载…"],
  loadFailed: ["This screen could not be loaded", "无法加载此页面"],
  tryAgain: ["Try again", "重试"],
  copyItem: ["Copy {0}", "复制 {0}"],
  copyFailed: ["The browser did not allow copying.", "浏览器不允许复制。"],
  days: ["{0} days", "{0} 天"],
  seconds: ["{0} s", "{0} 秒"],
  testNetwork: ["{0} (test network)", "{0}（测试网）"],
  evmChain: ["EVM chain {0}", "EVM 链 {0}"],
  bank: ["Bank", "银行"]
};

// src/text/errors-of-keys.ts
var errorsOfKeys = {
  KEY_NOT_FOUND: ["The key does not exist, or you do not have access to it.", "该密钥不存在，或你无权查看。"],
  KEY_EXISTS: ["A key with this name already exists.", "已存在同名密钥。"],
  KEY_ALREADY_HELD: [
    "The cluster already has the key to be imported, or a related one.",
    "集群已持有要导入的密钥或与之相关的密钥。"
  ],
  KEY_NOT_ACTIVE: ["The key is not active yet.", "密钥尚未启用。"],
  KEY_PURPOSE: ["The key's purpose does not allow this kind of content.", "该密钥的用途不允许签署这类内容。"],
  KEY_SCHEME: ["The key's signature scheme cannot sign this kind of content.", "该密钥的签名算法不能签署这类内容。"],
  KEY_RETIRED: ["The key is retired and can never sign again.", "密钥已停用，永远不能再签名。"],
  KEY_NOT_RETIRED: ["A key must be retired before it is destroyed.", "销毁密钥之前必须先停用。"],
  KEY_NOT_EXPORTABLE: ["This key cannot be exported.", "该密钥不能导出。"],
  KEY_CHANGING: ["Another change to the key's shares is in progress.", "该密钥的分片正在进行另一项变更。"],
  STALE_EPOCH: ["Another change to the key's shares came first.", "该密钥的分片已先被另一项操作变更。"],
  NO_SHARE: ["This node holds no share of the key.", "本节点没有该密钥的分片。"],
  HOLLOW_SHARE: [
    "This node's share was restored from a backup, and cannot sign until the key is refreshed.",
    "本节点的分片是从备份恢复的，刷新密钥分片后才能签名。"
  ],
  REPAIR_NEEDED: [
    "A node has lost its share of the key. The key must be repaired first.",
    "有节点丢失了该密钥的分片，须先修复。"
  ],
  REPAIR_NOT_ACCEPTED: ["A node's operator has not consented to the repair.", "有节点的运维人员尚未同意此次修复。"],
  REQUEST_FORGOTTEN: [
    "The call may have been carried out. The node no longer keeps request IDs of this age.",
    "此调用可能已经执行。节点已不再保留这么早的请求 ID。"
  ],
  ONE_TIME_KEY_GONE: [
    "A node's one-time key for the import is gone. The import must be requested again.",
    "某节点用于导入的一次性密钥已失效，须重新发起导入。"
  ],
  IMPORT_INVALID: ["The file to be imported failed a node's checks.", "要导入的文件未通过节点的检查。"],
  HOME_NODE: [
    "The key is in the HSM of another node, and only that node can use it.",
    "该密钥在另一个节点的 HSM 中，只有该节点能使用。"
  ],
  HSM_NOT_OFFERED: ["The node's HSM does not support this kind of key.", "该节点的 HSM 不支持这类密钥。"],
  KEK_DISABLED: ["This version of the key-encryption key is disabled.", "密钥加密密钥的这个版本已禁用。"],
  KEK_DESTROYED: ["This version of the key-encryption key is destroyed.", "密钥加密密钥的这个版本已销毁。"],
  KEK_STATE: [
    "The state of the key-encryption key does not allow this change.",
    "密钥加密密钥的当前状态不允许此变更。"
  ],
  KEK_VERSION_UNKNOWN: ["The key-encryption key has no such version.", "密钥加密密钥没有这个版本。"],
  KEK_NOT_REPLICABLE: [
    "This version of the key-encryption key cannot be copied to a standby HSM.",
    "密钥加密密钥的这个版本不能复制到备用 HSM。"
  ],
  BLOB_TAMPERED: [
    "The wrapped data was modified, or belongs to another key or context.",
    "加密数据已被修改，或属于其他密钥或上下文。"
  ],
  CARD_INVALID: ["The value is not a valid card number.", "该值不是有效的卡号。"],
  CARD_BRAND: ["The token domain does not accept cards of this brand.", "令牌域不接受该品牌的银行卡。"],
  CARD_IN_TEXT: [
    "A text field appears to contain a card number. Nothing was stored.",
    "文本字段中似乎含有卡号，未保存任何内容。"
  ],
  CARD_DETAILS_INVALID: [
    "A detail of the card, such as its expiry date, is invalid or cannot be stored.",
    "银行卡的某项信息（如有效期）无效或无法保存。"
  ],
  CARD_INCOMPLETE: [
    "The route needs a detail that the stored card lacks.",
    "路由需要的某项信息在已保存的银行卡中缺失。"
  ],
  CARD_CHANGED: ["The card was changed by another update first.", "该银行卡已先被另一次更新修改。"],
  CVV_MISSING: [
    "The route needs the card's security code, which the node does not have.",
    "路由需要银行卡安全码，但节点没有该安全码。"
  ],
  SUBJECT_MISMATCH: ["The card is stored for another customer.", "该银行卡属于另一位客户。"],
  SUBJECT_NOT_KEPT: ["This token domain does not store to whom a card belongs.", "该令牌域不保存银行卡的归属信息。"],
  PURPOSE_REQUIRED: ["A request to reveal a card number must state its purpose.", "查看卡号的请求必须说明用途。"],
  ENUMERATION_GUARD: ["Too many similar card numbers have been tried.", "尝试过的相似卡号过多。"],
  TOKEN_NOT_FOUND: ["The token domain has no such card token.", "令牌域中没有该卡令牌。"],
  TOKEN_EXPIRED: ["The card token has expired.", "卡令牌已过期。"],
  TOKEN_SUSPENDED: ["The card token is suspended.", "卡令牌已暂停。"],
  TOKEN_SHREDDED: ["The card token was deleted.", "卡令牌已删除。"],
  TOKEN_USED_UP: [
    "The card number has been revealed as often as its token domain allows.",
    "该卡号的查看次数已达到令牌域的上限。"
  ],
  TOKENS_EXHAUSTED: [
    "The token domain's format has too few tokens left for this card.",
    "按令牌域的格式，此卡可用的令牌已不足。"
  ],
  TOKEN_DOMAIN_NOT_FOUND: [
    "The token domain does not exist, or you do not have access to it.",
    "该令牌域不存在，或你无权查看。"
  ],
  TOKEN_DOMAIN_SUSPENDED: ["The token domain is suspended.", "令牌域已暂停。"],
  TOKEN_DOMAIN_DELETED: ["The token domain was deleted, and its keys are destroyed.", "令牌域已删除，其密钥已销毁。"],
  TOKEN_DOMAIN_ONE_WAY: [
    "The token domain stores only fingerprints, not card numbers.",
    "该令牌域只保存指纹，不保存卡号。"
  ],
  DATA_KEY_SPENT: [
    "The token domain's data key has reached its maximum use and must be rotated.",
    "令牌域的数据密钥已达到使用上限，必须轮换。"
  ],
  KEY_VERSION_NEEDED: ["Card tokens or keys still depend on this key version.", "仍有卡令牌或密钥依赖此密钥版本。"],
  KEY_VERSION_STATE: [
    "The token domain has no such key version that can be retired.",
    "令牌域中没有这个可停用的密钥版本。"
  ],
  ROTATION_STATE: ["The state of the key rotation does not allow this change.", "密钥轮换的当前状态不允许此变更。"],
  IMPORT_STATE: ["Another run of the same card import is ahead of this one.", "同一批银行卡的另一次导入已在进行。"],
  BATCH_ROWS: ["The batch has too many rows.", "批量请求的行数过多。"],
  ROUTE_NOT_FOUND: ["The policy has no such route for this token domain.", "策略中没有该令牌域的这条路由。"],
  ROUTE_VALUE_INVALID: ["The amount or another value does not fit the route.", "金额或其他值不符合路由的要求。"],
  RECIPIENT_NOT_FOUND: [
    "The policy has no such recipient for this token domain, or the recipient's key has expired.",
    "策略中没有该令牌域的这个接收方，或接收方的密钥已过期。"
  ],
  PROCESSOR_NOT_CONFIGURED: [
    "The route's payment processor is not set up at the token domain's home node.",
    "令牌域的归属节点尚未配置该路由的支付处理方。"
  ],
  NOT_SENT: [
    "The node could not connect to the payment processor, and has sent nothing.",
    "节点无法连接支付处理方，未发送任何内容。"
  ],
  NO_RESPONSE: ["The payment processor has not responded yet.", "支付处理方尚未响应。"],
  FORWARD_IN_DOUBT: [
    "The card may have been charged, but the node has no readable response. Ask the processor before you repeat it.",
    "银行卡可能已被扣款，但节点没有收到可读的响应。重试前请先向处理方核实。"
  ]
};

// src/text/errors.ts
var errors = {
  ...errorsOfKeys,
  "fact update_first": ["Nodes that need an upgrade", "版本过旧的节点"],
  "fact not_heard_of": ["Nodes that have not responded", "未响应的节点"],
  "fact rule": ["Rule", "规则"],
  "fact condition": ["Failed condition", "未满足的条件"],
  "fact limit": ["Limit", "限额"],
  "fact node": ["Node", "节点"],
  "fact key": ["Key", "密钥"],
  "fact field": ["Field", "字段"],
  "fact action": ["Action", "操作"],
  "fact needed": ["Needed", "需要"],
  "fact available": ["Available", "可用"],
  NO_ANSWER: [
    "The node is not responding. Try again, or use another node's console.",
    "节点无响应。请重试，或使用其他节点的控制台。"
  ],
  NO_SUCH_CALL: ["The node has been upgraded. Reload the page.", "节点已升级，请重新加载页面。"],
  LOGGED_OUT: ["Your session has ended. Log in again.", "会话已结束，请重新登录。"],
  UNKNOWN_PASSKEY: [
    "This passkey is not in the active policy, or is not authorised for this action. Contact an admin.",
    "当前策略中没有此通行密钥，或它不能用于此操作。请联系管理员。"
  ],
  PASSKEY: ["The passkey signature was not accepted: {0}.", "通行密钥的签名未被接受（{0}）。"],
  ACL: ["The policy does not give you access to this.", "策略不允许你访问此内容。"],
  REQUEST_NOT_FOUND: [
    "The request does not exist on this node, or you do not have access to it.",
    "本节点没有该请求，或你无权查看。"
  ],
  REQUEST_UNKNOWN: ["Some nodes did not respond, so the request may exist.", "部分节点未响应，该请求可能存在。"],
  REQUEST_ID_CONFLICT: ["The request ID was already used for a different request.", "该请求编号已用于另一个请求。"],
  MALFORMED: ["The request is not correctly encoded.", "请求的编码不正确。"],
  OVERSIZED: ["The request is too large.", "请求过大。"],
  PARAMETER_RANGE: ["The input is not valid.", "输入无效。"],
  CONTENT_MISSING: ["The node does not have the file that the request refers to.", "节点没有该请求引用的文件。"],
  UNKNOWN_CLIENT: [
    "The client is not in the active policy, or its certificate has expired.",
    "客户端不在当前策略中，或其证书已过期。"
  ],
  INTENT_SIGNATURE: ["The request is not signed with the client's registered key.", "请求未使用客户端登记的密钥签名。"],
  EXPIRED: ["The request has expired.", "请求已过期。"],
  TOO_EARLY: ["The request is not valid yet. A clock may be wrong.", "请求尚未生效，可能是时钟有误。"],
  VALIDITY_TOO_LONG: ["The request is valid for longer than the policy allows.", "请求的有效期超过了策略允许的时长。"],
  CANCELLED: ["The request was cancelled.", "请求已被撤回。"],
  ALREADY_SIGNED: ["The request has already been signed.", "该请求已经签名。"],
  POLICY_DENIED: ["The policy does not permit this request.", "策略不允许此请求。"],
  VELOCITY_LIMIT: ["The request would exceed a velocity limit.", "该请求会超出限额。"],
  LIMIT_BLOCKED: [
    "A velocity limit is blocked for a while, because the clocks were wrong or its window was extended.",
    "由于时钟曾经有误或时间窗口被延长，某个限额暂时被锁定。"
  ],
  STATEMENT_MISSING: [
    "The policy requires an attestation from a risk provider, and the request has no valid one.",
    "策略要求风控服务商出具证明，但请求中没有有效的证明。"
  ],
  CEREMONY_OPEN: [
    "The key cannot be used until its ceremony is closed and recorded in the policy.",
    "密钥仪式结束并记入策略之前，不能使用该密钥。"
  ],
  FROZEN: ["The key or the whole cluster is frozen.", "密钥或整个集群已冻结。"],
  FREEZE_NOT_FOUND: ["No such freeze is in force.", "没有这项生效中的冻结。"],
  NO_PROOF: [
    "This node has no proof of the signature. Try another node's console.",
    "本节点没有该签名的证明，请尝试其他节点的控制台。"
  ],
  NOT_COSIGNED: ["Too few log witnesses have cosigned the proof so far.", "目前为该证明联署的日志见证方不足。"],
  APPROVALS_REQUIRED: ["The request needs more approvals.", "该请求还需要更多批准。"],
  REJECTED: ["An approver rejected the request.", "审批人驳回了该请求。"],
  NOT_WAITING: ["The request is no longer pending approval.", "该请求已不再等待批准。"],
  NOT_AN_APPROVER: ["You are not in a group whose approval this request needs.", "你不属于该请求所需的审批组。"],
  APPROVAL_INITIATOR: [
    "You operate the requesting client, so another approver must decide.",
    "你是请求方客户端的操作员，须由其他审批人决定。"
  ],
  APPROVAL_SIGNATURE: [
    "The approval is not signed with a key that the policy lists for this approver.",
    "该批准所用的密钥不是策略为此审批人登记的密钥。"
  ],
  APPROVAL_MISMATCH: [
    "The request shown here does not match the node's copy. Nothing was approved. Reload the page, and contact an operator if this happens again.",
    "页面显示的内容与节点的记录不一致，未批准。请重新加载；若仍如此，请告知运维人员。"
  ],
  APPROVAL_EXPIRED: [
    "This page is out of date, and the approval was not accepted. Reload it and approve again.",
    "页面内容已过时，批准未被接受。请刷新页面后重新批准。"
  ],
  ALREADY_APPROVED: ["You have already approved this request.", "你已经批准过该请求。"],
  TX_UNSAFE: [
    "Signing this transaction could lose money, so no rule can permit it.",
    "签署此交易可能造成资金损失，任何规则都不能许可。"
  ],
  TX_OPAQUE: [
    "The nodes cannot tell what this transaction does, and no rule permits such transactions.",
    "节点无法解析此交易的作用，且没有规则许可这类交易。"
  ],
  TX_UNPARSEABLE: ["The content is not a valid unsigned transaction.", "内容不是有效的未签名交易。"],
  TX_TYPE: ["The nodes do not sign transactions of this type.", "节点不签署此类型的交易。"],
  TX_UNPROVEN: [
    "The transaction does not prove the amount or the owner of a coin that it spends.",
    "交易未能证明所花费的币的金额或归属。"
  ],
  TX_NOT_OURS: [
    "The transaction spends from an address that is not known to belong to this key.",
    "交易的付款地址不是该密钥的已知地址。"
  ],
  FEE_TOO_HIGH: ["The fee exceeds the maximum for this key.", "手续费超过了该密钥的上限。"],
  BLOCKHASH_EXPIRED: [
    "The transaction has expired, or would expire before it is signed.",
    "交易已过期，或会在签名之前过期。"
  ],
  CHAIN_MISMATCH: [
    "The request names another chain than that of the transaction or the key.",
    "请求指定的链与交易或密钥的链不一致。"
  ],
  TYPED_DATA_INVALID: [
    "The typed data is invalid, or wallets could read it in different ways.",
    "结构化数据无效，或不同钱包可能有不同的解读。"
  ],
  PAYMENT_INVALID: [
    "The payment file is invalid, or has an element that the nodes do not support.",
    "付款文件无效，或含有节点不支持的元素。"
  ],
  BUNDLE_WAITS: [
    "The policy change is still time-locked, or is scheduled for later.",
    "该策略变更仍处于时间锁内，或已预定稍后生效。"
  ],
  BUNDLE_VETOED: [
    "This version of the policy was vetoed. It can become active only if the veto came too late.",
    "该策略版本已被否决。只有否决到达过晚时，它才可能生效。"
  ],
  BUNDLE_FORKED: [
    "The admins have signed two different policies with this version number.",
    "管理员签署了两份版本号相同但内容不同的策略。"
  ],
  BUNDLE_EXPIRED: [
    "The policy has expired or is not valid yet. The admins must renew it.",
    "策略已过期或尚未生效，须由管理员续期。"
  ],
  BUNDLE_INVALID: ["The policy is not valid.", "策略无效。"],
  BUNDLE_SIGNATURES: [
    "Too few admins have signed this policy, or it has a signature that is not an admin's.",
    "签署该策略的管理员不足，或含有非管理员的签名。"
  ],
  BUNDLE_DOWNGRADE: ["This version of the policy is older than the active one.", "该策略版本比当前生效的版本旧。"],
  BUNDLE_CHAIN: [
    "This draft is not based on the active policy. Start again from the active policy.",
    "该草稿不是基于当前策略的，请从当前策略重新开始。"
  ],
  BUNDLE_EDITION: [
    "Some nodes cannot read this bundle edition yet. Upgrade them before anyone signs.",
    "部分节点尚无法读取此版次的策略。请在签署前先升级。"
  ],
  EDITION_TOO_OLD: ["This request needs a later edition of the policy bundle.", "该请求需要更高版次的策略。"],
  BUNDLE_ROSTER: [
    "The policy changes the set of nodes in a way that the cluster does not accept.",
    "该策略对节点组成的变更不被集群接受。"
  ],
  BUNDLE_SETTLED: ["This version of the policy is already active or was superseded.", "该策略版本已生效或已被取代。"],
  BUNDLE_NOT_FOUND: ["This node does not have that version of the policy.", "本节点没有该策略版本。"],
  BUNDLE_MISMATCH: [
    "The nodes have different policies, or the policy has just changed. Try again.",
    "各节点的策略不一致，或策略刚刚变更。请重试。"
  ],
  STALE_POLICY: ["The node's policy is older than the request requires.", "节点的策略比请求所要求的旧。"],
  NODE_NOT_ACCEPTED: [
    "A node's operator has not consented to this change of nodes.",
    "有节点的运维人员尚未同意此次节点变更。"
  ],
  NODE_ALIVE: ["The machine that is being replaced or removed still responds.", "要替换或移除的机器仍有响应。"],
  NODE_HOLDS_KEYS: ["Removing the node would lose keys.", "移除该节点会导致密钥丢失。"],
  SIGNERS: ["Too few of the key's nodes are reachable to sign.", "可连接的签名节点不足，无法签名。"],
  VOTERS: ["Too few nodes are reachable to check a velocity limit.", "可连接的节点不足，无法核对限额。"],
  PARTICIPANTS: ["Too few nodes are reachable for this operation.", "可连接的节点不足，无法执行此操作。"],
  NOT_A_SIGNER: ["This node is a witness, and holds no key shares.", "本节点是见证节点，不持有密钥分片。"],
  OVERLOADED: ["The node is busy. Try again in a moment.", "节点繁忙，请稍后重试。"],
  HELPER_UNAVAILABLE: [
    "A helper process of the node does not respond, and the node is restarting it. Try again, or use another node.",
    "节点的辅助进程没有响应，节点正在重启它。请重试，或改用其他节点。"
  ],
  CONTENTION: [
    "Another attempt at this request, or another request under the same limit, came first. Try again.",
    "该请求的另一次尝试或同一限额下的其他请求抢先执行。请重试。"
  ],
  SESSION_ABORTED: ["The attempt to sign ended early. It may still complete.", "签名尝试提前结束，但仍可能完成。"],
  DEADLINE: ["The attempt timed out. It may still complete.", "尝试超时，但仍可能完成。"],
  IN_DOUBT: [
    "An earlier attempt may still complete at a node that is unreachable.",
    "先前的尝试仍可能在无法连接的节点上完成。"
  ],
  CLOCK_SKEW: ["A node's clock differs too much from the others.", "某节点的时钟与其他节点相差过大。"],
  STALE_INCARNATION: ["A node restarted during the attempt. Try again.", "尝试期间有节点重启。请重试。"],
  UNKNOWN_NODE: [
    "A node's certificate or identity key does not match the policy.",
    "某节点的证书或身份密钥与策略不符。"
  ],
  PROTOCOL_VIOLATION: [
    "A node's message violated the protocol. Tell an operator.",
    "某节点的消息违反了协议。请告知运维人员。"
  ],
  PEER_BANNED: [
    "A node failed a check that an honest node cannot fail, and is banned for this key.",
    "某节点未通过诚实节点必能通过的检查，已被禁止参与该密钥的操作。"
  ],
  LEARNING: [
    "This node is new, and is still copying the state of its peers. Use another node.",
    "本节点是新节点，仍在同步其他节点的状态。请使用其他节点。"
  ],
  RECOVERING: [
    "This node was restored from an older copy, and its peers have not accepted it yet. Use another node.",
    "本节点从旧副本恢复，尚未被其他节点接受。请使用其他节点。"
  ],
  ROLLED_BACK: [
    "A node was restored from an older copy, and its peers have stopped working with it.",
    "某节点从旧副本恢复，其他节点已停止与其协作。"
  ],
  LOG_UNCONFIRMED: [
    "This node has not reached a majority of nodes since it started. Try later, or use another node.",
    "本节点启动后尚未连接到多数节点。请稍后重试，或使用其他节点。"
  ],
  STORE_OUTDATED: [
    "The home node was restored from an older copy. Its operator must restore its backup, or accept the loss.",
    "归属节点是从较旧的副本恢复的。其运维人员必须恢复其备份，或接受数据丢失。"
  ],
  HSM: ["The node's HSM does not respond, or has refused the operation.", "节点的 HSM 无响应，或拒绝了该操作。"],
  HSM_STANDBY: ["The node's standby HSM does not respond.", "节点的备用 HSM 无响应。"],
  STORAGE: ["A node cannot read or write its storage. Tell an operator.", "某节点无法读写其存储。请告知运维人员。"],
  ARCHIVE_UNAVAILABLE: [
    "This needs old audit log entries, and the node cannot read its archive.",
    "此操作需要较早的审计日志，但节点无法读取归档。"
  ],
  BACKUP_FAILED: ["A node cannot write its backup and read it back.", "某节点无法写入并读回备份。"],
  TAMPERED: [
    "Stored data failed its integrity check. Tell an operator immediately.",
    "存储的数据未通过完整性校验。请立即告知运维人员。"
  ],
  INTERNAL: ["The node had an internal error. Its log has the details.", "节点发生内部错误，详情见节点日志。"]
};

// src/text/keys.ts
var keys = {
  keysKey: ["Key", "密钥"],
  keysSearch: ["Search by key or tenant", "按密钥或租户搜索"],
  keysLacksBackup: ["Only keys without a confirmed backup", "仅显示未确认备份的密钥"],
  keysRange: ["{0}–{1} of {2}", "第 {0}–{1} 项，共 {2} 项"],
  keysPrevious: ["Previous", "上一页"],
  keysNext: ["Next", "下一页"],
  keysNone: ["No keys to show", "没有可显示的密钥"],
  keysNoneAdvice: [
    "Operators create keys with `tally key create`. To see existing keys, ask an admin for a view of their tenant.",
    "运维人员可用 `tally key create` 创建密钥。如需查看已有的密钥，请让管理员授予该租户的查看权限。"
  ],
  keysNoMatch: ["No key matches", "没有匹配的密钥"],
  keysNoMatchAdvice: ["Change the search or the filter.", "请更改搜索内容或筛选条件。"],
  keysNotFound: ["Key not found", "未找到该密钥"],
  keysNotFoundAdvice: ["The key does not exist, or you may not see it.", "该密钥不存在，或你无权查看。"],
  keysBack: ["← All keys", "← 全部密钥"],
  keysActivity: ["View activity", "查看记录"],
  keysDetails: ["Details", "详情"],
  keysTenant: ["Tenant", "租户"],
  keysType: ["Type", "类型"],
  keysThreshold: ["Threshold {0} of {1}", "门限 {0}/{1}"],
  keysInHsm: ["HSM key on {0}", "{0} 上的 HSM 密钥"],
  keysKek: ["KEK on {0}", "{0} 上的密钥加密密钥"],
  keysAlgorithm: ["Algorithm", "算法"],
  keysPurpose: ["Purpose", "用途"],
  "keyPurpose transaction": ["Signs transactions", "签署交易"],
  "keyPurpose message": ["Signs messages", "签署消息"],
  "keyPurpose raw": ["Signs raw digests", "签署原始摘要"],
  "keyPurpose jwt": ["Signs JWTs", "签署 JWT"],
  "keyPurpose wrap": ["Encrypts data keys", "加密数据密钥"],
  keysNetwork: ["Network", "网络"],
  keysOrigin: ["Origin", "来源"],
  keysCreated: ["Created in this cluster", "在本集群中生成"],
  keysImported: ["Imported", "导入"],
  keysImportedRisk: [
    "Any copy of the original key can sign without the policy.",
    "原始密钥的任何副本都可以绕过策略进行签名。"
  ],
  keysCeremony: ["Ceremony", "密钥仪式"],
  "keyCeremony none": ["None required", "无需仪式"],
  "keyCeremony open": ["Not completed", "尚未完成"],
  "keyCeremony closed": ["Completed", "已完成"],
  "keyCeremony other-key": ["Completed for another key of this name", "已完成，但针对的是同名的另一个密钥"],
  keysEpoch: ["Epoch", "分片代次"],
  keysEpochHelp: [
    "Each refresh, repair or reshare starts a new epoch.",
    "每次刷新、修复或重新分配分片都会进入新的代次。"
  ],
  keysLastRefresh: ["Last refresh", "上次刷新"],
  keysNeverRefreshed: ["Never", "从未刷新"],
  keysVersions: ["Versions", "版本"],
  keysVersion: ["Version", "版本"],
  keysVersionNumber: ["Version {0}", "版本 {0}"],
  keysCreatedAt: ["Created", "创建时间"],
  keysNewestVersions: ["The newest {0} of {1} versions.", "共 {1} 个版本，仅显示最新的 {0} 个。"],
  "keyVersion enabled": ["Enabled", "已启用"],
  "keyVersion disabled": ["Disabled", "已停用"],
  "keyVersion pending-destruction": ["To be destroyed", "待销毁"],
  "keyVersion destroying": ["Being destroyed", "销毁中"],
  "keyVersion destroyed": ["Destroyed", "已销毁"],
  "keyState active": ["Active", "使用中"],
  "keyState frozen": ["Frozen", "已冻结"],
  "keyState pending": ["Being created", "创建中"],
  "keyState open": ["Awaiting ceremony", "等待密钥仪式"],
  "keyState other-key": ["Ceremony mismatch", "与仪式不符"],
  "keyState retired": ["Retired", "已退役"],
  "keyState destroying": ["Being destroyed", "销毁中"],
  "keyState destroyed": ["Destroyed", "已销毁"],
  "keyStateHelp frozen": ["This key cannot be used until it is unfrozen.", "解冻之前，此密钥无法使用。"],
  "keyStateHelp pending": [
    "The nodes have not all confirmed this key, and it cannot be used yet.",
    "节点尚未全部确认此密钥，目前无法使用。"
  ],
  "keyStateHelp open": [
    "This key signs only its trial message until the admins close its ceremony in `ceremonies.toml`.",
    "管理员在 `ceremonies.toml` 中结束密钥仪式之前，此密钥只能签署测试消息。"
  ],
  "keyStateHelp other-key": [
    "The ceremony in `ceremonies.toml` made another key of this name. This key signs only its trial message.",
    "`ceremonies.toml` 中的仪式生成的是同名的另一个密钥。此密钥只能签署测试消息。"
  ],
  "keyStateHelp retired": ["This key is retired, and will never sign again.", "此密钥已退役，不会再签名。"],
  "keyStateHelp destroying": ["The nodes are erasing this key.", "节点正在清除此密钥。"],
  "keyStateHelp destroyed": ["This node has erased its part of this key.", "本节点已清除它持有的密钥材料。"],
  keysHolders: ["Holders", "持有节点"],
  keysNeeds: [
    "A signature needs {0} of these {1} nodes. Available now: {2}.",
    "签名需要这 {1} 个节点中的 {0} 个。当前可用：{2} 个。"
  ],
  keysOnlyHome: ["Only its home node, {0}, can use this key.", "只有归属节点 {0} 可以使用此密钥。"],
  keysTooFewHolders: [
    "The key cannot be used now: too few holders are available.",
    "可用的持有节点不足，密钥目前无法使用。"
  ],
  keysNode: ["Node", "节点"],
  keysThisNode: ["this node", "本节点"],
  keysReachable: ["Reachable", "在线"],
  "keyHolder away": ["Unreachable", "无法连接"],
  "keyHolder fenced": ["Fenced after a restore", "恢复后已隔离"],
  "keyHolder banned": ["Banned for this key", "已被禁止参与此密钥"],
  "keyHolder bundle": ["Has another policy", "策略版本不同"],
  "keyShare missing": ["Share missing", "分片丢失"],
  "keyShare unsealable": ["HSM cannot decrypt the share", "HSM 无法解密分片"],
  "keyShare damaged": ["Share damaged", "分片损坏"],
  "keyShare hollow": ["Restored, needs a refresh", "已恢复，需要刷新"],
  keysBackup: ["Backup", "备份"],
  "keyBackup backed_up": ["Backed up", "已备份"],
  "keyBackup missing": ["Not backed up", "未备份"],
  "keyBackup not_exportable": ["Cannot be backed up", "无法备份"],
  "keyBackup due": ["Being backed up", "备份中"],
  "keyBackup unknown": ["Backup unknown", "备份状态未知"],
  "keyBackupWhy missing": ["`tally recovery status` gives the cause.", "运行 `tally recovery status` 可查看原因。"],
  "keyBackupWhy no_recovery_key": [
    "{0} has no recovery key. Add `[recovery]` to its configuration.",
    "{0} 没有恢复密钥。请在其配置中添加 `[recovery]`。"
  ],
  "keyBackupWhy not_exportable": [
    "The HSM cannot export the key. `tally recovery status` says how to replace it.",
    "HSM 无法导出此密钥。运行 `tally recovery status` 可查看替换方法。"
  ],
  "keyBackupWhy unknown": ["Only {0} knows the state of this backup.", "只有 {0} 知道此备份的状态。"],
  keysLastReported: ["as last reported", "以最后一次报告为准"],
  keysOpenConsole: ["Open the console of {0}", "打开 {0} 的控制台"],
  keysAllBackedUp: [
    "All {0} keys are backed up by every node that holds them.",
    "全部 {0} 个密钥均已由各持有节点备份。"
  ],
  keysOneBackedUp: ["The key is backed up by every node that holds it.", "该密钥已由各持有节点备份。"],
  keysSomeBackedUp: ["Keys known to be backed up: {0} of {1}.", "已确认备份的密钥：{0} 个，共 {1} 个。"],
  keysNotBackedUp: ["Keys that are not backed up: {0} of {1}.", "未备份的密钥：{0} 个，共 {1} 个。"],
  keysNoneToBackUp: ["No key needs a backup.", "没有需要备份的密钥。"],
  keysUnknownBackups: ["Unknown to this node: {0}. Check at", "另有 {0} 个本节点无法确认，请到以下节点查看："],
  keysMayLack: [
    "This node is a witness or is still syncing, so it may not know all keys. Use a signer’s console.",
    "本节点是见证节点或仍在同步，可能不知道全部密钥。请使用签名节点的控制台。"
  ],
  keysAddress: ["Address", "地址"],
  keysAddresses: ["Addresses", "地址"],
  keysEvmChains: ["Ethereum and other EVM chains", "Ethereum 及其他 EVM 链"],
  keysRootPath: ["Root path", "根路径"],
  keysPath: ["Path", "路径"],
  "keyPath treasury": ["Treasury", "自有资金"],
  "keyPath deposit": ["Customer deposits", "客户充值"],
  "keyAddress p2wpkh": ["Native SegWit", "原生隔离见证"],
  "keyAddress p2sh-p2wpkh": ["Nested SegWit", "嵌套隔离见证"],
  "keyAddress p2pkh": ["Legacy", "传统地址"],
  "keyAddress p2tr": ["Taproot", "Taproot"],
  keysOtherBitcoin: ["Less common Bitcoin addresses", "不常用的 Bitcoin 地址"],
  keysUnwatchedBitcoin: [
    "Other Bitcoin addresses (wallet software may not show funds sent to them)",
    "其他 Bitcoin 地址（钱包软件可能不显示转入的资金）"
  ],
  keysUnwatched: [
    "A wallet that watches this key will not find coins at this address.",
    "此密钥的观察钱包不会显示该地址上的资金。"
  ],
  keysQrOf: ["QR code of {0}", "{0} 的二维码"],
  keysDerivePath: ["Another path", "其他路径"],
  keysDerive: ["Show address", "显示地址"],
  keysBadPath: ["Enter a path such as m/0/7, without hardened steps.", "请输入类似 m/0/7 的路径，不能包含强化派生。"],
  keysDoNotFund: ["Do not send funds to this key.", "请勿向此密钥转入资金。"],
  keysTreasuryPaths: ["All treasury paths: {0}", "全部自有资金路径：{0}"],
  keysUnbound: [
    "`networks.toml` does not bind this key to one network. Before you fund an address, check that the policy lets the key pay on that chain.",
    "`networks.toml` 未将此密钥绑定到某个网络。转入资金前，请确认策略允许此密钥在该链上付款。"
  ],
  keysConfirmAddress: [
    "These addresses come from {0} alone. Before a large deposit, compare the whole address with another node’s console, or with `tally key address {1}`, whose options `--path` and `--chain` select the address.",
    "这些地址仅来自 {0}。大额转入前，请与另一个节点的控制台或 `tally key address {1}` 的结果逐位核对（用 `--path` 和 `--chain` 选择地址）。"
  ],
  keysBalance: ["Balance", "余额"],
  keysBalances: ["Balances", "余额"],
  keysChain: ["Chain", "链"],
  keysAddressCount: ["Addresses", "地址数"],
  keysBlock: ["Block", "区块"],
  keysReportedBy: ["Reported by {0} {1}", "{1}由 {0} 报告"],
  keysNotReported: ["Not reported", "尚无报告"],
  keysAmountUnknown: ["{0} unknown", "{0} 余额未知"],
  keysChainUnread: ["Chain not read", "未能读取链上数据"],
  keysMore: ["{0} more", "另有 {0} 项"],
  keysStale: ["Stale", "已过时"],
  keysStaleAdvice: [
    "The balances may have changed since. Check that `tally reconcile --follow` is running.",
    "余额此后可能已经变化。请检查 `tally reconcile --follow` 是否在运行。"
  ],
  keysSeveralReports: [
    "Several clients report on this key. They may watch the same addresses, so do not add their figures up.",
    "有多个客户端报告此密钥的余额。它们可能监视相同的地址，请勿将数字相加。"
  ],
  keysNoBalances: ["No balance has been reported", "尚无余额报告"],
  keysNoBalancesAdvice: [
    "Nodes do not read any chain. `tally reconcile` reports balances on EVM chains and Bitcoin.",
    "节点不读取链上数据。EVM 链和 Bitcoin 上的余额由对账命令 `tally reconcile` 报告。"
  ]
};

// src/text/machine.ts
var machine = {
  opsMachine: ["The machine of {0}", "{0} 所在的机器"],
  opsMachineScope: ["Everything below is about this node only.", "以下内容仅涉及本节点。"],
  opsOtherConsoles: ["Other consoles: ", "其他控制台："],
  opsAuditorRuns: ["An auditor sees the cause with: ", "审计员可用以下命令查看原因："],
  opsForDetails: ["For details: ", "查看详情："],
  opsHsms: ["Hardware security modules", "硬件安全模块（HSM）"],
  opsPrimary: ["Primary", "主用"],
  opsStandby: ["Standby", "备用"],
  opsWorking: ["Working", "正常"],
  opsFailing: ["Failing", "故障"],
  opsBreaker: ["Circuit breaker", "熔断器"],
  "ops breaker closed": ["Closed: calls go through", "闭合：调用正常"],
  "ops breaker open": ["Open: calls are refused", "断开：调用被拒绝"],
  "ops breaker half-open": ["Half open: testing the HSM", "半开：正在试探 HSM"],
  opsLoad: ["Load", "负载"],
  opsHsmLoad: ["Sessions: {0}, queued calls: {1}", "{0} 个会话，{1} 个调用在排队"],
  opsHsmHung: ["Stuck calls: {0}", "{0} 个调用无响应"],
  opsLastSigned: ["Last signature", "最近签名"],
  opsNever: ["Never", "从未"],
  opsHsmSilent: ["The HSM does not respond.", "HSM 无响应。"],
  opsNoStandby: [
    "No standby HSM is configured. If this one fails, the node cannot use keys.",
    "未配置备用 HSM。此 HSM 故障时，本节点将无法使用密钥。"
  ],
  opsReplicas: ["Replicas", "副本"],
  opsReplica: ["Replica", "副本"],
  opsNoReplicas: ["No replicas", "没有副本"],
  opsNoReplicasAdvice: [
    "This node runs as one process. With [store] in node.toml, a second process can take over if it fails.",
    "本节点以单个进程运行。在 node.toml 中配置 [store] 后，另一进程可在故障时接管。"
  ],
  opsOwner: ["Owner", "主副本"],
  opsOwnerHint: ["Serves this console", "正在提供此控制台"],
  opsServing: ["Serving", "服务中"],
  opsFollower: ["Follower {0}", "从副本 {0}"],
  opsFollowing: ["Following", "跟随中"],
  opsSilent: ["Not reporting", "未上报"],
  opsTooOld: ["Too old to take over", "版本过旧，无法接管"],
  opsNoFollower: ["No follower is running, so nothing can take over.", "没有运行中的从副本，故障时无法接管。"],
  opsDatabaseAtRisk: [
    "A setting of the database puts commits at risk. The node would refuse to start.",
    "数据库的某项设置可能导致已提交的数据丢失。节点将拒绝再次启动。"
  ],
  opsLag: ["Lag", "延迟"],
  opsUpToDate: ["Up to date", "无延迟"],
  opsEntriesBehind: ["Entries behind: {0}", "落后 {0} 条"],
  opsBackups: ["Backups", "备份"],
  opsBackupsByKey: ["By key", "按密钥查看"],
  opsNoRecoveryKey: ["This node makes no backups.", "本节点没有备份。"],
  opsNoRecoveryKeyAdvice: [
    "It has no recovery key. Create one with its custodians, and add [recovery] to node.toml.",
    "它没有恢复密钥。请与保管人一起创建，并在 node.toml 中添加 [recovery]。"
  ],
  opsBackupFault: ["The backup directory, or a file in it, has a fault.", "备份目录或其中的文件有故障。"],
  opsSameRecoveryKey: [
    "The same recovery key is used by {0}. Its custodians could decrypt the shares of all these nodes.",
    "{0} 使用了相同的恢复密钥。其保管人可以解密所有这些节点的分片。"
  ],
  opsBackedUp: ["Backed up", "已备份"],
  opsBackedUpOf: ["{0} of {1}", "{0} / {1}"],
  opsBackupUnits: ["keys and token domains on this node", "本节点的密钥和令牌域"],
  opsNothingToBackUp: ["No keys yet", "尚无密钥"],
  opsNotBackedUp: ["Not backed up", "未备份"],
  "ops backup missing": ["missing", "缺失"],
  "ops backup cannot-leave": ["cannot be exported from its HSM", "无法从 HSM 导出"],
  opsAndMore: ["and {0} more", "另有 {0} 个"],
  opsObsolete: ["Outdated files", "过时的文件"],
  opsObsoleteHint: ["No longer needed, but they can still be decrypted.", "已不再需要，但仍可被解密。"],
  opsNone: ["None", "无"],
  opsRecoveryKey: ["Recovery key", "恢复密钥"],
  opsBackupScope: [
    "Counts this node's backups of the keys and token domains that you may see. Overview counts only keys, on all nodes.",
    "统计本节点对你有权查看的密钥和令牌域的备份。总览页只统计密钥，但涵盖所有节点。"
  ],
  opsDrill: ["Recovery drill", "恢复演练"],
  opsNoDrill: ["No drill yet", "尚未演练"],
  opsNoDrillAdvice: [
    "A drill proves that the custodians can decrypt the backups. Run one every quarter: ",
    "演练可证明保管人能够解密备份。请每季度运行一次："
  ],
  opsLastResult: ["Last result", "最近结果"],
  opsLastDrill: ["Last drill", "最近演练"],
  opsNextDrill: ["Next due", "下次到期"],
  opsDrillNow: ["Now: none has passed with this recovery key", "现在：当前恢复密钥尚未通过演练"],
  opsOverdue: ["Overdue", "已逾期"],
  "ops drill passed": ["Passed", "通过"],
  "ops drill failed": ["Failed", "失败"],
  "ops drill unfinished": ["Unfinished", "未完成"],
  opsArchive: ["Audit log archive", "审计日志归档"],
  opsNoArchive: ["No archive", "没有归档"],
  opsNoArchiveAdvice: [
    "The audit log exists only on this node's disk. Add [archive] to node.toml to keep an encrypted copy.",
    "审计日志只保存在本节点的磁盘上。在 node.toml 中添加 [archive] 即可保留加密副本。"
  ],
  opsArchiveUnknown: ["The node cannot read the archive's progress from its store.", "节点无法从存储中读取归档进度。"],
  opsNoFaults: ["No faults", "无故障"],
  opsArchived: ["Archived", "已归档"],
  opsEntriesOf: ["{0} of {1} entries", "{0} / {1} 条"],
  opsArchivedHint: ["New entries are copied in batches.", "新条目会分批复制。"],
  opsRetention: ["Retention", "保留期"],
  opsKeepsAll: ["The node keeps every entry", "节点保留全部条目"],
  opsOnlyArchived: ["Only in the archive", "仅存于归档"],
  opsHeldBy: ["Kept longer because", "延长保留的原因"],
  "ops hold edition": ["Dropping entries needs edition 3 of the policy bundle", "清理条目需要第 3 版策略格式"],
  "ops hold archive": ["The archive is unreachable or damaged", "归档无法访问或已损坏"],
  "ops hold recovering": ["The node is fenced or still syncing", "节点已被隔离或仍在同步"],
  "ops hold upgrade": ["The store is being converted after an upgrade", "升级后正在转换存储"],
  "ops hold clock": ["The other nodes' clocks do not confirm the entries' age", "其他节点的时钟未能确认条目已过期"],
  "ops hold limit": ["A limit's window still covers the entries", "这些条目仍在某个限额的时间窗口内"],
  "ops hold sink": ["An event sink has not received them", "有事件接收端尚未收到这些条目"],
  "ops hold request": ["A request is pending approval", "有请求正在等待审批"],
  opsSinks: ["Event sinks", "事件接收端"],
  opsSink: ["Sink", "接收端"],
  opsSinkNumber: ["Sink {0}", "接收端 {0}"],
  opsNoSinks: ["No event sinks to show", "没有可显示的事件接收端"],
  opsNoSinksAdvice: [
    "Add [[sink]] to node.toml to send events to a webhook, NATS, Slack or Teams.",
    "在 node.toml 中添加 [[sink]]，即可将事件发送到 Webhook、NATS、Slack 或 Teams。"
  ],
  "ops sink webhook": ["Webhook", "Webhook"],
  "ops sink nats": ["NATS", "NATS"],
  "ops sink slack": ["Slack", "Slack"],
  "ops sink teams": ["Microsoft Teams", "Microsoft Teams"],
  "ops sink witness": ["Log witness", "日志见证方"],
  "ops sink timestamp": ["Time-stamp authority", "时间戳机构"],
  opsDelivering: ["Delivering", "投递正常"],
  opsPaused: ["Paused", "已暂停"],
  opsPausedHint: ["Until the node is reloaded", "重新加载节点后恢复"],
  opsFailingSince: ["First failure: {0}", "首次失败：{0}"],
  opsNextTry: ["Next try: {0}", "下次重试：{0}"],
  opsOldestEvent: ["Oldest event: {0}", "最早的事件：{0}"]
};

// src/text/operations.ts
var operations = {
  healthy: ["The cluster is healthy.", "集群运行正常。"],
  attention: ["These problems need attention:", "以下情况需要处理："],
  "node signer": ["Signer", "签名节点"],
  "node witness": ["Witness", "见证节点"],
  "node well": ["Healthy", "正常"],
  "node away": ["Unreachable", "无法连接"],
  "node fenced": ["Fenced after a restore", "从旧副本恢复，已被隔离"],
  "node learning": ["Syncing, not voting yet", "正在同步，尚未参与投票"],
  "node behind": ["Different policy version", "策略版本不同"],
  "node token": ["HSM not working", "HSM 无法工作"],
  "node store": ["Cannot use its store", "无法读写存储"],
  "finding bundle_expiry": ["The policy bundle needs renewal", "策略需要续期"],
  "finding renewal_void": ["A scheduled renewal is void", "预定的续期已失效"],
  "finding renewal_at_risk": ["The next policy bundle may not become active in time", "续期可能无法按时生效"],
  "finding votes_split": ["The votes for the next policy bundle are split", "下一版策略的投票已分裂"],
  "finding bundle_forked": ["Two policy bundles have the same version", "两份策略使用了同一版本号"],
  "finding bundle_versions": ["Version numbers for the next policy are running out", "下一版策略可用的版本号即将耗尽"],
  "finding data_deleted": ["This node's data directory was deleted or replaced", "本节点的数据目录已被删除或替换"],
  "finding disk_full": ["This node's disk is full", "本节点的磁盘已满"],
  "finding disk_hung": ["This node's disk or database is not responding", "本节点的磁盘或数据库无响应"],
  "finding store_failing": ["This node cannot use its store", "本节点无法读写存储"],
  "finding disk_space": ["This node's disk is filling up", "本节点的磁盘空间即将用尽"],
  "finding disk_slow": ["This node's disk is slow", "本节点的磁盘写入缓慢"],
  "finding unreachable": ["A node is unreachable", "有节点无法连接"],
  "finding fenced": ["This node was restored from an older copy", "本节点从旧副本恢复，已被隔离"],
  "finding state_sync": ["This node is still syncing state", "本节点仍在同步状态"],
  "finding hsm": ["This node's HSM does not work", "本节点的 HSM 无法工作"],
  "finding hsm_redundancy": ["One of this node's two HSMs does not work", "本节点的两个 HSM 中有一个无法工作"],
  "finding certificate": ["A TLS certificate needs renewal", "有证书需要续期"],
  "finding clock_skew": ["This node's clock is wrong", "本节点的时钟不准"],
  "finding limit_blocked": ["A velocity limit is blocked until the time shown", "有限额在所示时间之前被锁定"],
  "finding task_stalled": ["A background task makes no progress", "有后台任务停滞"],
  "finding task_crashed": ["A background task has crashed", "有后台任务崩溃"],
  "finding log_dropped": ["Lines of the operational log were lost", "部分运行日志已丢失"],
  "finding reload_failed": ["This node refused its reloaded files", "本节点拒绝了重新加载的文件"],
  "finding database": ["The replicas' database needs attention", "副本数据库需要处理"],
  "finding replica_diverged": ["A replica's data differs from the owner's", "有副本的数据与主副本不一致"],
  "finding replica_down": ["A replica is down", "有副本已停止"],
  "finding no_failover": ["No replica could take over", "没有可接管的副本"],
  "finding peer_banned": ["A node is banned for a key", "有节点被禁止使用某密钥"],
  "finding peer_blocked": ["A node is blocked for a key", "有节点被暂停使用某密钥"],
  "finding bundles_differ": ["The nodes have different policy versions", "各节点的策略版本不同"],
  "finding key_signers": ["A node has lost a key share", "有节点丢失了密钥分片"],
  "finding voters": ["Too few nodes can vote on limits", "可对限额投票的节点不足"],
  "finding log_witness": ["A log witness has seen a different audit log", "日志见证方曾见过不同的审计日志"],
  "finding archive": ["The audit log's archive is unreachable or damaged", "审计日志归档无法访问或已损坏"],
  "finding retention": ["Old audit log entries cannot be dropped", "无法清理过期的审计日志条目"],
  "finding sink": ["Events are not reaching an event sink", "事件无法送达接收端"],
  "finding backup": ["A backup is missing or faulty", "备份缺失或有故障"],
  "finding drill": ["A recovery drill has failed or is due", "恢复演练失败或即将到期"],
  "finding helper_down": ["A helper process of the node is not running", "节点的辅助进程未运行"],
  "finding unconfined": ["A child process of the node is not fully confined", "节点的子进程未被完全隔离"],
  "finding capacity": ["A fixed capacity is running out", "某项固定容量即将用尽"],
  "finding tpm_quote": ["A node started without its TPM quote", "节点启动时未取得 TPM 度量证明"],
  "finding old_edition": ["The policy uses an older edition with known defects", "策略使用的旧版格式存在已知缺陷"],
  "finding legacy_engine": ["The legacy ECDSA engine has known defects", "旧版 ECDSA 引擎存在已知缺陷"],
  "finding other": ["Something else needs attention", "有其他问题需要处理"],
  "end bundle": ["The policy bundle (admins must renew it)", "策略（需管理员续期）"],
  "end node": ["This node's TLS certificate", "本节点的 TLS 证书"],
  "end authority": ["The CA certificate", "CA 证书"],
  "end peer": ["The TLS certificate of {0}", "{0} 的 TLS 证书"],
  "end client": ["The TLS certificate of {0}", "{0} 的 TLS 证书"],
  "end drill": ["The quarterly recovery drill", "季度恢复演练"],
  operatorsOnly: [
    "Only users who operate a client can do this. The Policy screen lists them.",
    "只有客户端的操作员可以执行此操作。“策略”页面列出了这些人员。"
  ],
  onBehalfOf: ["On behalf of", "代表"],
  youFroze: ["The freeze is in effect.", "已冻结。"],
  opsNotStopped: [
    "The freeze is recorded, but has not yet stopped {0}. Nodes that have not received it can still use them.",
    "冻结已记录，但尚未停用：{0}。未收到冻结的节点仍可使用它们。"
  ],
  opsHiddenKeys: ["keys that you may not see", "你无权查看的密钥"],
  opsStopNotKnown: [
    "Too few nodes have answered, so it is not known whether the freeze stops everything.",
    "响应的节点太少，无法确定冻结是否已全面生效。"
  ],
  notNotified: ["Nodes not yet notified: {0}.", "尚未通知：{0}。"],
  "remedy bundle_expiry": ["Have the admins renew it on the Policy screen.", "请管理员在“策略”页面续期。"],
  "remedy renewal_void": [
    "Another bundle became active first. Have the admins sign the renewal again.",
    "另一版本的策略已先生效。请管理员重新签署续期。"
  ],
  "remedy renewal_at_risk": [
    "Bring unreachable nodes back, and check with tally policy status.",
    "请恢复无法连接的节点，并用 tally policy status 检查。"
  ],
  "remedy bundle_forked": [
    "This console shows only one of them. Run `tally policy history` and `tally policy veto VERSION`.",
    "本控制台只显示其中一份。请运行 `tally policy history` 和 `tally policy veto VERSION`。"
  ],
  "remedy bundle_versions": [
    "Update every node, then have the admins activate a bundle with `edition = 5`.",
    "请先升级所有节点，再由管理员启用 `edition = 5` 的策略。"
  ],
  "remedy votes_split": [
    "Have all operators follow the runbook on split votes.",
    "请所有运维人员按照投票分裂的处理手册操作。"
  ],
  "remedy data_deleted": [
    "Do not stop the node yet, because its open files can still be saved.",
    "请暂勿停止该节点：已打开的文件仍可挽救。"
  ],
  "remedy disk_full": ["Free some space. The node resumes by itself.", "请释放磁盘空间，节点会自行恢复。"],
  "remedy disk_hung": [
    "Check the volume or the database. The node resumes when it responds.",
    "请检查存储卷或数据库。恢复响应后节点会继续工作。"
  ],
  "remedy store_failing": ["Check the node's disk and its log.", "请检查该节点的磁盘和日志。"],
  "remedy disk_space": [
    "Enlarge the disk, or archive the audit log with a retention.",
    "请扩容磁盘，或为审计日志配置归档和保留期。"
  ],
  "remedy disk_slow": ["Check the load on its disk or database.", "请检查其磁盘或数据库的负载。"],
  "remedy unreachable": ["Check that node and its network.", "请检查该节点及其网络。"],
  "remedy fenced": [
    "It takes part in nothing until it has recovered. Follow the runbook for restores.",
    "完成恢复之前，该节点不参与任何操作。请按恢复手册处理。"
  ],
  "remedy state_sync": [
    "It votes once enough other nodes have sent it their state.",
    "足够多的节点发送状态后，它即可参与投票。"
  ],
  "remedy hsm": ["The node cannot use keys. Run tally hsm status.", "该节点无法使用密钥。请运行 tally hsm status。"],
  "remedy hsm_redundancy": [
    "Repair it before the other one fails. Run tally hsm status.",
    "请在另一台出现故障之前修复。请运行 tally hsm status。"
  ],
  "remedy certificate": [
    "Replace it before the time shown. tally node status names the certificate.",
    "请在所示时间之前更换。tally node status 会指明是哪张证书。"
  ],
  "remedy clock_skew": ["Correct the machine's time synchronisation.", "请修复该机器的时间同步。"],
  "remedy limit_blocked": [
    "Requests that count against it are refused until then. Follow the runbook for clock errors.",
    "在此之前，计入该限额的请求都会被拒绝。请按时钟错误手册处理。"
  ],
  "remedy task_stalled": [
    "Check the node's HSM, disks and log, and restart it if nothing changes.",
    "请检查该节点的 HSM、磁盘和日志；若无好转，请重启节点。"
  ],
  "remedy task_crashed": ["Start the node again, and report the bug.", "请重新启动节点，并报告此缺陷。"],
  "remedy log_dropped": [
    "Check the program or disk that receives the log. The audit log is not affected.",
    "请检查接收日志的程序或磁盘。审计日志不受影响。"
  ],
  "remedy reload_failed": [
    "Correct the files and reload again. The node's log gives the cause.",
    "请修正文件后重新加载。原因见节点日志。"
  ],
  "remedy database": [
    "Check PostgreSQL. An auditor sees the cause in tally node status.",
    "请检查 PostgreSQL。审计员可通过 tally node status 查看原因。"
  ],
  "remedy replica_diverged": [
    "Do not let that follower take over. An auditor sees which one in tally node status.",
    "请勿让该副本接管。审计员可通过 tally node status 查看是哪个副本。"
  ],
  "remedy replica_down": ["Check the follower's machine, and start it again.", "请检查该副本所在的机器，并重新启动。"],
  "remedy no_failover": ["Start or update a follower.", "请启动或升级一个从副本。"],
  "remedy peer_banned": [
    "That node sent an invalid signing message. Follow the runbook for bans.",
    "该节点发送过无效的签名消息。请按封禁手册处理。"
  ],
  "remedy peer_blocked": [
    "Too many checks were interrupted. Refresh the key with tally key refresh.",
    "校验被中断的次数过多。请用 tally key refresh 刷新该密钥。"
  ],
  "remedy key_signers": ["Run tally key repair.", "请运行 tally key repair。"],
  "remedy log_witness": [
    "Find out whether the node was restored or its log was rewritten.",
    "请查明该节点是否被恢复过，或其日志是否被改写。"
  ],
  "remedy sink": ["Fix the receiver. No events are lost.", "请修复接收端。事件不会丢失。"],
  "remedy archive": [
    "The node keeps signing and drops nothing. Follow the runbook for archive faults.",
    "节点会继续签名，且不会清理任何条目。请按归档故障手册处理。"
  ],
  "remedy retention": ["The archive's section on this screen shows what holds them back.", "原因见本页的归档部分。"],
  "remedy backup": ["The backup section on this screen shows what is wrong.", "详情见本页的备份部分。"],
  "remedy drill": [
    "Run tally recovery drill with the custodians of the recovery key.",
    "请与恢复密钥的保管人一起运行 tally recovery drill。"
  ],
  "remedy helper_down": [
    "See the node's log, and check that tally-helper is installed.",
    "请查看节点日志，并确认已安装 tally-helper。"
  ],
  "remedy unconfined": [
    "Run the node on a system that permits Landlock and seccomp.",
    "请在允许使用 Landlock 和 seccomp 的系统上运行节点。"
  ],
  "remedy capacity": [
    "Run tally node status to see what is running out, and what to do about it.",
    "请运行 tally node status 查看即将用尽的项目及处理方法。"
  ],
  "remedy tpm_quote": [
    "Run tally node status for the cause, remove it, and restart the node.",
    "请运行 tally node status 查看原因，排除后重启该节点。"
  ],
  "remedy old_edition": [
    "Update every node, then have the admins set the newest edition in bundle.toml.",
    "请先更新所有节点，再由管理员在 bundle.toml 中设置最新的策略格式版本。"
  ],
  "remedy legacy_engine": [
    "Have the admins switch to the native engine, then refresh each ECDSA key.",
    "请管理员切换到原生引擎，然后刷新每个 ECDSA 密钥。"
  ],
  "remedy other": ["Run tally node status for details.", "请运行 tally node status 查看详情。"],
  opsWithDetails: ["{0} ({1})", "{0}（{1}）"],
  opsKeyScope: ["key {0}", "密钥 {0}"],
  opsWholeCluster: ["the whole cluster", "整个集群"],
  opsFrozen: ["Frozen: {0}", "已冻结：{0}"],
  opsFrozenAndMore: ["Frozen: {0} and {1} more", "已冻结：{0}，另有 {1} 个"],
  opsNodeIs: ["{0}: {1}", "{0}：{1}"],
  opsNodeMessage: ["The node's own message", "节点的原始消息（英文）"],
  opsEmergencyStop: ["Emergency stop", "紧急停止"],
  opsNothingFrozen: ["Nothing is frozen.", "当前没有生效的冻结。"],
  opsFreezeHelp: [
    "A freeze stops every use of a key, or of the whole cluster, until it is lifted.",
    "冻结会停止某个密钥或整个集群的一切使用，直到解冻为止。"
  ],
  opsMoreFrozen: [
    "{0} more keys are frozen. They appear here as the others are unfrozen.",
    "另有 {0} 个密钥已冻结。上面的密钥解冻后，它们会显示在这里。"
  ],
  opsFreezeOpen: ["Freeze…", "冻结…"],
  opsWhoCanFreeze: ["Who can freeze?", "谁可以冻结？"],
  opsFreezeTitle: ["Freeze", "冻结"],
  opsClose: ["Close", "关闭"],
  opsFindKey: ["Find a key by name", "按名称查找密钥"],
  opsNoKeyMatches: ["No key has such a name.", "没有匹配的密钥。"],
  opsMoreKeys: ["{0} more. Type a part of the name to find them.", "另有 {0} 个。输入名称的一部分即可查找。"],
  opsChooseCluster: ["Whole cluster", "整个集群"],
  opsFreezeQuestion: ["Freeze {0}?", "冻结{0}？"],
  opsFreezeScope: ["Freeze {0}", "冻结{0}"],
  opsFreezeKeyEffect: [
    "Every node will refuse every use of {0} immediately, including requests that are approved or in progress.",
    "所有节点将立即拒绝对 {0} 的一切使用，包括已批准和正在处理的请求。"
  ],
  opsFreezeAllEffect: [
    "Every node will refuse every use of every key of all tenants immediately, and will create no keys.",
    "所有节点将立即拒绝对全部租户所有密钥的一切使用，也不再创建密钥。"
  ],
  opsFreezeAfter: [
    "Transactions that are already signed stay valid. Unfreezing needs its own permission and a majority of nodes.",
    "已签名的交易仍然有效。解冻需要单独的权限，并须多数节点同意。"
  ],
  opsNoteField: ["Note (optional)", "备注（可选）"],
  opsNoteTooLong: ["The note is too long.", "备注过长。"],
  opsSignsFor: ["You sign on behalf of the client {0}.", "你将代表客户端 {0} 签名。"],
  opsMayNotFreeze: [
    "You cannot freeze this, because the policy does not permit it to {0}, which you operate.",
    "你无法冻结：策略未向你操作的 {0} 授予此权限。"
  ],
  opsMayNotUnfreeze: [
    "You cannot unfreeze this, because the policy does not permit it to {0}, which you operate.",
    "你无法解冻：策略未向你操作的 {0} 授予此权限。"
  ],
  opsNoClientToFreeze: [
    "You cannot freeze, because you operate no client.",
    "你不是任何客户端的操作员，因此无法冻结。"
  ],
  opsNoClientToUnfreeze: [
    "You cannot unfreeze, because you operate no client.",
    "你不是任何客户端的操作员，因此无法解冻。"
  ],
  opsNeedsEdition: [
    "Unfreezing with a passkey needs edition 3 of the policy bundle. Use tally unfreeze instead.",
    "使用通行密钥解冻需要第 3 版策略格式。请改用 tally unfreeze。"
  ],
  opsWhoCan: ["Who can:", "有权限的有："],
  opsNobodyCan: [
    "The policy permits it to no client that you can see. Ask the admins.",
    "在你可见的客户端中，没有任何一个获得此权限。请联系管理员。"
  ],
  opsOperatedBy: ["{0}, on behalf of {1}", "{0}（代表 {1}）"],
  opsByCommand: ["The client {0}, on the command line", "客户端 {0}（通过命令行）"],
  opsClient: ["The client {0}", "客户端 {0}"],
  opsFrozenBadge: ["Frozen", "已冻结"],
  opsSince: ["Since", "冻结时间"],
  opsImposedBy: ["Imposed by", "执行节点"],
  opsFreezeId: ["Freeze ID", "冻结 ID"],
  opsReconcilerTitle: ["Reconciliation froze this key: it may be stolen.", "对账程序冻结了此密钥：密钥可能已被盗。"],
  opsReconcilerAdvice: [
    "The note names the finding, such as a signature made outside this cluster. Do not unfreeze it to resume payments. Follow the runbook for rescuing funds first.",
    "备注中写明了对账发现，例如在本集群之外产生的签名。请勿为恢复付款而解冻，应先按资金抢救手册处理。"
  ],
  opsOriginElsewhere: [
    "Only {0} knows who asked for this freeze and why. The cause may be a theft, so read its note before you unfreeze.",
    "只有 {0} 知道是谁请求了此冻结及其原因。起因可能是密钥被盗，请在解冻前查看备注。"
  ],
  opsOpenConsoleOf: ["Open the console of {0}", "打开 {0} 的控制台"],
  opsOriginHidden: [
    "A client of another tenant asked for this freeze. Ask an auditor for its cause before you unfreeze.",
    "此冻结由其他租户的客户端发起。解冻前请向审计员了解原因。"
  ],
  opsOriginLost: [
    "This node could not find who asked for this freeze. Ask an auditor for its cause before you unfreeze.",
    "本节点未能找到此冻结的请求方。解冻前请向审计员了解原因。"
  ],
  opsConfirmReconciler: [
    "The finding has been investigated, and the key is safe to use.",
    "已调查该对账发现，确认密钥可以安全使用。"
  ],
  opsConfirmUnknown: ["I know the cause of each freeze, and it is resolved.", "我了解每项冻结的原因，且问题已解决。"],
  opsUnfreeze: ["Unfreeze…", "解冻…"],
  opsUnfreezeQuestion: ["Unfreeze {0}?", "解冻{0}？"],
  opsUnfreezeScope: ["Unfreeze {0}", "解冻{0}"],
  opsUnfreezeKeyEffect: [
    "This lifts only the freezes below. Unless another freeze applies, {0} can then be used again, also for approved requests that are waiting.",
    "此操作只解除下列冻结。若没有其他冻结，{0} 将恢复使用，已批准且正在等待的请求也会继续执行。"
  ],
  opsUnfreezeAllEffect: [
    "This lifts only the freezes below. All keys without a freeze of their own can then be used again, also for approved requests that are waiting.",
    "此操作只解除下列冻结。未被单独冻结的密钥将全部恢复使用，已批准且正在等待的请求也会继续执行。"
  ],
  opsNeedsApproval: [
    "This needs approval by {0} within {1}. You cannot approve it yourself. Afterwards, return here to complete it.",
    "此操作需要 {0}在 {1}内批准，你不能自行批准。批准后，请回到这里完成解冻。"
  ],
  opsUnfreezeRequested: [
    "The unfreeze was requested. The approvers see it under Approvals.",
    "已提交解冻请求。审批人可在“审批”页面看到。"
  ],
  opsUnfrozen: ["The freezes that you confirmed were lifted.", "你确认的冻结已解除。"],
  opsUnfreezeRequest: ["Unfreeze request", "解冻请求"],
  opsAwaitsApproval: [
    "An unfreeze still needs approval by {0}. It expires on {1}.",
    "解冻请求仍需 {0}批准，将于 {1} 过期。"
  ],
  opsApproved: [
    "The unfreeze is approved. It takes effect when an operator of {0} completes it, before {1}.",
    "解冻已获批准。{0} 的操作员须在 {1} 之前完成解冻，方可生效。"
  ],
  opsViewRequest: ["View the request", "查看请求"],
  opsComplete: ["Complete the unfreeze…", "完成解冻…"],
  opsConfirmElsewhere: [
    "Nothing is unfrozen yet. Confirm in another node's console, so that no single console can unfreeze.",
    "尚未解冻。请在另一节点的控制台再次确认，以防单个控制台擅自解冻。"
  ],
  opsConfirmAt: ["Confirm at {0}", "在 {0} 确认"],
  opsConfirmHere: [
    "This is what {0} knows of the freezes. Confirm only if you meant to lift exactly these.",
    "以下是 {0} 所记录的冻结。请仅在你确实要解除这些冻结时确认。"
  ],
  opsBack: ["Back to Operations", "返回运维页面"],
  opsLinkDamaged: ["This link is damaged. Start the unfreeze again.", "链接已损坏。请重新发起解冻。"],
  opsLinkOutdated: [
    "This link names freezes that are not in force at this node. Start the unfreeze again.",
    "链接中的冻结在本节点并未生效。请重新发起解冻。"
  ],
  opsLinkForged: [
    "The other console made your passkey sign something else than this unfreeze. It may be compromised: tell the admins.",
    "另一控制台让你的通行密钥签署的并非此解冻请求。它可能已被入侵，请告知管理员。"
  ],
  opsLinkSameConsole: [
    "You have already confirmed in this console. Open the link in another one.",
    "你已在此控制台确认过。请在另一控制台打开链接。"
  ],
  opsNodes: ["Nodes", "节点"],
  opsNode: ["Node", "节点"],
  opsThisNode: ["this node", "本节点"],
  opsSoftware: ["Software", "软件版本"],
  opsSupportsEdition: ["Policy editions up to {0}", "最高支持第 {0} 版策略格式"],
  opsVersionElsewhere: ["See its console", "见该节点的控制台"],
  opsLastContact: ["Last contact", "最近联系"],
  opsStarted: ["Started {0}", "{0}启动"],
  opsNoContact: ["None since this node started", "本节点启动以来没有联系"],
  opsVersionOf: ["Version {0}", "版本 {0}"],
  opsOtherBundle: ["Another version", "其他版本"],
  opsUnknown: ["Unknown", "未知"],
  opsClock: ["Clock", "时钟"],
  opsReference: ["Reference", "基准"],
  opsInSync: ["In sync", "已同步"],
  opsClockAhead: ["{0} s ahead", "快 {0} 秒"],
  opsClockBehind: ["{0} s behind", "慢 {0} 秒"],
  opsSeenFrom: [
    "As seen by {0}. Another node's own console shows its software version and its findings.",
    "以上为 {0} 所见。其他节点的软件版本和问题，请在各自的控制台查看。"
  ],
  opsExpiring: ["Expiring within a month", "一个月内到期"],
  opsItem: ["Item", "事项"],
  opsDue: ["Due", "到期时间"]
};

// src/text/overview.ts
var overview = {
  overviewFailed: ["This part could not be loaded. {0}", "无法加载此部分。{0}"],
  overviewUnknown: ["Unknown", "未知"],
  overviewNoAnswer: ["The node did not report it", "节点未返回结果"],
  overviewMore: ["{0} more in Operations", "另有 {0} 项，见“运维”"],
  overviewWarning: ["Warning", "警告"],
  overviewProblem: ["Problem", "异常"],
  overviewApprovals: ["Needs your approval", "待你审批"],
  overviewNone: ["Nothing", "无"],
  overviewNoApprovals: ["No request is waiting for you", "没有等待你审批的请求"],
  overviewOneRequest: ["{0} request", "{0} 个请求"],
  overviewRequests: ["{0} requests", "{0} 个请求"],
  overviewExpires: ["Expires {0}", "{0}到期"],
  overviewExpired: ["Expired {0}", "已于 {0}过期"],
  overviewFirstExpires: ["The first expires {0}", "最早 {0}到期"],
  overviewActions: ["Needs your action", "待你处理"],
  overviewNothingToDo: ["Nothing needs your action.", "目前没有需要你处理的事项。"],
  overviewReview: ["Review", "查看"],
  overviewApprovedBy: ["Approved by {0}", "{0} 已批准"],
  overviewAllRequests: ["Show all {0} requests", "查看全部 {0} 个请求"],
  overviewDraft: ["Policy version {0} needs an admin’s signature", "策略版本 {0} 等待管理员签署"],
  overviewSignedBy: ["Signed by {0}", "{0} 已签署"],
  overviewRenewalDue: ["The policy bundle needs a renewal", "策略包需要续期"],
  overviewRenew: ["Renew", "续期"],
  overviewProposal: ["Policy version {0} is proposed", "策略版本 {0} 已提交"],
  overviewVetoUntil: ["It takes effect on {0}, unless it is vetoed", "若无人否决，将于 {0} 生效"],
  overviewVetoDue: ["It can be vetoed until enough nodes have voted for it", "在足够多的节点投票之前仍可否决"],
  overviewKeyFrozen: ["The key {0} is frozen", "密钥 {0} 已冻结"],
  overviewClusterFrozen: ["The whole cluster is frozen", "整个集群已冻结"],
  overviewSince: ["Since {0}", "自 {0} 起"],
  overviewAllFreezes: ["Show all {0} freezes", "查看全部 {0} 项冻结"],
  overviewWeek: ["Outflow this week", "近一周转出"],
  overviewCounting: ["Counting…", "正在统计…"],
  overviewNoOutflow: ["No payments", "无付款"],
  overviewAlso: ["plus {0}", "另有 {0}"],
  overviewOtherAssets: ["{0} assets", "{0} 种资产"],
  overviewOutflow: ["Outflow", "资金转出"],
  overviewPeriod: ["Period", "时间范围"],
  overviewAsset: ["Asset", "资产"],
  overviewConfirmed: ["Confirmed", "已确认"],
  overviewSigned: ["Signed, not confirmed", "已签名，未确认"],
  overviewOnePayment: ["{0} payment", "{0} 笔付款"],
  overviewPayments: ["{0} payments", "{0} 笔付款"],
  overviewChart: [
    "Bar chart of the daily outflow of {0}. The arrow keys choose a day, and Enter opens its payments.",
    "{0} 每日转出柱状图。用方向键选择日期，按 Enter 查看当天的付款。"
  ],
  overviewAsTable: ["Show as a table", "以表格显示"],
  overviewDay: ["Day", "日期"],
  overviewCount: ["Payments", "笔数"],
  overviewTotal: ["Total", "合计"],
  overviewShowPayments: ["{0} payments in Activity", "在“记录”中查看 {0} 付款"],
  overviewOutflowHelp: [
    "By the day of the signature in {0}. Funding counts as outflow only when it is paid on. Fees, failed and replaced payments, and undecoded content are not counted.",
    "按签名日期（{0} 时区）统计。注资再次付出后才计为转出。不含手续费、失败或被替换的付款，以及无法解析的内容。"
  ],
  overviewIncomplete: ["May lack payments", "可能缺少部分付款"],
  overviewFunded: ["Also funded: {0}", "另有注资：{0}"],
  overviewTotalValue: ["In all: {0}", "合计：{0}"],
  overviewNoPayments: ["No payments were signed in {0}", "{0} 没有已签名的付款"],
  overviewNoPaymentsHelp: [
    "A payment appears here when a key that you may see signs it.",
    "你有权查看的密钥签署付款后，会显示在这里。"
  ],
  overviewNoView: [
    "You have no view of a key’s payments. An admin can grant one in the policy.",
    "你没有查看密钥付款的权限。管理员可以在策略中授予。"
  ],
  overviewIndexing: [
    "The node is building its search index, and has {0} log entries left to read. The totals appear when it has finished.",
    "节点正在建立搜索索引，还有 {0} 条日志待读取。完成后将显示合计。"
  ],
  overviewArchive: [
    "The node has not yet read the payments before {0} from its archive. The totals for this period appear when it has.",
    "节点尚未从归档中读取 {0} 之前的付款。读取完成后将显示这段时间的合计。"
  ],
  overviewLimits: ["Limit use", "限额使用情况"],
  overviewUsed: ["{0} of {1} {2} per {3}", "已用 {0} {2}，每 {3}限额 {1} {2}"],
  overviewOperations: ["operations", "次"],
  overviewUsedUp: ["Used up", "已用完"],
  "overview key": ["Key {0}", "密钥 {0}"],
  "overview domain": ["Token domain {0}", "令牌域 {0}"],
  "overview client": ["Client {0}", "客户端 {0}"],
  "overview list": ["List {0}", "名单 {0}"],
  "overview route": ["Route {0}", "路由 {0}"],
  overviewOneCard: ["one card", "单张卡"],
  overviewTo: ["to {0}", "收款方 {0}"],
  overviewUnasked: ["unless approval is asked", "不含主动申请审批的请求"],
  overviewAllKeys: ["All keys", "所有密钥"],
  overviewNoLimits: ["No limit is in use", "没有正在使用的限额"],
  overviewNoLimitsHelp: [
    "A limit on a key that you may see appears here when a request counts against it.",
    "你有权查看的密钥有请求计入限额后，会显示在这里。"
  ],
  overviewFullest: ["These are the {0} fullest of {1}.", "共 {1} 项，此处显示使用率最高的 {0} 项。"],
  overviewLimitsPartial: [
    "There are too many to examine them all, so others may be fuller.",
    "数量过多，未能全部检查，可能还有使用率更高的限额。"
  ],
  overviewLimitsHelp: [
    "Failed attempts count too. This node may have missed payments, so less may remain than is shown.",
    "失败的尝试也会计入。本节点可能漏记部分付款，因此实际剩余额度可能更少。"
  ],
  overviewHealth: ["Health", "运行状况"],
  "overview good": ["Healthy", "正常"],
  "overview warn": ["Warnings", "有警告"],
  "overview bad": ["Needs attention", "需要处理"],
  overviewNodesReady: ["{0} of {1} nodes are ready", "{1} 个节点中 {0} 个就绪"],
  overviewNoProblems: ["{0} finds no problem and no freeze.", "{0} 未发现异常或冻结。"],
  overviewSeenBy: ["As {0} sees the cluster.", "以上为 {0} 观察到的集群状况。"],
  overviewBackups: ["Key backups", "密钥备份"],
  overviewAllBackedUp: ["All backed up", "已全部备份"],
  overviewNotBackedUp: ["{0} not backed up", "{0} 个未备份"],
  overviewBackupsUnknown: ["{0} unknown", "{0} 个状态未知"],
  overviewKeysBackedUp: ["{0} of {1} keys backed up", "{1} 个密钥中 {0} 个已备份"],
  overviewMayLackKeys: ["This node may not know every key", "本节点可能不知道全部密钥"],
  overviewExpiries: ["Expiry dates", "到期日"],
  overviewBundle: ["Policy bundle, version {0}", "策略包（版本 {0}）"],
  overviewNoExpiry: ["This development bundle does not expire.", "此开发用策略包不会过期。"],
  overviewNoOtherDates: [
    "No certificate or recovery drill is due within a month.",
    "一个月内没有到期的证书或恢复演练。"
  ],
  overviewNoneConfirmed: ["Signed, none confirmed yet", "均已签名，尚未确认"],
  overviewPartConfirmed: ["{0} not yet confirmed", "其中 {0} 尚未确认"]
};

// src/text/policy-fields.ts
var fields = {
  "s.argument": ["the argument {0}", "参数{0}"],
  "s.provider score": ["the score from risk provider {0}", "风控服务商{0}的评分"],
  "s.provider verdict": ["the verdict of risk provider {0}", "风控服务商{0}的结论"],
  "s.provider model": ["the model of risk provider {0}", "风控服务商{0}的模型"],
  "s.value tx.from ": ["the key's own address", "密钥自身的地址"],
  "s.value tx.method transfer": ["a plain transfer", "普通转账"],
  "s.value tx.method cancel-nonce": ["the cancellation of a stuck transaction", "取消卡住的交易"],
  "s.value tx.method consolidate": ["a consolidation of the key's own funds", "合并密钥自有资金"],
  "s.value tx.method create-nonce-account": ["the creation of a nonce account", "创建 nonce 账户"],
  "s.value kek.change create": ["a creation", "创建"],
  "s.value kek.change rotate": ["a rotation", "轮换"],
  "s.value kek.change disable": ["disabling a version", "禁用版本"],
  "s.value kek.change enable": ["enabling a version", "启用版本"],
  "s.value kek.change destroy": ["a destruction", "销毁"],
  "s.value kek.change cancel": ["the cancellation of a destruction", "取消销毁"],
  "s.value kek.change replicate": ["a copy to the standby HSM", "复制到备用 HSM"],
  "s.value domain.change create": ["a creation", "创建"],
  "s.value domain.change rotate": ["a key rotation", "轮换密钥"],
  "s.value domain.change shred": ["the replacement of all keys", "替换全部密钥"],
  "s.value domain.change pause": ["pausing a rotation", "暂停轮换"],
  "s.value domain.change continue": ["continuing a rotation", "继续轮换"],
  "s.value domain.change retire": ["retiring a key version", "停用密钥版本"],
  "s.value domain.change suspend": ["a suspension", "暂停使用"],
  "s.value domain.change resume": ["the end of a suspension", "恢复使用"],
  "s.value domain.change delete": ["a deletion", "删除"],
  "s.value freeze.scope key": ["one key", "单个密钥"],
  "s.value freeze.scope all": ["the whole cluster", "整个集群"],
  "s.value token.form full": ["the full number", "完整卡号"],
  "s.value token.form masked": ["the masked number", "掩码卡号"],
  "s.value token.form bin-last4": ["the BIN and the last four digits", "BIN 和末四位"],
  "s.field tx.chain": ["the chain", "链"],
  "s.field allowance.chain": ["the chain", "链"],
  "s.field delegation.chain": ["the chain", "链"],
  "s.field typed.chain": ["the chain", "链"],
  "s.field reserves.chain": ["the chain", "链"],
  "s.field opaque.chain": ["the chain", "链"],
  "s.field tx.method": ["the operation", "操作"],
  "s.field allowance.method": ["the method", "方法"],
  "s.field delegation.method": ["the method", "方法"],
  "s.field tx.asset": ["the asset", "资产"],
  "s.field allowance.asset": ["the asset", "资产"],
  "s.field tx.item": ["the NFT's ID", "NFT 编号"],
  "s.field allowance.item": ["the NFT's ID", "NFT 编号"],
  "s.field value.amount": ["the value", "价值"],
  "s.field tx.amount": ["the amount", "金额"],
  "s.field tx.units": ["the amount", "金额"],
  "s.field forward.amount": ["the amount", "金额"],
  "s.field tx.from": ["the paying address", "付款地址"],
  "s.field tx.to": ["the payee", "收款方"],
  "s.field tx.fee": ["the maximum fee", "最高手续费"],
  "s.field tx.fee_units": ["the maximum fee", "最高手续费"],
  "s.field allowance.fee": ["the maximum fee", "最高手续费"],
  "s.field tx.network_fee_units": ["the maximum fee without rent", "不含租金的最高手续费"],
  "s.field tx.total_units": ["the transaction's total", "整笔交易的付款总额"],
  "s.field tx.change_units": ["the amount that stays with the key", "留在密钥名下的金额"],
  "s.field tx.fee_rate": ["the fee rate", "手续费率"],
  "s.field tx.inputs": ["the number of inputs", "输入数量"],
  "s.field tx.payees": ["the number of payments", "付款笔数"],
  "s.field tx.lock_time": ["the lock time", "锁定时间"],
  "s.field tx.memo": ["the memo", "附言"],
  "s.field tx.from_path": ["the sending address's path", "转出地址的派生路径"],
  "s.field delegation.from_path": ["the sending address's path", "转出地址的派生路径"],
  "s.field tx.to_path": ["the receiving address's path", "接收地址的派生路径"],
  "s.field delegation.to_path": ["the receiving address's path", "接收地址的派生路径"],
  "s.field tx.contract": ["the contract", "合约"],
  "s.field allowance.contract": ["the contract", "合约"],
  "s.field typed.contract": ["the contract", "合约"],
  "s.field tx.value": ["the value sent with the call", "随调用发送的金额"],
  "s.field delegation.resource": ["the resource", "资源"],
  "s.field delegation.amount": ["the staked amount", "质押金额"],
  "s.field delegation.to": ["the destination", "目标地址"],
  "s.field opaque.value": ["the value sent with the call", "随调用发送的金额"],
  "s.field opaque.fee": ["the maximum fee", "最高手续费"],
  "s.field opaque.to": ["the destination", "目标地址"],
  "s.field delegation.lock_blocks": ["the lock period in blocks", "锁定区块数"],
  "s.field allowance.amount": ["the allowance", "代扣额度"],
  "s.field allowance.domain": ["the signing domain", "签名域"],
  "s.field typed.domain": ["the signing domain", "签名域"],
  "s.field allowance.owner": ["the owner", "所有者"],
  "s.field allowance.spender": ["the spender", "被授权方"],
  "s.field allowance.deadline_minutes": ["the time left to submit it", "剩余提交时间"],
  "s.field allowance.expires_minutes": ["the time until it expires", "距到期的时间"],
  "s.field typed.version": ["the signing domain's version", "签名域版本"],
  "s.field typed.salt": ["the signing domain's salt", "签名域的盐值"],
  "s.field typed.primary": ["the data's type", "数据类型"],
  "s.field typed.fields": ["the data's fields", "数据字段"],
  "s.field payment.debtor": ["the paying account", "付款账户"],
  "s.field payment.debtor_currency": ["the paying account's currency", "付款账户的币种"],
  "s.field payment.creditor": ["the payee's account", "收款账户"],
  "s.field payment.bank": ["the payee's bank", "收款银行"],
  "s.field payment.banks": ["the identifiers of the payee's bank", "收款银行的各项标识"],
  "s.field payment.currency": ["the currency", "币种"],
  "s.field forward.currency": ["the currency", "币种"],
  "s.field payment.amount": ["the transfer's amount", "单笔转账金额"],
  "s.field payment.total": ["the file's total", "文件总金额"],
  "s.field payment.count": ["the number of transfers in the file", "文件中的转账笔数"],
  "s.field payment.service": ["the service level", "服务级别"],
  "s.field payment.instrument": ["the local instrument", "本地支付工具"],
  "s.field payment.charges": ["the charge bearer", "费用承担方"],
  "s.field message.bytes": ["the length", "长度"],
  "s.field raw.bytes": ["the length", "长度"],
  "s.field reserves.challenge": ["the auditor's challenge", "审计方的质询文本"],
  "s.field reserves.block": ["the block hash", "区块哈希"],
  "s.field trial.run": ["the ceremony's run ID", "仪式的运行编号"],
  "s.field jwt.iss": ["the issuer", "签发方"],
  "s.field jwt.sub": ["the subject", "主体"],
  "s.field jwt.aud": ["the audiences", "受众"],
  "s.field jwt.typ": ["the token's type", "令牌类型"],
  "s.field jwt.lifetime_seconds": ["the token's lifetime", "令牌有效期"],
  "s.field jwt.claims": ["the additional claims", "附加声明"],
  "s.field opaque.instructions": ["the instructions", "指令"],
  "s.field spec.backing": ["the kind of key", "密钥类型"],
  "s.field key.backing": ["the kind of key", "密钥类型"],
  "s.field spec.scheme": ["the signature scheme", "签名算法"],
  "s.field key.scheme": ["the signature scheme", "签名算法"],
  "s.field spec.purpose": ["the key's purpose", "密钥用途"],
  "s.field key.purpose": ["the key's purpose", "密钥用途"],
  "s.field spec.t": ["the threshold", "门限"],
  "s.field key.t": ["the threshold", "门限"],
  "s.field spec.n": ["the number of holders", "持有节点数"],
  "s.field key.n": ["the number of holders", "持有节点数"],
  "s.field shares.t": ["the new threshold", "新门限"],
  "s.field shares.n": ["the new number of holders", "新的持有节点数"],
  "s.field shares.nodes": ["the new holders", "新的持有节点"],
  "s.field shares.repaired": ["the repaired nodes", "被修复的节点"],
  "s.field wrap.context": ["the encryption context's pairs", "加密上下文"],
  "s.field wrap.bytes": ["the plaintext's length", "明文长度"],
  "s.field wrap.version": ["the key's version", "密钥版本"],
  "s.field kek.version": ["the key's version", "密钥版本"],
  "s.field kek.change": ["the change", "变更类型"],
  "s.field domain.change": ["the change", "变更类型"],
  "s.field kek.delay_hours": ["the delay before destruction", "销毁前的等待时间"],
  "s.field token.purpose": ["the stated purpose", "声明的用途"],
  "s.field token.form": ["the revealed form", "显示形式"],
  "s.field token.rows": ["the maximum number of cards", "卡片数量上限"],
  "s.field export.rows": ["the maximum number of cards", "卡片数量上限"],
  "s.field forward.route": ["the route", "路由"],
  "s.field export.recipient": ["the recipient", "接收方"],
  "s.field domain.key": ["the affected key", "涉及的密钥"],
  "s.field domain.mode": ["the domain's mode", "令牌域模式"],
  "s.field domain.format": ["the token format", "令牌格式"],
  "s.field freeze.scope": ["the scope", "范围"],
  "s.field bundle.version": ["the bundle's version", "策略包版本"]
};

// src/text/policy-sentences.ts
var sentences = {
  "s.and": [" and ", "和"],
  "s.or": [" or ", "或"],
  "s.clauseAnd": [", and ", "，且"],
  "s.clauseOr": [", or ", "，或"],
  "s.brackets": ["({0})", "（{0}）"],
  "s.stop": [".", "。"],
  "s.always": ["{0}.", "{0}。"],
  "s.if": ["{0} if:", "满足以下条件时，{0}："],
  "s.ifAll": ["{0} if all of these hold:", "满足以下全部条件时，{0}："],
  "s.permit any": ["Any client may {0}", "任何客户端都可以{0}"],
  "s.permit group": ["Clients in group {1} may {0}", "{1} 组的客户端可以{0}"],
  "s.permit client": ["Client {1} may {0}", "客户端 {1} 可以{0}"],
  "s.forbid any": ["No client may {0}", "任何客户端都不得{0}"],
  "s.forbid group": ["Clients in group {1} may not {0}", "{1} 组的客户端不得{0}"],
  "s.forbid client": ["Client {1} may not {0}", "客户端 {1} 不得{0}"],
  "s.attestation": [
    "A request is also denied if this rule needs a risk provider's attestation and the request has no valid one.",
    "如果本规则需要风控服务商的证明，而请求没有有效证明，该请求同样会被拒绝。"
  ],
  "s.unpriced": [
    "A request is also denied if this rule needs its value and the asset has no price.",
    "如果本规则需要请求的价值，而该资产没有价格，该请求同样会被拒绝。"
  ],
  "s.quorum": ["{0} of {1}", "{1} 组 {0} 人"],
  "s.approvals": ["Needs approval by {0} within {1}.", "须在 {1}内获得 {0}批准。"],
  // The resource, and how each kind of verb takes it.
  "s.entity Key": ["key {0}", "密钥 {0}"],
  "s.entity Domain": ["token domain {0}", "令牌域 {0}"],
  "s.entity Client": ["{0}", "{0}"],
  "s.cluster": ["the whole cluster", "整个集群"],
  "s.any using": ["any key", "任何密钥"],
  "s.any managing": ["any key", "任何密钥"],
  "s.any shares": ["any key", "任何密钥"],
  "s.any kek": ["any key", "任何密钥"],
  "s.any stopping": ["any key or the whole cluster", "任何密钥或整个集群"],
  "s.any cards": ["any token domain", "任何令牌域"],
  "s.any domain": ["any token domain", "任何令牌域"],
  "s.any cluster": ["the whole cluster", "整个集群"],
  "s.any other": ["any key, any token domain or the cluster", "任何密钥、令牌域或集群"],
  "s.any Key": ["any key or the cluster", "任何密钥或集群"],
  "s.any Domain": ["any token domain", "任何令牌域"],
  "s.anything": ["do anything with {0}", "对{0}执行任何操作"],
  "s.frame using": ["{0} with {1}", "使用{1}{0}"],
  "s.frame managing": ["{0} {1}", "{0}{1}"],
  "s.frame shares": ["{0} the shares of {1}", "{0}{1}的分片"],
  "s.frame kek": ["{0} {1} (key-encryption keys only)", "{0}{1}（仅限密钥加密密钥）"],
  "s.frame stopping": ["{0} {1}", "{0}{1}"],
  "s.frame cards": ["{0} in {1}", "在{1}中{0}"],
  "s.frame domain": ["{0} {1}", "{0}{1}"],
  "s.frame cluster": ["{0}", "{0}"],
  "s.frame other": ["request {0} for {1}", "对{1}请求{0}"],
  "s.call": ["call {0}", "调用{0}"],
  "s.using sign": ["pay", "付款"],
  "s.using consolidate": ["sweep deposits to the treasury", "将充值归集到资金库"],
  "s.using fund_deposit": ["fund deposit addresses", "向充值地址转入资金"],
  "s.using delegate_resource": ["delegate or reclaim Tron resources", "代理或收回 Tron 资源"],
  "s.using sign_allowance": ["grant allowances", "授予代扣额度"],
  "s.using sign_typed_data": ["sign typed data of unknown effect", "签署效果未知的结构化数据"],
  "s.using sign_payment": ["sign payment files", "签署付款文件"],
  "s.using sign_message": ["sign messages", "签署消息"],
  "s.using sign_bip137": ["sign BIP-137 messages", "签署 BIP-137 消息"],
  "s.using prove_reserves": ["sign proofs of reserves", "签署储备金证明"],
  "s.using sign_trial": ["sign a ceremony's trial message", "签署密钥仪式的试签消息"],
  "s.using sign_jwt": ["sign JSON Web Tokens", "签署 JSON Web 令牌"],
  "s.using sign_opaque": ["sign content that the nodes cannot decode", "签署节点无法解码的内容"],
  "s.using sign_call": ["call listed contracts", "调用已登记的合约"],
  "s.using sign_raw": ["sign raw digests", "签署原始摘要"],
  "s.using generate_data_key": ["generate data keys", "生成数据密钥"],
  "s.using wrap": ["wrap data keys", "封装数据密钥"],
  "s.using unwrap": ["unwrap data keys", "解封数据密钥"],
  "s.using rewrap": ["rewrap data keys", "重新封装数据密钥"],
  "s.managing create_key": ["create", "创建"],
  "s.managing import_key": ["import", "导入"],
  "s.managing import_hsm_key": ["import into an HSM", "向 HSM 导入"],
  "s.managing retire_key": ["retire", "停用"],
  "s.managing destroy_key": ["destroy", "销毁"],
  "s.shares refresh_key": ["refresh", "刷新"],
  "s.shares repair_key": ["repair", "修复"],
  "s.shares reshare_key": ["redistribute", "重新分配"],
  "s.kek create_kek": ["create", "创建"],
  "s.kek change_kek": ["change", "变更"],
  "s.stopping freeze": ["freeze", "冻结"],
  "s.stopping unfreeze": ["unfreeze", "解冻"],
  "s.cards tokenize": ["store cards", "存入卡片"],
  "s.cards reveal": ["reveal card numbers", "查看卡号"],
  "s.cards search_token": ["search for cards", "查找卡片"],
  "s.cards show_token": ["show card tokens", "查看卡片令牌"],
  "s.cards list_tokens": ["list card tokens", "列出卡片令牌"],
  "s.cards suspend_token": ["suspend cards", "暂停卡片"],
  "s.cards resume_token": ["resume cards", "恢复卡片"],
  "s.cards delete_token": ["delete cards", "删除卡片"],
  "s.cards update_card": ["update cards", "更新卡片"],
  "s.cards forward": ["forward cards to a processor", "向支付处理方转发卡片"],
  "s.cards export": ["export cards", "导出卡片"],
  "s.domain manage_domain": ["create, change and delete", "创建、变更和删除"],
  "s.cluster veto_policy": ["veto policy changes", "否决策略变更"],
  // Conditions.
  "s.principal": ["the client", "客户端"],
  "s.resource": ["the request's target", "请求的对象"],
  "s.is": ["{0} is {1}", "{0}为{1}"],
  "s.isNot": ["{0} is not {1}", "{0}不是{1}"],
  "s.isNone": ["{0} is none of {1}", "{0}不是{1}中的任何一个"],
  "s.empty": ["empty", "空"],
  "s.compares": ["{0} is {1}", "{0}{1}"],
  "s.total": ["the transaction pays {0} in total", "整笔交易的付款总额{0}"],
  "s.rounded": ["{0}, rounded up to 4 decimal places,", "{0}（向上取整到 4 位小数）"],
  "s.bound <": ["less than {0}", "小于{0}"],
  "s.bound <=": ["at most {0}", "不超过{0}"],
  "s.bound >": ["more than {0}", "大于{0}"],
  "s.bound >=": ["at least {0}", "不低于{0}"],
  "s.bound ==": ["exactly {0}", "等于{0}"],
  "s.bound !=": ["anything but {0}", "不等于{0}"],
  "s.wholeUnits": ["{0} (in whole units of each asset)", "{0}（以各资产的整单位计）"],
  "s.wholeCoins": ["{0} (in the chain's native coin)", "{0}（以该链的原生币计）"],
  "s.money": ["{0} (in whole units of each currency)", "{0}（以各币种的整单位计）"],
  "s.smallestUnits": ["{0} (in the smallest unit of each asset)", "{0}（以各资产的最小单位计）"],
  "s.smallestCoinUnits": ["{0} (in the smallest unit of the chain's native coin)", "{0}（以该链原生币的最小单位计）"],
  "s.bitcoinRate": ["{0} sat/vB", "{0} 聪/虚拟字节"],
  "s.solanaRate": ["{0} micro-lamports per compute unit", "{0} 微 lamport/计算单元"],
  "s.bytes": ["{0} bytes", "{0} 字节"],
  "s.time": ["the time is {0} UTC", "时间在 UTC {0}"],
  "s.span": ["from {0} to {1}", "{0} 至 {1} 之间"],
  "s.day": ["the day in UTC is {0}", "当天（UTC）是{0}"],
  "s.in List": ["{0} is on the list {1}", "{0}在名单{1}中"],
  "s.notIn List": ["{0} is not on the list {1}", "{0}不在名单{1}中"],
  "s.inNo List": ["{0} is on none of the lists {1}", "{0}不在{1}中的任何一个名单内"],
  "s.in Group": ["{0} is in group {1}", "{0}属于{1}组"],
  "s.notIn Group": ["{0} is not in group {1}", "{0}不属于{1}组"],
  "s.inNo Group": ["{0} is in none of the groups {1}", "{0}不属于{1}中的任何一组"],
  "s.setIs": ["{0} are exactly {1}", "{0}恰好为{1}"],
  "s.setIsNot": ["{0} are not exactly {1}", "{0}并非恰好为{1}"],
  "s.has one": ["{0} include {1}", "{0}包含{1}"],
  "s.lacks one": ["{0} do not include {1}", "{0}不包含{1}"],
  "s.has all": ["{0} include all of {1}", "{0}包含{1}中的每一项"],
  "s.lacks all": ["{0} lack at least one of {1}", "{0}至少缺少{1}中的一项"],
  "s.has any": ["{0} include at least one of {1}", "{0}至少包含{1}中的一项"],
  "s.lacks any": ["{0} include none of {1}", "{0}不包含{1}中的任何一项"],
  "s.has only": ["{0} include nothing other than {1}", "{0}不含{1}以外的任何项"],
  "s.lacks only": ["{0} include something other than {1}", "{0}含有{1}以外的项"],
  "s.matches": ["{0} matches the pattern {1}", "{0}匹配模式{1}"],
  "s.matchesNot": ["{0} does not match the pattern {1}", "{0}不匹配模式{1}"],
  "s.yes context.tx.durable": ["the transaction has a durable nonce", "交易使用持久 nonce"],
  "s.no context.tx.durable": ["the transaction has no durable nonce", "交易未使用持久 nonce"],
  "s.yes context.tx.to_program": ["the payee is a Solana program's address", "收款方是 Solana 程序地址"],
  "s.no context.tx.to_program": ["the payee is not a Solana program's address", "收款方不是 Solana 程序地址"],
  "s.yes context.allowance.unlimited": ["the allowance is unlimited", "代扣额度无上限"],
  "s.no context.allowance.unlimited": ["the allowance is not marked as unlimited", "代扣额度未标记为无上限"],
  "s.yes context.payment.urgent": ["the transfer is urgent", "转账为加急"],
  "s.no context.payment.urgent": ["the transfer is not urgent", "转账不是加急"],
  "s.yes context.message.text": ["the message is readable text", "消息是可读文本"],
  "s.no context.message.text": ["the message is not readable text", "消息不是可读文本"],
  "s.yes context.wrap.plaintext": ["the client receives the plaintext", "客户端会获得明文"],
  "s.no context.wrap.plaintext": ["the client does not receive the plaintext", "客户端不会获得明文"],
  // Limits.
  "s.limit": ["{0} may {1} in any {2}", "{0}在任意 {2}内{1}"],
  "s.equivalent": ["the equivalent of {0}", "等值{0}"],
  "s.limitKey": ["Key {0}", "密钥 {0}"],
  "s.limitDomain": ["Token domain {0}", "令牌域 {0}"],
  "s.limitAll keys": ["All keys together", "所有密钥合计"],
  "s.limitAll domains": ["All token domains together", "所有令牌域合计"],
  "s.limitAll both": ["All keys and token domains together", "所有密钥和令牌域合计"],
  "s.limitEach keys": ["Keys", "密钥"],
  "s.limitEach domains": ["Token domains", "令牌域"],
  "s.limitEach both": ["Keys and token domains", "密钥和令牌域"],
  "s.limitAmount any": ["pay at most {0}", "最多可支付{0}"],
  "s.limitAmount sign": ["pay at most {0} by on-chain transfer", "最多可通过链上转账支付{0}"],
  "s.limitAmount sign_payment": ["pay at most {0} by payment file", "最多可通过付款文件支付{0}"],
  "s.limitAmount sign_allowance": ["grant allowances of at most {0}", "最多可授予{0}的代扣额度"],
  "s.limitAmount consolidate": ["sweep at most {0} to the treasury", "最多可向资金库归集{0}"],
  "s.limitAmount fund_deposit": ["send at most {0} to deposit addresses", "最多可向充值地址转入{0}"],
  "s.limitAmount fee": ["spend at most {0} on network fees", "最多可支付{0}的网络手续费"],
  "s.limitAmount forward": ["charge at most {0} to cards", "最多可从卡片扣款{0}"],
  "s.limitCount any": ["make at most {0} payments or other operations", "最多可执行{0}次付款或其他操作"],
  "s.limitCount sign": ["make at most {0} on-chain payments", "最多可进行{0}笔链上付款"],
  "s.limitCount sign_payment": ["make at most {0} transfers by payment file", "最多可通过付款文件进行{0}笔转账"],
  "s.limitTimes": ["{1} at most {0} times", "最多可{1}{0}次"],
  "s.limitCards": ["{1} (at most {0} cards)", "最多可对{0}张卡片执行“{1}”"],
  "s.limitOther": ["use at most {0} for {1}", "最多可为{1}使用{0}"],
  "s.byOne": [", for each {0} separately", "，按{0}分别计算"],
  "s.byAll": [", for each combination of {0} separately", "，按{0}的每种组合分别计算"],
  "s.by key": ["key", "密钥"],
  "s.by domain": ["token domain", "令牌域"],
  "s.by client": ["client", "客户端"],
  "s.by asset": ["asset", "资产"],
  "s.by to": ["payee", "收款方"],
  "s.by action": ["action", "操作"],
  "s.by route": ["route", "路由"],
  "s.by token": ["card", "卡片"],
  "s.only": [", counting only requests {0}", "，仅统计{0}的请求"],
  "s.onlyAnd": [" ", "、"],
  "s.only client": ["from client {0}", "来自客户端{0}"],
  "s.only asset": ["in {0}", "资产为{0}"],
  "s.only to": ["to {0}", "收款方为{0}"],
  "s.only list": ["to payees on the list {0}", "收款方在名单{0}中"],
  "s.only unasked": ["that do not ask for approval", "未主动申请审批"],
  "s.only route": ["through route {0}", "经由路由{0}"],
  draftInvalid: ["The draft has an error:", "草稿有错误："]
};

// src/text/policy.ts
var policy = {
  ...sentences,
  ...fields,
  payees: ["Payees", "收款方"],
  users: ["Users", "用户"],
  permissions: ["Rules", "规则"],
  elseDenied: [
    "A request is denied unless a rule permits it, and a rule that forbids it always wins. A client can use only its own tenant's keys. Amounts are per payment, unless a total is named.",
    "没有规则允许的请求一律拒绝，禁止规则始终优先。客户端只能使用本租户的密钥。除非注明总额，金额均按单笔付款计。"
  ],
  rulePermits: ["Permits", "允许"],
  ruleNeedsApproval: ["With approval", "需审批"],
  ruleForbids: ["Forbids", "禁止"],
  ruleDescription: ["Author's note: ", "作者备注："],
  ruleSource: ["Cedar source", "Cedar 源码"],
  rulesSearch: ["Filter by key, client, asset or any word", "按密钥、客户端、资产或任意文字筛选"],
  rulesShown: ["Showing {0} of {1} rules", "显示 {1} 条规则中的 {0} 条"],
  rulesMore: ["Show more", "显示更多"],
  noRules: ["The policy has no rules", "策略中没有规则"],
  noRulesAdvice: [
    "Every request is denied until an admin adds a rule to policy.cedar.",
    "在管理员向 policy.cedar 添加规则之前，所有请求都会被拒绝。"
  ],
  prices: ["Prices", "价格"],
  pricesAge: ["Fixed as of {0} ({1}). They do not follow the market.", "定价日期为 {0}（{1}），不随市场变动。"],
  pricesAsset: ["Asset", "资产"],
  pricesOfUnit: ["Price of one unit", "单价"],
  pricesMissing: [
    "No price: {0}. A payment in such an asset exceeds every currency limit that matches it.",
    "未定价：{0}。此类资产的付款会超出所有与之匹配的货币限额。"
  ],
  limitsHelp: [
    "Limits apply whichever rule permits a request. Unless a limit names a kind of payment, it also counts allowances and the funding of deposit addresses. A limit on BTC, SOL or TRX that is not by payee also counts the network fees of its payments.",
    "无论由哪条规则允许，限额始终适用。未指定付款类型的限额，还会计入代扣额度和向充值地址的转入。不区分收款方的 BTC、SOL 或 TRX 限额，还会计入相应付款的网络手续费。"
  ],
  limitUse: ["Current use", "当前用量"],
  limitUnused: ["No use that you can see", "没有你可查看的用量"],
  limitFullest: ["Highest use: ", "用量最高："],
  limitUseHelp: [
    "Use is shown only for keys and token domains that you may see.",
    "仅显示你有权查看的密钥和令牌域的用量。"
  ],
  limitUsePartial: [
    "Too many budgets are in use to check them all, so the highest use may be missing.",
    "使用中的额度过多，无法全部检查，因此可能未显示最高用量。"
  ],
  noLimits: ["The policy has no limits", "策略中没有限额"],
  noLimitsAdvice: [
    "An admin can add one to limits.toml, to cap what a key pays in a day.",
    "管理员可在 limits.toml 中添加限额，以限制密钥每天的付款额。"
  ],
  noLists: ["The policy has no lists of payees", "策略中没有收款方名单"],
  noListsAdvice: ["An admin can add one as a file in the folder lists.", "管理员可在 lists 目录中添加名单文件。"],
  noUsers: ["The policy has no users", "策略中没有用户"],
  denyList: ["Deny-list", "禁止名单"],
  listEmpty: ["This list is empty.", "此名单为空。"],
  listMore: [
    "Only the first {0} entries are shown. Search to find the others.",
    "仅显示前 {0} 项，其余请通过搜索查找。"
  ],
  payeeSearch: ["Name, address or account", "名称、地址或账户"],
  payeeFind: ["Search", "搜索"],
  payeeNotFound: ["No list has such an entry.", "所有名单中都没有匹配项。"],
  payeeUnnamed: ["No name", "未命名"],
  removeUser: ["Remove user", "移除用户"],
  userActions: ["Actions", "操作"],
  policyAdmin: ["Admin", "管理员"],
  changeAddress: ["Change address", "变更地址"],
  addressChanges: [": the payment address changes", "：收款地址将被更换"],
  addressAdded: [" gets an additional address", "：将新增收款地址"],
  addressInSecond: [
    "This bundle makes only the changes listed below. The second bundle adds the new address.",
    "本策略包仅包含下列变更，新地址由第二个策略包添加。"
  ],
  confirmAddress: [
    "A forged notice of a new address is the usual form of invoice fraud. Confirm the address with the payee, through a contact that you already know.",
    "伪造地址变更通知是最常见的发票诈骗手段。请通过已知的联系方式向收款方核实新地址。"
  ],
  changeTab: ["Make changes", "修改"],
  change: ["Change the policy", "修改策略"],
  changeHelp: [
    "Changes collect in a draft, which takes effect only after the admins sign it. To change or remove a payee or a user, use its button in the other tabs.",
    "各项修改会汇总到草稿中，经管理员签署后才会生效。如需变更或移除收款方或用户，请使用相应标签页中的按钮。"
  ],
  draftReview: ["Review the draft", "审阅草稿"],
  noChange: [
    "This bundle does not affect any decision. It only renews the policy.",
    "此策略包不影响任何决定，仅为策略续期。"
  ],
  activeVersion: ["Active policy: version {0}", "当前策略：版本 {0}"],
  adminsNeeded: ["Any {0} of {1}", "{1} 中的任意 {0} 人"],
  timeLock: ["Time lock", "时间锁"],
  timeLockFor: ["{0} for permissive changes", "放宽类变更须等待 {0}"],
  renewalByAdmins: ["The admins must renew the policy before it expires.", "管理员须在策略到期前续期。"],
  renewalLacksVotes: [
    "Version {0} is not active yet: too few nodes have voted. The Operations page shows the next step.",
    "版本 {0} 尚未生效：投票的节点不足。请在运维页面查看下一步。"
  ],
  proposal: ["Version {0} becomes active on {1}", "版本 {0} 将于 {1} 生效"],
  proposalOverdue: ["Version {0} is proposed, but not active yet", "版本 {0} 已提交，但尚未生效"],
  noProposals: ["No policy change is pending", "没有待生效的策略变更"],
  noProposalsAdvice: [
    "A permissive change appears here during its time lock, so that you can veto it.",
    "放宽类变更在时间锁期间会显示在这里，你可以将其否决。"
  ],
  veto: ["Veto", "否决"],
  hiddenChanges: [
    "Changes that are not shown, because they may concern another tenant: {0}",
    "因可能涉及其他租户而未显示的变更：{0} 项"
  ],
  hiddenPermissive: ["Permissive changes among them: {0}", "其中放宽类变更：{0} 项"],
  hiddenAddresses: ["Payees that get another address: {0}", "收款地址被更换的收款方：{0} 个"],
  hiddenRevokes: [
    "A client that you operate may lose the right to freeze or veto.",
    "你操作的某个客户端可能失去冻结或否决的权限。"
  ],
  hiddenAdvice: [
    "They can affect your keys too. If you did not expect them, ask someone who may read the policy, or veto.",
    "这些变更也可能影响你的密钥。如果出乎你的预料，请询问有权查看策略的人员，或予以否决。"
  ],
  vetoHelp: [
    "A veto stops this version from becoming active. Veto it if you did not expect these changes.",
    "否决可阻止此版本生效。如果这些变更出乎你的预料，请予以否决。"
  ],
  vetoNotFinal: [
    "Your veto is stored, but this version may still become active: too few nodes confirm that the veto came in time. When all nodes are reachable, veto again without leaving this page, or run “tally policy veto” with the version number. “tally policy history” shows which version is active. Until then, freeze any keys that are at risk.",
    "你的否决已保存，但此版本仍可能生效：确认否决及时到达的节点不足。待所有节点均可连接后，请在不离开本页的情况下再次否决，或运行“tally policy veto”并加上版本号。“tally policy history”可显示当前生效的版本。在此之前，请冻结有风险的密钥。"
  ],
  vetoNotConfirmedBy: ["Not confirmed by: {0}", "尚未确认的节点：{0}"],
  youVetoed: ["You vetoed the policy change.", "你已否决此策略变更。"],
  permissive: ["Permissive", "放宽"],
  restrictive: ["Restrictive", "收紧"],
  engineSwitch: [
    "This switches threshold ECDSA to the native engine. It cannot be undone. Keys, addresses and backups stay valid.",
    "此变更将门限 ECDSA 切换到原生引擎，且无法撤销。密钥、地址和备份保持有效。"
  ],
  version: ["Version", "版本"],
  admins: ["Admins", "管理员"],
  groups: ["Groups", "组"],
  operates: ["Operator of", "操作的客户端"],
  passkeys: ["Passkeys", "通行密钥"],
  addPayee: ["Add a payee", "添加收款方"],
  list: ["List", "名单"],
  address: ["Address or IBAN", "地址或 IBAN"],
  changeLimit: ["Change a limit", "修改限额"],
  newMax: ["New maximum", "新的上限"],
  addUser: ["Add a user or a passkey", "添加用户或通行密钥"],
  pasteEntry: ["Passkey entry from the user's “New passkey” screen", "该用户在“新建通行密钥”页获得的内容"],
  addToGroup: ["Add to group {0}", "加入 {0} 组"],
  addToDraft: ["Add to the draft", "加入草稿"],
  remove: ["Remove", "移除"],
  editAsText: ["Edit the policy files as text", "以文本方式编辑策略文件"],
  check: ["Check", "检查"],
  openFile: ["Open a draft from a file", "打开草稿文件"],
  bundleFile: [
    "Bundle file saved by the console or by tally policy sign",
    "由控制台或 tally policy sign 保存的策略包文件"
  ],
  open: ["Open", "打开"],
  draft: ["Draft of version {0}", "版本 {0} 的草稿"],
  draftValid: ["The draft is valid. Nothing changes until the admins sign it.", "草稿有效。管理员签署前不会生效。"],
  immediate: ["This change takes effect immediately.", "此变更将立即生效。"],
  timeLocked: [
    "This change is permissive, so it is time-locked for {0} and can be vetoed during that time.",
    "此变更属于放宽类变更，须等待 {0}的时间锁，期间可被否决。"
  ],
  difference: ["File changes to be signed", "你将签署的文件变更"],
  cases: ["Test cases", "测试用例"],
  casesChanged: ["{0} of {1} changed or failed", "{1} 个中有 {0} 个变化或失败"],
  casesFail: [
    "Test cases that fail with this draft: {0}. Correct the draft or the cases before you sign.",
    "在此草稿下未通过的测试用例：{0} 个。签署前请更正草稿或测试用例。"
  ],
  casesUnreadable: ["They cannot be read", "无法读取"],
  ignoreReview: [
    "Sign although a test case fails or nobody can unfreeze",
    "即使测试用例未通过或无人能够解冻，仍然签署"
  ],
  reviewFailed: [
    "Nothing was signed. Correct the draft, or tick the box to sign it anyway.",
    "尚未签署。请更正草稿；如仍要签署，请勾选上方的复选框。"
  ],
  signedBy: ["Signed by", "已签署"],
  before: ["Before", "变更前"],
  after: ["After", "变更后"],
  expected: ["Expected", "预期"],
  replay: ["Replay the last 30 days", "回放最近 30 天"],
  replayed: [
    "Of the {0} requests in your views, {1} would have a different outcome: {2} more restrictive, {3} more permissive.",
    "你可查看的 {0} 个请求中有 {1} 个结果与当时不同：{2} 个更严格，{3} 个更宽松。"
  ],
  adminsOnly: [
    "Only admins can sign a draft. Save it as a file and send it to them.",
    "需由管理员签署。请保存为文件并交给管理员。"
  ],
  oldAddress: ["Old address", "原地址"],
  newAddress: ["New address", "新地址"],
  splitOffer: [
    "Everything that this draft removes keeps working during the time lock, unless you split the draft.",
    "若不拆分草稿，其中移除的内容在时间锁期间仍然有效。"
  ],
  splitDraft: ["Split into two bundles", "拆分为两个策略包"],
  joinDraft: ["Use one bundle", "合为一个策略包"],
  firstBundle: ["First bundle, version {0}", "第一个策略包，版本 {0}"],
  secondBundle: ["Second bundle, version {0}", "第二个策略包，版本 {0}"],
  betweenBundles: ["Between the two bundles", "两个策略包之间"],
  interruptions: [
    "Until the second bundle is active, and permanently if it is vetoed:",
    "在第二个策略包生效前（若被否决则一直如此）："
  ],
  noInterruption: [
    "Only the changes of the first bundle apply. No other interruption was found.",
    "仅第一个策略包的变更生效，未发现其他中断。"
  ],
  delayedChanges: [
    "These changes may take a right away, but cannot take effect before the time lock ends:",
    "以下变更可能收回权限，但在时间锁结束前无法生效："
  ],
  signTwice: ["Your passkey is requested twice, once for each bundle.", "需要使用两次通行密钥，每个策略包一次。"],
  signBoth: ["Sign both bundles", "签署两个策略包"],
  saveVersion: ["Save version {0}", "保存版本 {0}"],
  storedPair: [
    "Versions {2} and {0} need admin signatures. Signed by: {1}",
    "版本 {2} 和 {0} 等待管理员签署。已签署：{1}"
  ],
  secondNotProposed: [
    "Version {0} is not proposed yet. Open and sign it when the first bundle is active.",
    "版本 {0} 尚未提交。请在第一个策略包生效后打开并签署。"
  ],
  signDraft: ["Sign as admin", "以管理员身份签署"],
  saveFile: ["Save as a file", "保存为文件"],
  discard: ["Discard", "放弃"],
  youSigned: [
    "You signed the draft. Other admins can open it in this node's console or from a saved file.",
    "你已签署。其他管理员可在本节点的控制台或通过文件打开此草稿。"
  ],
  signElsewhere: [
    "Your signature does not count yet. Save the file, open it in another node's console, and sign it there too.",
    "签署尚未生效。请保存文件，在另一个节点的控制台打开并再次签署。"
  ],
  renewalHelp: [
    "A renewal extends the validity of the policy and changes no rule. Leave the date empty to renew now.",
    "续期只延长策略的有效期，不更改任何规则。日期留空则立即续期。"
  ],
  renewalStart: ["Start date (UTC, optional)", "开始日期（UTC，可选）"],
  renewButton: ["Renew", "续期"],
  renewalPeriod: ["The renewal is valid from {0} to {1}.", "续期的有效期为 {0} 至 {1}。"],
  renewalPending: [
    "Version {0} is pending, and brings its own validity period. Wait for it, or veto it first.",
    "版本 {0} 正在等待生效，且自带有效期。请等待其生效，或先将其否决。"
  ],
  startsOn: ["This bundle takes effect on {0}.", "此策略包将于 {0} 生效。"],
  nowActive: ["Version {0} is active.", "版本 {0} 已生效。"],
  nowProposed: ["Version {0} was proposed to all nodes.", "版本 {0} 已提交给所有节点。"],
  noCases: ["No test cases", "没有测试用例"],
  newExpiry: ["New expiry of the policy", "策略的新到期时间"],
  timeWithDistance: ["{0} ({1})", "{0}（{1}）"]
};

// src/i18n.ts
var TEXTS = {
  ...common,
  ...errors,
  ...overview,
  ...approvals,
  ...activity,
  ...keys,
  ...cards,
  ...policy,
  ...operations,
  ...machine,
  ...ceremony
};
var language = (localStorage.getItem("language") ?? navigator.language).startsWith("zh") ? "zh" : "en";
var locale = language === "zh" ? "zh-Hans" : "en";
function t(key, ...values) {
  return TEXTS[key][language === "zh" ? 1 : 0].replace(/\{(\d)\}/g, (_, index) => String(values[Number(index)]));
}
function tryTranslate(key, ...values) {
  return Object.hasOwn(TEXTS, key) ? t(key, ...values) : void 0;
}
var DAY = { year: "numeric", month: "short", day: "numeric" };
var DATE_FORMAT = new Intl.DateTimeFormat(locale, DAY);
var TIME_FORMAT = new Intl.DateTimeFormat(locale, {
  ...DAY,
  hour: "2-digit",
  minute: "2-digit",
  hourCycle: "h23",
  timeZoneName: "short"
});
var RELATIVE_FORMAT = new Intl.RelativeTimeFormat(locale, { numeric: "always" });
var MINUTE_MS = 6e4;
var HOUR_MS = 36e5;
var DAY_MS = 864e5;
var formatTime = (ms) => TIME_FORMAT.format(ms);
var formatDate = (ms) => DATE_FORMAT.format(ms);
var relative = (count3, unit) => RELATIVE_FORMAT.format(Math.trunc(count3), unit).replace(/\d(?=\p{Script=Han})/u, "$& ");
function formatRelative(ms) {
  const distance = ms - now();
  const size = Math.abs(distance);
  if (size < MINUTE_MS) return t(distance > 0 ? "withinMinute" : "justNow");
  if (size < 2 * HOUR_MS) return relative(distance / MINUTE_MS, "minute");
  if (size < 2 * DAY_MS) return relative(distance / HOUR_MS, "hour");
  return relative(distance / DAY_MS, "day");
}
function formatDuration(ms) {
  if (ms > DAY_MS && ms % DAY_MS === 0) return t("days", ms / DAY_MS);
  if (ms % HOUR_MS === 0) return t("hours", ms / HOUR_MS);
  return ms % MINUTE_MS === 0 ? t("minutes", ms / MINUTE_MS) : t("seconds", ms / 1e3);
}
var formatList = (names) => names.join(t("comma"));
var groupDigits = (amount2) => amount2.replace(/^\d{4,}/, (whole2) => whole2.replace(/\B(?=(\d{3})+$)/g, " "));
function formatUnits(baseUnits, decimals) {
  const digits = baseUnits.toString().padStart((decimals ?? 0) + 1, "0");
  const point = digits.length - (decimals ?? 0);
  return `${digits.slice(0, point)}.${digits.slice(point)}`.replace(/\.?0*$/, "");
}
function formatApiError({ reason, sentence: sentence2, facts: facts4 }) {
  if (reason === "PARTICIPANTS" && facts4.not_confirmed_by !== void 0) {
    const nodes2 = facts4.not_confirmed_by && t("vetoNotConfirmedBy", facts4.not_confirmed_by);
    return [t("vetoNotFinal"), nodes2].filter(Boolean).join(" · ");
  }
  const details2 = Object.entries(facts4).map(
    ([name2, value]) => name2 === "detail" ? value : `${tryTranslate(`fact ${name2}`) ?? name2}: ${value}`
  );
  const message = tryTranslate(facts4.exact_reason ?? "") ?? tryTranslate(reason, sentence2) ?? `${sentence2} (${reason})`;
  return [message, ...details2].join(" · ");
}
function formatError(error) {
  if (error instanceof ApiError) return formatApiError(error.body);
  if (error instanceof DOMException && error.name === "NotAllowedError") return t("passkeyFailed");
  return error instanceof Error ? error.message : String(error);
}

// src/dom.ts
function flatten(children) {
  return children.flatMap((child) => Array.isArray(child) ? flatten(child) : child ? [child] : []);
}
function fill(element, ...children) {
  element.replaceChildren(...flatten(children));
  return element;
}
function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name2, value] of Object.entries(
    typeof attributes === "string" ? attributes && { class: attributes } : attributes
  )) {
    element.setAttribute(name2, value);
  }
  return fill(element, ...children);
}
function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name2, value] of Object.entries(attributes)) element.setAttribute(name2, String(value));
  return fill(element, ...children);
}
var userText = (text) => h("bdi", "", text);
var code = (text) => h("code", "", text);
var pre = (text) => h("pre", { tabindex: "0" }, text);
var bulletList = (all) => all.length > 0 && h(
  "ul",
  "",
  all.map((item2) => h("li", "", item2))
);
var collapsible = (title3, ...content5) => h("details", "", h("summary", "", title3), content5);
var definitionList = (rows) => h(
  "dl",
  "",
  rows.filter(([, value]) => flatten([value]).length > 0).map(([name2, value]) => [h("dt", "", name2), h("dd", "", value)])
);
function table(columns2, rows, omitLabels = false) {
  const all = columns2.map((column2) => typeof column2 === "string" ? [column2, ""] : column2);
  const cell = (content5, index) => {
    const [heading2, style] = all[index] ?? ["", ""];
    return h("td", { role: "cell", class: style, ...omitLabels ? {} : { "data-name": heading2 } }, content5);
  };
  const headings = all.map(([heading2, style]) => h("th", { scope: "col", class: style }, heading2));
  const body = rows.map((row3) => h("tr", { role: "row" }, row3.map(cell)));
  return h("table", "", h("thead", "", h("tr", "", headings)), h("tbody", "", body));
}
var field = (label, input, style = "") => h("label", style, label, input);
var checkboxField = (label, input) => h("label", "tick", input, label);
var checkbox = () => h("input", { type: "checkbox" });
var dropdown = (options) => h(
  "select",
  "",
  options.map(([value, text]) => h("option", { value }, text))
);
var StatusArea = class {
  element = h("div", { role: "status", tabindex: "-1" });
  busy = false;
  show(style, ...content5) {
    fill(this.element, h("div", style, content5));
    this.element.scrollIntoView({ block: "nearest" });
  }
  /** Runs an action and shows any error. Does nothing if another action is still running. */
  async run(work) {
    if (this.busy) return;
    this.busy = true;
    document.body.ariaBusy = "true";
    fill(this.element);
    try {
      await work();
    } catch (error) {
      if (error instanceof ApiError && error.body.reason === "LOGGED_OUT") redraw();
      this.show("bad", formatError(error));
    }
    this.busy = false;
    document.body.ariaBusy = "false";
  }
  button(label, style, work) {
    const button2 = h("button", { type: "button", class: style }, label);
    button2.onclick = () => this.run(work);
    return button2;
  }
  form(inputs, label, style, work) {
    const form = h("form", "row", inputs, h("button", style, label));
    form.onsubmit = (event) => {
      event.preventDefault();
      void this.run(work);
    };
    return form;
  }
};
function redraw(notice2) {
  dispatchEvent(new CustomEvent("redraw", { detail: notice2 }));
}
function download(name2, type2, parts2) {
  const href = URL.createObjectURL(new Blob(parts2, { type: type2 }));
  h("a", { href, download: name2 }).click();
  setTimeout(() => URL.revokeObjectURL(href), 6e4);
}

// node_modules/@noble/hashes/utils.js
function isBytes(a) {
  return a instanceof Uint8Array || ArrayBuffer.isView(a) && a.constructor.name === "Uint8Array" && "BYTES_PER_ELEMENT" in a && a.BYTES_PER_ELEMENT === 1;
}
var atitle = (title3) => title3 ? `"${title3}" ` : "";
function anumber(n, title3 = "") {
  if (typeof n !== "number")
    throw new TypeError(atitle(title3) + "expected number, got " + typeof n);
  if (!Number.isSafeInteger(n) || n < 0)
    throw new RangeError(atitle(title3) + "expected integer >= 0, got " + n);
  return n;
}
function abytes(value, length, title3 = "") {
  if (isBytes(value) && (length === void 0 || value.length === length))
    return value;
  if (length !== void 0)
    anumber(length, "length");
  const bytes2 = isBytes(value);
  const ofLen = length !== void 0 ? ` of length ${length}` : "";
  const got = bytes2 ? `length=${value.length}` : `type=${typeof value}`;
  const message = atitle(title3) + "expected Uint8Array" + ofLen + ", got " + got;
  if (!bytes2)
    throw new TypeError(message);
  throw new RangeError(message);
}
function aexists(instance, checkFinished = true) {
  if (checkFinished !== true && checkFinished !== false)
    throw new TypeError('"checkFinished" expected boolean, got type=' + typeof checkFinished);
  if (instance.destroyed)
    throw new Error("hash was destroyed");
  if (checkFinished && instance.finished)
    throw new Error("digest() was already called");
}
function aoutput(out, instance) {
  abytes(out, void 0, "output");
  const min = instance.outputLen;
  if (!(out.length >= min)) {
    throw new RangeError('"output" expected length >= ' + min);
  }
}
function _i32(arr) {
  return new Int32Array(arr.buffer, arr.byteOffset, Math.floor(arr.byteLength / 4));
}
var isLE = /* @__PURE__ */ (() => new Uint8Array(new Uint32Array([287454020]).buffer)[0] === 68)();
function byteSwap(word3) {
  return word3 << 24 & 4278190080 | word3 << 8 & 16711680 | word3 >>> 8 & 65280 | word3 >>> 24 & 255;
}
function byteSwap32(arr) {
  for (let i = 0; i < arr.length; i++) {
    arr[i] = byteSwap(arr[i]);
  }
  return arr;
}
var swap32IfBE = isLE ? (u) => u : byteSwap32;
function _wrapShortHash(stateful, maxLen, direct, onlyDefaultOpts = false) {
  const U8_PROTOTYPE = Uint8Array.prototype;
  const GET_PROTOTYPE = Object.getPrototypeOf;
  const IS_VIEW = ArrayBuffer.isView;
  const HAS_OWN = Object.prototype.hasOwnProperty;
  const GET_TAG = Object.getOwnPropertyDescriptor(GET_PROTOTYPE(U8_PROTOTYPE), Symbol.toStringTag).get;
  const oneShot = (msg, opts) => (
    // These intrinsic checks cannot invoke input-controlled code: Proxies fail isView before
    // getPrototypeOf, while subclasses, Buffer, cross-realm views, and forged metadata stay on the
    // stateful path. Passing all checks guarantees a plain Uint8Array, so abytes(msg) is skipped.
    onlyDefaultOpts && opts !== void 0 || !IS_VIEW(msg) || GET_PROTOTYPE(msg) !== U8_PROTOTYPE || GET_TAG.call(msg) !== "Uint8Array" || HAS_OWN.call(msg, "length") || HAS_OWN.call(msg, "buffer") || HAS_OWN.call(msg, "byteOffset") || HAS_OWN.call(msg, "byteLength") || msg.length > maxLen ? stateful(msg, opts) : direct(msg, msg.length)
  );
  return Object.freeze(Object.assign(oneShot, stateful));
}
function _initHasher(hashC, hashCons, info) {
  const tmp = hashCons(void 0);
  hashC.outputLen = tmp.outputLen;
  hashC.blockLen = tmp.blockLen;
  hashC.canXOF = tmp.canXOF;
  hashC.create = (opts) => hashCons(opts);
  if (info)
    Object.assign(hashC, info);
  return Object.freeze(hashC);
}
function _createHasher(hashCons, info) {
  const hashC = (msg, opts) => {
    const h2 = hashCons(opts);
    try {
      return h2.update(msg).digest();
    } catch (error) {
      h2.destroy();
      throw error;
    }
  };
  return _initHasher(hashC, hashCons, info);
}

// node_modules/@noble/hashes/sha3.js
var SHA3_IOTA = /* @__PURE__ */ (() => {
  const t2 = new Int32Array(48);
  for (let round = 0, R = 1; round < 24; round++) {
    for (let j = 0; j < 7; j++) {
      R = (R << 1 ^ (R >> 7) * 113) & 255;
      if (R & 2) {
        if (j === 0)
          t2[round] ^= 1;
        else
          t2[round + 24] ^= 1 << (1 << j - 1) - 1;
      }
    }
  }
  return t2;
})();
var rotl = (x, s) => x << s | x >>> 32 - s;
function _keccakP1600BI(s, t2, rounds = 24) {
  let v;
  let c0, c1, c2, c3, c4;
  let c5, c6, c7, c8, c9;
  let d0, d1, d2, d3, d4;
  let d5, d6, d7, d8, d9;
  let e0, e1, e2, e3, e4;
  c0 = s[0] ^ s[10] ^ s[20] ^ s[30] ^ s[40];
  c1 = s[1] ^ s[11] ^ s[21] ^ s[31] ^ s[41];
  c2 = s[2] ^ s[12] ^ s[22] ^ s[32] ^ s[42];
  c3 = s[3] ^ s[13] ^ s[23] ^ s[33] ^ s[43];
  c4 = s[4] ^ s[14] ^ s[24] ^ s[34] ^ s[44];
  c5 = s[5] ^ s[15] ^ s[25] ^ s[35] ^ s[45];
  c6 = s[6] ^ s[16] ^ s[26] ^ s[36] ^ s[46];
  c7 = s[7] ^ s[17] ^ s[27] ^ s[37] ^ s[47];
  c8 = s[8] ^ s[18] ^ s[28] ^ s[38] ^ s[48];
  c9 = s[9] ^ s[19] ^ s[29] ^ s[39] ^ s[49];
  const start = 24 - rounds;
  for (let round = start & ~1; round < 24; round++) {
    if (round < start)
      t2.set(s);
    else {
      const a = s, b = t2;
      d0 = rotl(c3, 1) ^ c8;
      d1 = c2 ^ c9;
      d2 = rotl(c5, 1) ^ c0;
      d3 = c4 ^ c1;
      d4 = rotl(c7, 1) ^ c2;
      d5 = c6 ^ c3;
      d6 = rotl(c9, 1) ^ c4;
      d7 = c8 ^ c5;
      d8 = rotl(c1, 1) ^ c6;
      d9 = c0 ^ c7;
      e0 = a[0] ^ d0;
      e1 = rotl(a[12] ^ d2, 22);
      e2 = rotl(a[25] ^ d5, 22);
      e3 = rotl(a[37] ^ d7, 11);
      e4 = rotl(a[48] ^ d8, 7);
      v = e0 ^ e1 & e2 ^ SHA3_IOTA[round];
      b[0] = v;
      c0 = v;
      v = e1 ^ ~e2 & e3;
      b[2] = v;
      c2 = v;
      v = ~e2 ^ (e3 | e4);
      b[4] = v;
      c4 = v;
      v = e3 ^ e4 & e0;
      b[6] = v;
      c6 = v;
      v = e4 ^ (e0 | e1);
      b[8] = v;
      c8 = v;
      e0 = rotl(a[6] ^ d6, 14);
      e1 = rotl(a[18] ^ d8, 10);
      e2 = rotl(a[21] ^ d1, 2);
      e3 = rotl(a[33] ^ d3, 23);
      e4 = rotl(a[45] ^ d5, 31);
      v = e0 ^ e1 & e2;
      b[10] = v;
      c0 ^= v;
      v = e1 ^ (e2 | e3);
      b[12] = v;
      c2 ^= v;
      v = e2 ^ (~e3 | e4);
      b[14] = v;
      c4 ^= v;
      v = e3 ^ e4 & e0;
      b[16] = v;
      c6 ^= v;
      v = e4 ^ (e0 | e1);
      b[18] = v;
      c8 ^= v;
      e0 = rotl(a[3] ^ d3, 1);
      e1 = rotl(a[14] ^ d4, 3);
      e2 = rotl(a[27] ^ d7, 13);
      e3 = rotl(a[38] ^ d8, 4);
      e4 = rotl(a[40] ^ d0, 9);
      v = e0 ^ e1 & e2;
      b[20] = v;
      c0 ^= v;
      v = e1 ^ (e2 | e3);
      b[22] = v;
      c2 ^= v;
      v = e2 ^ e3 & e4;
      b[24] = v;
      c4 ^= v;
      v = e3 ^ (e4 | ~e0);
      b[26] = v;
      c6 ^= v;
      v = e4 ^ (e0 | e1);
      b[28] = v;
      c8 ^= v;
      e0 = rotl(a[9] ^ d9, 14);
      e1 = rotl(a[10] ^ d0, 18);
      e2 = rotl(a[22] ^ d2, 5);
      e3 = rotl(a[35] ^ d5, 8);
      e4 = rotl(a[46] ^ d6, 28);
      v = e0 ^ (e1 | e2);
      b[30] = v;
      c0 ^= v;
      v = e1 ^ e2 & ~e3;
      b[32] = v;
      c2 ^= v;
      v = e2 ^ e3 & e4;
      b[34] = v;
      c4 ^= v;
      v = e3 ^ (e4 | e0);
      b[36] = v;
      c6 ^= v;
      v = e4 ^ e0 & e1;
      b[38] = v;
      c8 ^= v;
      e0 = rotl(a[4] ^ d4, 31);
      e1 = rotl(a[17] ^ d7, 28);
      e2 = rotl(a[29] ^ d9, 20);
      e3 = rotl(a[31] ^ d1, 21);
      e4 = rotl(a[42] ^ d2, 1);
      v = e0 ^ e1 & e2;
      b[40] = v;
      c0 ^= v;
      v = e1 ^ (e2 | ~e3);
      b[42] = v;
      c2 ^= v;
      v = e2 ^ (e3 | e4);
      b[44] = v;
      c4 ^= v;
      v = e3 ^ e4 & e0;
      b[46] = v;
      c6 ^= v;
      v = e4 ^ (e0 | e1);
      b[48] = v;
      c8 ^= v;
      e0 = a[1] ^ d1;
      e1 = rotl(a[13] ^ d3, 22);
      e2 = rotl(a[24] ^ d4, 21);
      e3 = rotl(a[36] ^ d6, 10);
      e4 = rotl(a[49] ^ d9, 7);
      v = e0 ^ e1 & e2 ^ SHA3_IOTA[round + 24];
      b[1] = v;
      c1 = v;
      v = e1 ^ ~e2 & e3;
      b[3] = v;
      c3 = v;
      v = ~e2 ^ (e3 | e4);
      b[5] = v;
      c5 = v;
      v = e3 ^ e4 & e0;
      b[7] = v;
      c7 = v;
      v = e4 ^ (e0 | e1);
      b[9] = v;
      c9 = v;
      e0 = rotl(a[7] ^ d7, 14);
      e1 = rotl(a[19] ^ d9, 10);
      e2 = rotl(a[20] ^ d0, 1);
      e3 = rotl(a[32] ^ d2, 22);
      e4 = rotl(a[44] ^ d4, 30);
      v = e0 ^ e1 & e2;
      b[11] = v;
      c1 ^= v;
      v = e1 ^ (e2 | e3);
      b[13] = v;
      c3 ^= v;
      v = e2 ^ (~e3 | e4);
      b[15] = v;
      c5 ^= v;
      v = e3 ^ e4 & e0;
      b[17] = v;
      c7 ^= v;
      v = e4 ^ (e0 | e1);
      b[19] = v;
      c9 ^= v;
      e0 = a[2] ^ d2;
      e1 = rotl(a[15] ^ d5, 3);
      e2 = rotl(a[26] ^ d6, 12);
      e3 = rotl(a[39] ^ d9, 4);
      e4 = rotl(a[41] ^ d1, 9);
      v = e0 ^ e1 & e2;
      b[21] = v;
      c1 ^= v;
      v = e1 ^ (e2 | e3);
      b[23] = v;
      c3 ^= v;
      v = e2 ^ e3 & e4;
      b[25] = v;
      c5 ^= v;
      v = e3 ^ (e4 | ~e0);
      b[27] = v;
      c7 ^= v;
      v = e4 ^ (e0 | e1);
      b[29] = v;
      c9 ^= v;
      e0 = rotl(a[8] ^ d8, 13);
      e1 = rotl(a[11] ^ d1, 18);
      e2 = rotl(a[23] ^ d3, 5);
      e3 = rotl(a[34] ^ d4, 7);
      e4 = rotl(a[47] ^ d7, 28);
      v = e0 ^ (e1 | e2);
      b[31] = v;
      c1 ^= v;
      v = e1 ^ e2 & ~e3;
      b[33] = v;
      c3 ^= v;
      v = e2 ^ e3 & e4;
      b[35] = v;
      c5 ^= v;
      v = e3 ^ (e4 | e0);
      b[37] = v;
      c7 ^= v;
      v = e4 ^ e0 & e1;
      b[39] = v;
      c9 ^= v;
      e0 = rotl(a[5] ^ d5, 31);
      e1 = rotl(a[16] ^ d6, 27);
      e2 = rotl(a[28] ^ d8, 19);
      e3 = rotl(a[30] ^ d0, 20);
      e4 = rotl(a[43] ^ d3, 1);
      v = e0 ^ e1 & e2;
      b[41] = v;
      c1 ^= v;
      v = e1 ^ (e2 | ~e3);
      b[43] = v;
      c3 ^= v;
      v = e2 ^ (e3 | e4);
      b[45] = v;
      c5 ^= v;
      v = e3 ^ e4 & e0;
      b[47] = v;
      c7 ^= v;
      v = e4 ^ (e0 | e1);
      b[49] = v;
      c9 ^= v;
    }
    round++;
    {
      const a = t2, b = s;
      d0 = rotl(c3, 1) ^ c8;
      d1 = c2 ^ c9;
      d2 = rotl(c5, 1) ^ c0;
      d3 = c4 ^ c1;
      d4 = rotl(c7, 1) ^ c2;
      d5 = c6 ^ c3;
      d6 = rotl(c9, 1) ^ c4;
      d7 = c8 ^ c5;
      d8 = rotl(c1, 1) ^ c6;
      d9 = c0 ^ c7;
      e0 = a[0] ^ d0;
      e1 = rotl(a[12] ^ d2, 22);
      e2 = rotl(a[25] ^ d5, 22);
      e3 = rotl(a[37] ^ d7, 11);
      e4 = rotl(a[48] ^ d8, 7);
      v = e0 ^ e1 & e2 ^ SHA3_IOTA[round];
      b[0] = v;
      c0 = v;
      v = e1 ^ ~e2 & e3;
      b[2] = v;
      c2 = v;
      v = ~e2 ^ (e3 | e4);
      b[4] = v;
      c4 = v;
      v = e3 ^ e4 & e0;
      b[6] = v;
      c6 = v;
      v = e4 ^ (e0 | e1);
      b[8] = v;
      c8 = v;
      e0 = rotl(a[6] ^ d6, 14);
      e1 = rotl(a[18] ^ d8, 10);
      e2 = rotl(a[21] ^ d1, 2);
      e3 = rotl(a[33] ^ d3, 23);
      e4 = rotl(a[45] ^ d5, 31);
      v = e0 ^ e1 & e2;
      b[10] = v;
      c0 ^= v;
      v = e1 ^ (e2 | e3);
      b[12] = v;
      c2 ^= v;
      v = e2 ^ (~e3 | e4);
      b[14] = v;
      c4 ^= v;
      v = e3 ^ e4 & e0;
      b[16] = v;
      c6 ^= v;
      v = e4 ^ (e0 | e1);
      b[18] = v;
      c8 ^= v;
      e0 = rotl(a[3] ^ d3, 1);
      e1 = rotl(a[14] ^ d4, 3);
      e2 = rotl(a[27] ^ d7, 13);
      e3 = rotl(a[38] ^ d8, 4);
      e4 = rotl(a[40] ^ d0, 9);
      v = e0 ^ e1 & e2;
      b[20] = v;
      c0 ^= v;
      v = e1 ^ (e2 | e3);
      b[22] = v;
      c2 ^= v;
      v = e2 ^ e3 & e4;
      b[24] = v;
      c4 ^= v;
      v = e3 ^ (e4 | ~e0);
      b[26] = v;
      c6 ^= v;
      v = e4 ^ (e0 | e1);
      b[28] = v;
      c8 ^= v;
      e0 = rotl(a[9] ^ d9, 14);
      e1 = rotl(a[10] ^ d0, 18);
      e2 = rotl(a[22] ^ d2, 5);
      e3 = rotl(a[35] ^ d5, 8);
      e4 = rotl(a[46] ^ d6, 28);
      v = e0 ^ (e1 | e2);
      b[30] = v;
      c0 ^= v;
      v = e1 ^ e2 & ~e3;
      b[32] = v;
      c2 ^= v;
      v = e2 ^ e3 & e4;
      b[34] = v;
      c4 ^= v;
      v = e3 ^ (e4 | e0);
      b[36] = v;
      c6 ^= v;
      v = e4 ^ e0 & e1;
      b[38] = v;
      c8 ^= v;
      e0 = rotl(a[4] ^ d4, 31);
      e1 = rotl(a[17] ^ d7, 28);
      e2 = rotl(a[29] ^ d9, 20);
      e3 = rotl(a[31] ^ d1, 21);
      e4 = rotl(a[42] ^ d2, 1);
      v = e0 ^ e1 & e2;
      b[40] = v;
      c0 ^= v;
      v = e1 ^ (e2 | ~e3);
      b[42] = v;
      c2 ^= v;
      v = e2 ^ (e3 | e4);
      b[44] = v;
      c4 ^= v;
      v = e3 ^ e4 & e0;
      b[46] = v;
      c6 ^= v;
      v = e4 ^ (e0 | e1);
      b[48] = v;
      c8 ^= v;
      e0 = a[1] ^ d1;
      e1 = rotl(a[13] ^ d3, 22);
      e2 = rotl(a[24] ^ d4, 21);
      e3 = rotl(a[36] ^ d6, 10);
      e4 = rotl(a[49] ^ d9, 7);
      v = e0 ^ e1 & e2 ^ SHA3_IOTA[round + 24];
      b[1] = v;
      c1 = v;
      v = e1 ^ ~e2 & e3;
      b[3] = v;
      c3 = v;
      v = ~e2 ^ (e3 | e4);
      b[5] = v;
      c5 = v;
      v = e3 ^ e4 & e0;
      b[7] = v;
      c7 = v;
      v = e4 ^ (e0 | e1);
      b[9] = v;
      c9 = v;
      e0 = rotl(a[7] ^ d7, 14);
      e1 = rotl(a[19] ^ d9, 10);
      e2 = rotl(a[20] ^ d0, 1);
      e3 = rotl(a[32] ^ d2, 22);
      e4 = rotl(a[44] ^ d4, 30);
      v = e0 ^ e1 & e2;
      b[11] = v;
      c1 ^= v;
      v = e1 ^ (e2 | e3);
      b[13] = v;
      c3 ^= v;
      v = e2 ^ (~e3 | e4);
      b[15] = v;
      c5 ^= v;
      v = e3 ^ e4 & e0;
      b[17] = v;
      c7 ^= v;
      v = e4 ^ (e0 | e1);
      b[19] = v;
      c9 ^= v;
      e0 = a[2] ^ d2;
      e1 = rotl(a[15] ^ d5, 3);
      e2 = rotl(a[26] ^ d6, 12);
      e3 = rotl(a[39] ^ d9, 4);
      e4 = rotl(a[41] ^ d1, 9);
      v = e0 ^ e1 & e2;
      b[21] = v;
      c1 ^= v;
      v = e1 ^ (e2 | e3);
      b[23] = v;
      c3 ^= v;
      v = e2 ^ e3 & e4;
      b[25] = v;
      c5 ^= v;
      v = e3 ^ (e4 | ~e0);
      b[27] = v;
      c7 ^= v;
      v = e4 ^ (e0 | e1);
      b[29] = v;
      c9 ^= v;
      e0 = rotl(a[8] ^ d8, 13);
      e1 = rotl(a[11] ^ d1, 18);
      e2 = rotl(a[23] ^ d3, 5);
      e3 = rotl(a[34] ^ d4, 7);
      e4 = rotl(a[47] ^ d7, 28);
      v = e0 ^ (e1 | e2);
      b[31] = v;
      c1 ^= v;
      v = e1 ^ e2 & ~e3;
      b[33] = v;
      c3 ^= v;
      v = e2 ^ e3 & e4;
      b[35] = v;
      c5 ^= v;
      v = e3 ^ (e4 | e0);
      b[37] = v;
      c7 ^= v;
      v = e4 ^ e0 & e1;
      b[39] = v;
      c9 ^= v;
      e0 = rotl(a[5] ^ d5, 31);
      e1 = rotl(a[16] ^ d6, 27);
      e2 = rotl(a[28] ^ d8, 19);
      e3 = rotl(a[30] ^ d0, 20);
      e4 = rotl(a[43] ^ d3, 1);
      v = e0 ^ e1 & e2;
      b[41] = v;
      c1 ^= v;
      v = e1 ^ (e2 | ~e3);
      b[43] = v;
      c3 ^= v;
      v = e2 ^ (e3 | e4);
      b[45] = v;
      c5 ^= v;
      v = e3 ^ e4 & e0;
      b[47] = v;
      c7 ^= v;
      v = e4 ^ (e0 | e1);
      b[49] = v;
      c9 ^= v;
    }
  }
}
function unshuffle32(x) {
  let t2 = (x ^ x >>> 1) & 572662306;
  x ^= t2 ^ t2 << 1;
  t2 = (x ^ x >>> 2) & 202116108;
  x ^= t2 ^ t2 << 2;
  t2 = (x ^ x >>> 4) & 15728880;
  x ^= t2 ^ t2 << 4;
  t2 = (x ^ x >>> 8) & 65280;
  return x ^ t2 ^ t2 << 8;
}
function shuffle32(x) {
  let t2 = (x ^ x >>> 8) & 65280;
  x ^= t2 ^ t2 << 8;
  t2 = (x ^ x >>> 4) & 15728880;
  x ^= t2 ^ t2 << 4;
  t2 = (x ^ x >>> 2) & 202116108;
  x ^= t2 ^ t2 << 2;
  t2 = (x ^ x >>> 1) & 572662306;
  return x ^ t2 ^ t2 << 1;
}
function toBI(s, words) {
  for (let i = 0; i < words; i += 2) {
    const lo = unshuffle32(s[i]);
    const hi = unshuffle32(s[i + 1]);
    s[i] = lo & 65535 | hi << 16;
    s[i + 1] = lo >>> 16 | hi & 4294901760;
  }
}
function fromBI(s, words) {
  for (let i = 0; i < words; i += 2) {
    const ev = s[i];
    const od = s[i + 1];
    s[i] = shuffle32(ev & 65535 | od << 16);
    s[i + 1] = shuffle32(ev >>> 16 | od & 4294901760);
  }
}
function flipLC(s) {
  s[2] = ~s[2];
  s[3] = ~s[3];
  s[14] = ~s[14];
  s[15] = ~s[15];
  s[16] = ~s[16];
  s[17] = ~s[17];
  s[28] = ~s[28];
  s[29] = ~s[29];
  s[34] = ~s[34];
  s[35] = ~s[35];
  s[44] = ~s[44];
  s[45] = ~s[45];
}
var SHA3_SCRATCH = /* @__PURE__ */ new Int32Array(50);
function wipeScratch() {
  for (let i = 0; i < 50; i++)
    SHA3_SCRATCH[i] = 0;
}
function keccakP1600(s, rounds) {
  toBI(s, 50);
  flipLC(s);
  _keccakP1600BI(s, SHA3_SCRATCH, rounds);
  flipLC(s);
  fromBI(s, 50);
  wipeScratch();
}
function absorbBlocksBI(s, data, offset, blocks, rateWords, rounds) {
  toBI(s, 50);
  flipLC(s);
  for (let b = 0; b < blocks; b++, offset += rateWords) {
    for (let i = 0; i < rateWords; i += 2) {
      const lo = unshuffle32(data[offset + i]);
      const hi = unshuffle32(data[offset + i + 1]);
      s[i] ^= lo & 65535 | hi << 16;
      s[i + 1] ^= lo >>> 16 | hi & 4294901760;
    }
    _keccakP1600BI(s, SHA3_SCRATCH, rounds);
  }
  flipLC(s);
  fromBI(s, 50);
  wipeScratch();
}
var setBytes = Uint8Array.prototype.set;
function keccakOneShotCore(input, len, suffix, blockLen, outputLen, state2, state32, stateI32) {
  for (let i = 0; i < len; i++)
    state2[i] = input[i];
  state2[len] ^= suffix;
  const inWords = (len >>> 3) + 1 << 1;
  const lastInTail = len >= blockLen - 8;
  if (lastInTail)
    state2[blockLen - 1] ^= 128;
  swap32IfBE(state32);
  toBI(stateI32, inWords);
  if (!lastInTail)
    stateI32[(blockLen >>> 2) - 1] = -2147483648;
  flipLC(stateI32);
  _keccakP1600BI(stateI32, SHA3_SCRATCH, 24);
  flipLC(stateI32);
  fromBI(stateI32, outputLen + 7 >>> 3 << 1);
  swap32IfBE(state32);
  wipeScratch();
  const out = new Uint8Array(outputLen);
  for (let i = 0; i < outputLen; i++)
    out[i] = state2[i];
  return out;
}
var KeccakFixed = class _KeccakFixed {
  state;
  pos = 0;
  posOut = 0;
  finished = false;
  state32;
  stateI32;
  destroyed = false;
  blockLen;
  suffix;
  outputLen;
  canXOF = false;
  constructor(blockLen, suffix, outputLen) {
    this.blockLen = blockLen;
    this.suffix = suffix;
    this.outputLen = outputLen;
    const buffer = new ArrayBuffer(200);
    this.state = new Uint8Array(buffer);
    this.state32 = new Uint32Array(buffer);
    this.stateI32 = new Int32Array(buffer);
  }
  clone() {
    return this._cloneInto();
  }
  keccak() {
    const { state32 } = this;
    swap32IfBE(state32);
    keccakP1600(this.stateI32, 24);
    swap32IfBE(state32);
    this.posOut = 0;
    this.pos = 0;
  }
  update(data) {
    aexists(this);
    abytes(data);
    const { blockLen, state: state2, stateI32 } = this;
    const len = data.length;
    const blockLen32 = blockLen >>> 2;
    const dataI32 = data.byteOffset % 4 === 0 && len >= blockLen ? _i32(data) : void 0;
    for (let pos = 0; pos < len; ) {
      if (dataI32 !== void 0 && this.pos === 0 && pos % 4 === 0 && len - pos >= blockLen) {
        const blocks = Math.floor((len - pos) / blockLen);
        if (isLE && blocks >= 2) {
          absorbBlocksBI(stateI32, dataI32, pos / 4, blocks, blockLen32, 24);
          pos += blocks * blockLen;
          this.posOut = 0;
          continue;
        }
        for (let i = 0, o = pos / 4; i < blockLen32; i++)
          stateI32[i] ^= dataI32[o + i];
        pos += blockLen;
        this.keccak();
        continue;
      }
      const take = Math.min(blockLen - this.pos, len - pos);
      for (let i = 0; i < take; i++)
        state2[this.pos++] ^= data[pos++];
      if (this.pos === blockLen)
        this.keccak();
    }
    return this;
  }
  digestInto(out) {
    aexists(this);
    aoutput(out, this);
    this.finished = true;
    const { state: state2, suffix, pos, blockLen, outputLen } = this;
    state2[pos] ^= suffix;
    state2[blockLen - 1] ^= 128;
    this.keccak();
    for (let i = 0; i < outputLen; i++)
      out[i] = state2[i];
    this.destroy();
  }
  digest() {
    aexists(this);
    const out = new Uint8Array(this.outputLen);
    this.digestInto(out);
    return out;
  }
  destroy() {
    this.destroyed = true;
    this.state.fill(0);
  }
  _cloneInto(to) {
    const { blockLen, suffix, outputLen } = this;
    to ||= new _KeccakFixed(blockLen, suffix, outputLen);
    to.blockLen = blockLen;
    to.state32.set(this.state32);
    to.pos = this.pos;
    to.posOut = this.posOut;
    to.finished = this.finished;
    to.suffix = suffix;
    to.outputLen = outputLen;
    to.destroyed = this.destroyed;
    return to;
  }
};
var genKeccak = (suffix, blockLen, outputLen, info) => {
  const stateful = _createHasher(() => new KeccakFixed(blockLen, suffix, outputLen), info);
  const buf = new ArrayBuffer(200);
  const sharedState = new Uint8Array(buf);
  const sharedState32 = new Uint32Array(buf);
  const sharedStateI32 = new Int32Array(buf);
  let busy = false;
  const hashOneShot = (input, len) => {
    const shared = !busy;
    const b = shared ? buf : new ArrayBuffer(200);
    const state2 = shared ? sharedState : new Uint8Array(b);
    const state32 = shared ? sharedState32 : new Uint32Array(b);
    const stateI32 = shared ? sharedStateI32 : new Int32Array(b);
    if (shared)
      busy = true;
    try {
      return keccakOneShotCore(input, len, suffix, blockLen, outputLen, state2, state32, stateI32);
    } finally {
      for (let i = 0; i < 50; i++)
        stateI32[i] = 0;
      if (shared)
        busy = false;
    }
  };
  return _wrapShortHash(stateful, blockLen - 1, hashOneShot);
};
var keccak_256 = /* @__PURE__ */ genKeccak(1, 136, 32);

// src/bytes.ts
var utf8 = (text) => new TextEncoder().encode(text);
var fromHex = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
var toHex = (bytes2) => Array.from(bytes2, (byte) => byte.toString(16).padStart(2, "0")).join("");
var fromBase64 = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
function toBase64(bytes2) {
  const text = Array.from(new Uint8Array(bytes2), (byte) => String.fromCharCode(byte)).join("");
  return btoa(text).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
var random = (length) => crypto.getRandomValues(new Uint8Array(length));
function join(parts2) {
  const all = new Uint8Array(parts2.reduce((sum3, part) => sum3 + part.length, 0));
  let offset = 0;
  for (const part of parts2) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}
var sha256 = async (bytes2) => new Uint8Array(await crypto.subtle.digest("SHA-256", bytes2));
function taggedHash(tag, fields2) {
  const framed = (field2) => [fromHex(field2.length.toString(16).padStart(16, "0")), field2];
  return sha256(join([utf8(tag), ...fields2].flatMap(framed)));
}
var contentDigest = (type2, payload) => sha256(join([utf8(`DSSEv1 ${type2.length} ${type2} ${payload.length} `), payload]));
function varint(number2) {
  const bytes2 = [];
  let rest = number2;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes2.push(rest % 128 + 128);
  return Uint8Array.from([...bytes2, rest]);
}
function encodeMessage(fields2) {
  const encode2 = (number2, value) => {
    if (typeof value === "number") return value === 0 ? [] : [varint(number2 * 8), varint(value)];
    if (typeof value === "string") return encode2(number2, utf8(value));
    if (Array.isArray(value)) return value.flatMap((item2) => encode2(number2, item2));
    return value.length === 0 ? [] : [varint(number2 * 8 + 2), varint(value.length), value];
  };
  return join(Object.entries(fields2).flatMap(([number2, value]) => encode2(Number(number2), value)));
}

// src/format.ts
var MAIN_NETWORKS = {
  "eip155:1": "Ethereum",
  "eip155:10": "OP Mainnet",
  "eip155:56": "BNB Smart Chain",
  "eip155:100": "Gnosis",
  "eip155:130": "Unichain",
  "eip155:137": "Polygon",
  "eip155:324": "ZKsync Era",
  "eip155:5042": "Arc",
  "eip155:8453": "Base",
  "eip155:42161": "Arbitrum One",
  "eip155:42220": "Celo",
  "eip155:43114": "Avalanche C-Chain",
  "eip155:59144": "Linea",
  "eip155:534352": "Scroll",
  "bip122:000000000019d6689c085ae165831e93": "Bitcoin",
  "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp": "Solana",
  "tron:728126428": "Tron"
};
var TEST_NETWORKS = {
  "eip155:84532": "Base Sepolia",
  "eip155:421614": "Arbitrum Sepolia",
  "eip155:560048": "Hoodi",
  "eip155:11155111": "Sepolia",
  "eip155:11155420": "OP Sepolia",
  "bip122:000000000933ea01ad0ee984209779ba": "Bitcoin Testnet3",
  "bip122:00000000da84f2bafbbc53dee25a72ae": "Bitcoin Testnet4",
  "bip122:00000008819873e925422c1ff0f99f7c": "Bitcoin Signet",
  "bip122:0f9188f13cb7b2c71f2a335e3a4fc328": "Bitcoin Regtest",
  "solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1": "Solana Devnet",
  "solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z": "Solana Testnet",
  "tron:2494104990": "Tron Shasta",
  "tron:3448148188": "Tron Nile"
};
function chainName(id) {
  const [main2, test] = [MAIN_NETWORKS, TEST_NETWORKS].map((all) => Object.hasOwn(all, id) ? all[id] : void 0);
  const number2 = /^eip155:(\d+)$/.exec(id)?.[1];
  return main2 ?? (test ? t("testNetwork", test) : number2 ? t("evmChain", number2) : id);
}
function checksummed(address2) {
  if (!/^0x[0-9a-fA-F]{40}$/.test(address2)) return address2;
  const digits = address2.slice(2).toLowerCase();
  const hash = keccak_256(utf8(digits));
  const isUpper = (index) => ((hash[index >> 1] ?? 0) & (index % 2 ? 8 : 128)) !== 0;
  return `0x${Array.from(digits, (digit, index) => isUpper(index) ? digit.toUpperCase() : digit).join("")}`;
}
var formatAmount = (amount2, asset) => `${groupDigits(amount2)} ${asset}`;

// src/icons.ts
var PATHS = {
  overview: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z",
  waiting: "M21 12a9 9 0 1 1-18 0 9 9 0 0 1 18 0M8 12.5l3 3 5-6",
  activity: "M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4",
  reports: "M4 4v16h16M9 16v-4M14 16V7M19 16v-6",
  keys: "M12 16a4 4 0 1 1-8 0 4 4 0 0 1 8 0M11 13l9-9M17 7l3 3M14 10l2 2",
  cards: "M3 6h18v13H3zM3 10h18M7 15h3",
  rules: "M12 3l8 3v6c0 4-3 7.5-8 9-5-1.5-8-5-8-9V6z",
  nodes: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  menu: "M4 7h16M4 12h16M4 17h16",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  check: "M5 12.5l5 5 9-10",
  download: "M12 4v11M7 11l5 5 5-5M5 20h14",
  qr: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h2v2h-2zM18 18h2v2h-2z"
};
var icon = (name2) => svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: PATHS[name2] }));

// src/ui.ts
var COPIED_MS = 2e3;
var badge = (tone, label) => h("span", `badge ${tone}`, label);
var notice = (tone, ...content5) => h("div", `notice ${tone}`, content5);
var hint = (...content5) => h("div", "soft hint", content5);
function card(heading2, ...content5) {
  const [title3, action] = typeof heading2 === "string" ? [heading2, null] : heading2;
  return h("section", "card", h("div", "card-head", h("h2", "", title3), action), content5);
}
var columns = (...cards3) => h("div", "columns", cards3);
var stat = (href, label, value, detail, tone = "plain") => h("a", { class: "stat", href, "data-tone": tone }, hint(label), h("strong", "", value), hint(detail));
var stats = (...all) => h("div", "stats", all);
var empty = (title3, ...advice) => h("div", "empty", h("strong", "", title3), advice.length > 0 && hint(advice));
var loading = () => h("div", "loading", h("span", "unseen", t("loading")), h("div", ""), h("div", ""), h("div", ""));
function meter(fraction) {
  const bar = h("div", "");
  bar.style.width = `${Math.min(100, Math.max(0, fraction * 100))}%`;
  const tone = fraction >= 1 ? "bad" : fraction >= 0.8 ? "warn" : "plain";
  return h("div", { class: "meter", "data-tone": tone, "aria-hidden": "true" }, bar);
}
var tabs = (all) => h(
  "div",
  "tabs",
  all.map(({ href, label, isCurrent }) => h("a", { href, ...isCurrent ? { "aria-current": "true" } : {} }, label))
);
function copyButton(text, label = text) {
  const button2 = h(
    "button",
    { type: "button", class: "icon-button", "aria-label": t("copyItem", label) },
    icon("copy")
  );
  const result = h("span", { class: "unseen", "aria-live": "polite" });
  button2.onclick = async () => {
    const isCopied = await navigator.clipboard.writeText(text).then(
      () => true,
      () => false
    );
    fill(button2, icon(isCopied ? "check" : "copy"));
    fill(result, t(isCopied ? "copied" : "copyFailed")).className = isCopied ? "unseen" : "soft";
    setTimeout(() => [fill(button2, icon("copy")), fill(result)], COPIED_MS);
  };
  return h("span", "", button2, result);
}
var copyable = (text) => h("span", "copyable", code(text), copyButton(text));
var address = (text) => copyable(checksummed(text));
var amount = (value, asset) => h("span", "number", userText(formatAmount(value, asset)));
var time = (ms) => h("time", { datetime: new Date(ms).toISOString() }, formatTime(ms));
var timeWithAge = (ms) => [formatRelative(ms), hint(time(ms))];

// src/coverage.ts
var NAMED_MAX = 3;
function gaps({ node, witness, downtimes, missing_until }, since = 0) {
  const all = downtimes.filter(({ until }) => since < until);
  const named2 = all.slice(-NAMED_MAX).map((one, index) => index === 0 ? { ...one, since: all[0]?.since ?? 0 } : one);
  const periods = named2.map((one) => `${formatTime(one.since)} – ${formatTime(one.until)}`);
  return [
    missing_until !== null && since <= missing_until && t("gapJoined", node, formatTime(missing_until)),
    witness && t("gapWitness", node),
    periods.length > 0 && t("gapDown", node, formatList(periods))
  ].filter((sentence2) => sentence2 !== false);
}
var gapNotice = (sentences2) => sentences2.length > 0 && notice(
  "warn",
  [...sentences2, t("gapRemedy")].map((sentence2) => h("div", "", sentence2))
);

// src/activity/words.ts
var TONES = {
  asked: "warn",
  waiting: "warn",
  permitted: "warn",
  signed: "plain",
  sent: "info",
  final: "good",
  cancelled: "plain",
  expired: "plain"
};
var CARRIED_OUT = ["permitted", "signed", "sent"];
var SIGNED = ["signed", "sent", "final", "unpaid"];
var isSigning = ({ operation }) => operation.startsWith("sign") || operation === "consolidate";
var hasSignature = (entry) => isSigning(entry) && SIGNED.includes(entry.state);
var reasonWords = (code2) => tryTranslate(code2) ?? code2;
function assetName(asset) {
  const contract = /^units of (.+)$/.exec(asset)?.[1];
  if (!contract) return asset;
  return contract === "the native coin" ? t("activityNativeUnits") : t("activityTokenUnits", checksummed(contract));
}
var CURRENCIES = new Set(Intl.supportedValuesOf("currency"));
function padded(amount2, currency) {
  if (!CURRENCIES.has(currency)) return amount2;
  const { minimumFractionDigits = 0 } = new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions();
  const [whole2, fraction = ""] = amount2.split(".");
  return [whole2, fraction.padEnd(minimumFractionDigits, "0")].filter(Boolean).join(".");
}
var money = ({ amount: amount2, asset }) => amount2 ? formatAmount(padded(amount2, asset), assetName(asset)) : t("activityUnlimited", assetName(asset));
function actionWords(entry) {
  const { operation, subject: subject4, key, content: content5 } = entry;
  const tense = entry.kind === "admin" && CARRIED_OUT.includes(entry.state) ? "done" : "action";
  const variant = entry.whole_cluster ? "cluster" : operation === "sign" ? content5 : subject4.split(" ")[0];
  const words = (name2) => tryTranslate(`${tense} ${name2}`, key, subject4);
  return words(`${operation} ${variant}`) ?? words(operation) ?? t("activityUnknownAction", key, operation);
}
function holdings({ totals: totals3, allowances }) {
  const paid = totals3.filter(({ flow }) => flow !== "internal");
  if (paid.length > 0) return paid;
  return totals3.length > 0 ? totals3 : allowances;
}
var amounts = (entry) => holdings(entry).map((total) => total.flow === "funding" ? t("activityFunding", money(total)) : money(total));
function network({ chain, content: content5, operation }) {
  if (chain) return chainName(chain);
  return content5 === "payment_file" ? t("bank") : operation === "forward" ? t("activityCardNetwork") : "";
}
var stateName = (state2) => tryTranslate(`state ${state2}`) ?? state2;
function stateWords(entry) {
  const { state: state2, kind, reason } = entry;
  if (state2 === "signed") return kind === "payment" ? ["plain", t("state signed only")] : ["good", t("state signed")];
  if (state2 === "permitted") return isSigning(entry) ? ["warn", t("state permitted only")] : ["good", stateName(state2)];
  if (state2 === "sent" && ["FORWARD_IN_DOUBT", "NO_RESPONSE"].includes(reason)) return ["warn", t("activityInDoubt")];
  return [TONES[state2] ?? "bad", stateName(state2)];
}
function stateDetail({ state: state2, reason, limit, reported_by, replaced }) {
  const status = /^HTTP (\d+)$/.exec(reason)?.[1];
  if (state2 === "rejected") return reason;
  if (status) return t("activityProcessorStatus", status);
  if (state2 === "refused" && limit) return t("activityOverLimit", limit);
  if (reason) return reasonWords(reason);
  const remarks2 = [reported_by && t("activityReportedBy", reported_by), replaced ? t("activitySameNonce") : ""];
  return remarks2.filter(Boolean).join(" · ");
}
var count = (value) => groupDigits(String(value));

// src/activity/filters.ts
var KINDS = ["payment", "admin", "other"];
var NAMES = ["text", "key", "chain", "asset", "state", "dates", "since", "until", "least", "most"];
var ONLY_FOR_PAYMENTS = ["chain", "asset", "dates", "least", "most"];
var NOT_CARRIED_OUT = ["refused", "rejected", "cancelled", "expired", "failed"];
var STATES = {
  payment: ["waiting", "signed", "sent", "final", "unpaid", ...NOT_CARRIED_OUT, "permitted"],
  admin: ["waiting", "permitted", ...NOT_CARRIED_OUT],
  other: ["waiting", "signed", "permitted", ...NOT_CARRIED_OUT]
};
var namesFor = (kind) => NAMES.filter((name2) => kind === "payment" || !ONLY_FOR_PAYMENTS.includes(name2));
function linkToActivity(kind, filters) {
  const pairs = namesFor(kind).map((name2) => [name2, filters[name2] ?? ""]);
  const query = new URLSearchParams([["kind", kind === "payment" ? "" : kind], ...pairs].filter(([, value]) => value));
  return query.size > 0 ? `#activity/${query}` : "#activity";
}
var toNodeFilter = (kind, { dates, since, until, ...others }) => ({
  ...others,
  kind,
  by_signature: dates === "signature",
  since: since ? Date.parse(`${since}T00:00`) : null,
  until: until ? Date.parse(`${until}T24:00`) : null
});
var LABELS = {
  key: (key) => key,
  chain: chainName,
  asset: assetName,
  state: (state2) => state2 === "signed" ? t("activityAnySigned") : stateName(state2)
};
var FilterForm = class {
  element;
  names;
  summary = h("summary", "");
  inputs = {
    text: h("input", { type: "search", maxlength: "80", "aria-label": t("find text"), placeholder: t("find text") }),
    key: dropdown([["", t("any")]]),
    chain: dropdown([["", t("any")]]),
    asset: dropdown([["", t("any")]]),
    state: dropdown([["", t("any")]]),
    dates: dropdown([
      ["", t("activityOfRequest")],
      ["signature", t("activityOfSignature")]
    ]),
    since: h("input", { type: "date", max: "9999-12-31", min: "1970-01-02" }),
    until: h("input", { type: "date", max: "9999-12-31", min: "1970-01-02" }),
    least: h("input", { inputmode: "decimal" }),
    most: h("input", { inputmode: "decimal" })
  };
  constructor(kind, query, onSearch) {
    this.names = namesFor(kind);
    this.addOptions("state", STATES[kind]);
    for (const name2 of this.names) {
      const input = this.inputs[name2];
      const value = query.get(name2) ?? "";
      if (Object.hasOwn(LABELS, name2)) this.addOptions(name2, [value]);
      input.value = value;
      if (input instanceof HTMLSelectElement) input.onchange = () => this.element.requestSubmit();
    }
    const fields2 = this.names.slice(1).map((name2) => field(t(`find ${name2}`), this.inputs[name2]));
    const folded = h("details", "", this.summary, h("div", "fields", fields2));
    folded.open = matchMedia("(min-width: 40.01rem)").matches;
    const searchRow = h("div", "search", this.inputs.text, h("button", "primary", t("search")));
    this.element = h("form", { class: "filters", role: "search" }, searchRow, folded);
    this.element.onsubmit = (event) => {
      event.preventDefault();
      onSearch();
    };
  }
  /** Returns the filters, and shows how many of them may be folded away. */
  read() {
    const set = this.names.map((name2) => [name2, this.inputs[name2].value.trim()]).filter(([, value]) => value);
    const folded = set.filter(([name2]) => name2 !== "text").length;
    this.summary.textContent = folded > 0 ? t("activityFiltersSet", folded) : t("activityFilters");
    return Object.fromEntries(set);
  }
  clear() {
    for (const name2 of this.names) this.inputs[name2].value = "";
    this.inputs.text.focus();
    this.element.requestSubmit();
  }
  offer({ keys: keys3, chains: chains2, assets }) {
    this.addOptions("key", keys3);
    this.addOptions("chain", chains2);
    this.addOptions("asset", assets);
  }
  addOptions(name2, values) {
    const select = this.inputs[name2];
    const present = new Set(Array.from(select.options, (option2) => option2.value));
    for (const value of values) if (!present.has(value)) select.append(h("option", { value }, LABELS[name2](value)));
  }
};

// src/approvals/grammar.ts
var ADDRESS = "[^\\s,()]+";
var VALUES = {
  number: "\\d+(?:\\.\\d+)?",
  id: "\\d+",
  name: "[\\w.-]+",
  symbol: "[\\w.-]+",
  names: "[\\w.-]+(?:, ?[\\w.-]+)*",
  code: "[^\\s,]+",
  url: "\\S+",
  path: "m(?:/\\d+['h]?)*",
  address: ADDRESS,
  payee: ADDRESS,
  token: ADDRESS,
  chainId: "[\\w:-]+",
  time: "\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d\\.\\d{3}Z",
  unixTime: "\\d{1,10}",
  day: "\\d{4}-\\S+",
  // The admins choose it, so it may be followed by other slots.
  policyName: ".+?",
  // Greedy, so that a client's text cannot end early by imitating the words that follow it.
  text: ".*",
  // A name in a payment file ends with a parenthesis. Only a line that ends otherwise surely has a name from the policy.
  finalPolicyName: ".*[^)]",
  // A decoder's message at the end of a text. See messages.ts.
  message: ".*",
  // A decoder's message that other words follow. It has no quotation marks, so it cannot end inside a client's text.
  clause: '[^`"]+?',
  codes: "[^\\s,]+(?:, [^\\s,]+)*?",
  signature: "\\S+",
  fieldPath: "[\\w$.[\\]]+"
};
var SLOT = /\{(\w+\??)\}/;
var isValueKind = (name2) => Object.hasOwn(VALUES, name2);
var Grammar = class {
  constructor(rules2) {
    this.rules = rules2;
  }
  rules;
  compiled = /* @__PURE__ */ new Map();
  shapes(rule2) {
    const shapes = this.rules[rule2];
    if (!shapes) throw new Error(`no rule is named ${rule2}`);
    return shapes;
  }
  source(pattern2, group) {
    const piece = (text, index) => {
      if (index % 2 === 0) return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
      const name2 = text.replace("?", "");
      const choices = isValueKind(name2) ? [VALUES[name2]] : this.shapes(name2).map(([one]) => this.source(one, "(?:"));
      return `${group}${choices.join("|")})${text.endsWith("?") ? "?" : ""}`;
    };
    return pattern2.split(SLOT).map(piece).join("");
  }
  compile(rule2) {
    const compiled = this.compiled.get(rule2) ?? this.shapes(rule2).map((shape) => ({
      shape,
      slots: shape[0].split(SLOT).flatMap((text, index) => index % 2 ? [text.replace("?", "")] : []),
      regex: new RegExp(`^${this.source(shape[0], "(")}$`, "s")
    }));
    this.compiled.set(rule2, compiled);
    return compiled;
  }
  /** Matches the whole of `text` against the first of these rules that has a shape for it. */
  match(rules2, text) {
    for (const kind of rules2)
      for (const { shape, slots, regex } of this.compile(kind)) {
        const groups = regex.exec(text);
        if (!groups) continue;
        const slot = (name2, index) => {
          const part = groups[index + 1];
          if (part === void 0) return null;
          return isValueKind(name2) ? { kind: name2, text: part } : this.match([name2], part);
        };
        return { kind, text, shape, slots: slots.map(slot) };
      }
    return null;
  }
};
function find(match, ...kinds) {
  if (!match) return [];
  if (kinds.includes(match.kind)) return [match];
  return "slots" in match ? match.slots.flatMap((slot) => find(slot, ...kinds)) : [];
}
function word(match, language2) {
  if (!match) return [];
  if (!("slots" in match)) return [match];
  const [pattern2, chinese, english3] = match.shape;
  const wording = language2 === "zh" ? chinese : english3;
  const slotAt = (text, index) => match.slots[wording === void 0 ? index >> 1 : Number(text)];
  return (wording ?? pattern2).split(SLOT).flatMap((text, index) => index % 2 ? word(slotAt(text, index) ?? null, language2) : text ? [text] : []);
}

// src/approvals/wording/administration.ts
var administration = {
  request: [["client {name} asks to {wish}", "客户端 {0} 请求{1}"]],
  keyChange: [
    ["create", "创建"],
    ["import", "导入"],
    ["retire", "停用"],
    ["destroy", "销毁"],
    ["refresh", "刷新"],
    ["repair", "修复"],
    ["reshare", "重新分片"]
  ],
  domainKey: [
    ["KEK", " KEK"],
    ["data key", "数据密钥"],
    ["index key", "索引密钥"]
  ],
  cardAction: [
    ["reveal", "查看"],
    ["tokenize", "令牌化"],
    ["search_token", "查找", "search for"],
    ["show_token", "查看令牌信息：", "show the token of"],
    ["suspend_token", "暂停令牌：", "suspend the token of"],
    ["resume_token", "恢复令牌：", "resume the token of"],
    ["delete_token", "删除", "delete"]
  ],
  cardCount: [
    ["a card number", "一个卡号"],
    ["up to {number} card numbers", "最多 {0} 个卡号"]
  ],
  scope: [
    ["everything", "整个集群"],
    ["key {name}", "密钥 {0} "]
  ],
  wish: [
    ["{keyChange} key {name}", "{0}密钥 {1}"],
    ["create KEK {name}", "创建 KEK {0}"],
    ["rotate KEK {name}", "轮换 KEK {0}"],
    ["disable version {id} of KEK {name}", "禁用 KEK {1} 的版本 {0}"],
    ["enable version {id} of KEK {name}", "启用 KEK {1} 的版本 {0}"],
    ["destroy version {id} of KEK {name}", "销毁 KEK {1} 的版本 {0}"],
    ["cancel the destruction of version {id} of KEK {name}", "取消销毁 KEK {1} 的版本 {0}"],
    [
      "copy version {id} of KEK {name} to its home node's standby HSM",
      "将 KEK {1} 的版本 {0} 复制到其归属节点的备用 HSM"
    ],
    ["create token domain {name}", "创建令牌域 {0}"],
    ["suspend token domain {name}", "暂停令牌域 {0}"],
    ["resume token domain {name}", "恢复令牌域 {0}"],
    ["delete token domain {name}", "删除令牌域 {0}"],
    ["replace all keys of token domain {name}", "更换令牌域 {0} 的全部密钥"],
    ["rotate the {domainKey} of token domain {name}", "轮换令牌域 {1} 的{0}"],
    ["pause the rotation of the {domainKey} of token domain {name}", "暂停轮换令牌域 {1} 的{0}"],
    ["continue the rotation of the {domainKey} of token domain {name}", "继续轮换令牌域 {1} 的{0}"],
    ["destroy version {id} of the {domainKey} of token domain {name}", "销毁令牌域 {2} 的{1}（版本 {0}）"],
    ["{cardAction} {cardCount} of token domain {name}", "{0}令牌域 {2} 中的{1}"],
    ["update a card of token domain {name}", "更新令牌域 {0} 中的一张卡"],
    ["list card tokens of token domain {name}", "列出令牌域 {0} 中的卡令牌"],
    ["forward a card of token domain {name}", "转发令牌域 {0} 中的一张卡"],
    ["export all cards of token domain {name}", "导出令牌域 {0} 中的全部卡"],
    ["lift {number} freeze{plural?} of {scope}", "解除{2}的 {0} 项冻结{1}"]
  ],
  irreversible: [
    [
      "the key never signs again, at any path, and nobody can move what its addresses hold",
      "此密钥在任何路径上都将永远无法再签名，任何人都无法再转移其地址中的资产"
    ],
    [
      "the key's secret is erased at every node, and nothing brings it back",
      "密钥的秘密将在每个节点上被擦除，且无法恢复"
    ],
    ["all data that only this version wraps is then lost permanently", "届时，仅由此版本加密的数据将全部永久丢失"],
    ["its keys are destroyed immediately", "其密钥将立即销毁"],
    ["all of its card numbers and tokens are lost permanently", "其全部卡号和令牌将永久丢失"]
  ],
  consequence: [
    [
      "the key has existed outside the cluster; any copy of it can sign without the policy",
      "此密钥曾存在于集群之外；它的任何副本都可以绕过策略签名"
    ],
    ["{name} gets a share without showing its old one", "{0} 无需出示旧分片即可获得新分片"],
    [
      "the old keys are destroyed permanently; stored cards and their tokens stay valid",
      "旧密钥将永久销毁；已存储的卡及其令牌仍然有效"
    ]
  ],
  purpose: [
    ["transaction", "交易签名", "transactions"],
    ["message", "消息签名", "messages"],
    ["raw", "原始摘要签名", "raw digests"],
    ["wrap", "加密密钥", "wrapping keys"],
    ["tokenize", "令牌化", "tokenization"]
  ],
  period: [
    ["{number} day{plural?}", "{0} 天{1}"],
    ["{number} hour{plural?}", "{0} 小时{1}"],
    ["{number} minute{plural?}", "{0} 分钟{1}"],
    ["{number} second{plural?}", "{0} 秒{1}"]
  ],
  bound: [
    ["unlimited", "不限"],
    ["{period}", "{0}"],
    ["{number}", "{0}"]
  ],
  mode: [
    ["strict", "严格"],
    ["hybrid", "混合"],
    ["one-way", "单向"]
  ],
  reuse: [
    ["random", "不复用", "none"],
    ["per-domain", "同一令牌域内复用", "within the domain"],
    ["per-subject", "同一客户内复用", "for the same customer"]
  ],
  cardSource: [
    ["token {code}", "令牌 {0}"],
    ["a card number that is sent with the request", "卡号随请求发送"],
    ["a card number that travels beside the request", "卡号随请求发送", "a card number that is sent with the request"],
    ["for card tokens that the client sends later", "卡令牌由客户端稍后发送"],
    ["of tokens that it names later", "卡令牌由客户端稍后发送", "for card tokens that the client sends later"]
  ],
  cardForm: [
    [", shown full", "，显示完整卡号", ", shown in full"],
    [", shown masked", "，显示掩码卡号"],
    [", shown bin-last4", "，显示 BIN 和末四位", ", shown as BIN and last four digits"]
  ],
  cardPurpose: [
    ["no purpose", "未说明用途"],
    ["purpose `{text}`", "用途：{0}", "the purpose {0}"]
  ],
  forwardAmount: [["amount {amount}, token {code}", "金额 {0}，令牌 {1}"]],
  setting: [
    ["{code} {number} of {number} for {purpose}", "{0}，{2} 个节点中需 {1} 个，用于{3}"],
    ["{code} {number} of {names} for {purpose}", "{0}，{2} 中需 {1} 个，用于{3}"],
    ["{code} in the HSM of {name} for {purpose}", "{0}，位于 {1} 的 HSM 中，用于{2}"],
    ["shares held by {names}", "分片由 {0} 持有"],
    ["in the HSM of {name}", "位于 {0} 的 HSM 中"],
    ["public key {code}", "公钥 {0}"],
    ["fingerprint of the public key: {code}", "公钥指纹：{0}"],
    ["chain code {code}", "链码 {0}"],
    ["xpub{name}", "xpub{0}"],
    ["address {address}", "地址 {0}"],
    ["address at {path}: {address}", "路径 {0} 的地址：{1}"],
    ["signers in epoch {id}: {number} of {names}", "第 {0} 纪元的签名节点：{2} 中需 {1} 个"],
    ["signers afterwards: {number} of {names}", "变更后的签名节点：{1} 中需 {0} 个"],
    ["a new version wraps from then on; older versions still unwrap", "此后由新版本加密；旧版本仍可解密"],
    ["it can neither wrap nor unwrap until it is enabled again", "重新启用之前，它既不能加密也不能解密"],
    ["it can be used again", "它将可以再次使用"],
    [
      "it stops working when this request is carried out, and is destroyed {period} later",
      "它将在此请求执行时停止工作，并在 {0}后销毁"
    ],
    ["it stays disabled", "它将保持禁用"],
    ["mode {mode}, token format {code}", "{0}模式，令牌格式 {1}"],
    [
      "token reuse {reuse}, reveals per token {bound}, token lifetime {bound}",
      "令牌复用：{0}；每个令牌可查看次数：{1}；令牌有效期：{2}"
    ],
    ["card brands all", "卡组织：全部", "all card brands"],
    ["card brands {names}", "卡组织：{0}"],
    [
      "the home node refuses if a stored card still depends on that version",
      "如果仍有已存储的卡依赖该版本，归属节点将拒绝执行"
    ],
    ["it issues no tokens and reveals no card numbers until it is resumed", "恢复之前，它不会发放令牌，也不会显示卡号"],
    ["freeze {code} by {name}", "冻结 {0}，由 {1} 发起"],
    ["{cardSource}{cardForm?}, for {cardPurpose}", "{0}{1}，{2}"],
    ["token {code}", "令牌 {0}"],
    ["no amount, token {code}", "无金额，令牌 {0}"],
    ["route {name} to {url}", "路由 {0}，发往 {1}"],
    ["route digest {code}", "路由摘要 {0}"],
    ["route {name}, which the policy does not define", "路由 {0}（策略中未定义）"],
    ["up to {number} cards", "最多 {0} 张卡"],
    ["to recipient {name}, encrypted to OpenPGP key {code}", "接收方 {0}，使用 OpenPGP 密钥 {1} 加密"],
    ["to recipient {name}, which the policy does not define", "接收方 {0}（策略中未定义）"]
  ]
};

// src/approvals/wording/payments.ts
var payments = {
  chain: [
    ["any chain", "任意链"],
    ["{chainId}", "{0}"]
  ],
  contract: [
    ["the native coin", "原生币"],
    ["any contract", "任意合约"],
    ["{address}", "{0}"]
  ],
  nft: [
    ["NFT", "NFT"],
    ["piece", "NFT", "NFT"]
  ],
  tokenContract: [[" ({token})", "（{0}）"]],
  amount: [
    ["{number} smallest units of {contract}", "{0} 个最小单位（{1}）"],
    ["{number} of {nft} {id} of {contract}", "{0} 个 {1} #{2}（{3}）"],
    ["{number} {symbol} number {id}{tokenContract}", "{0} {1} #{2}{3}"],
    ["{number} {symbol}{tokenContract?}", "{0} {1}{2}"],
    ["all SOL of a closed token account", "所关闭代币账户中的全部 SOL"]
  ],
  asset: [
    ["{symbol} ({contract})", "{0}（{1}）"],
    ["{contract}", "{0}"]
  ],
  moment: [
    ["{time}", "{0}"],
    ["the second {id} since 1970, after the year 9999", "1970 年起第 {0} 秒（晚于 9999 年）"],
    [
      "the second {id} since 1970, after all calendars",
      "1970 年起第 {0} 秒（晚于 9999 年）",
      "the second {0} since 1970, after the year 9999"
    ]
  ],
  submitted: [
    ["submitted", "提交"],
    ["handed in", "提交", "submitted"]
  ],
  called: [[", which the policy calls {policyName}", "（策略中名为 {0}）"]],
  // The amount, the payee and its name are shown separately. Each remaining slot becomes a remark on the payment.
  payment: [
    [
      "{amount}{sender?} to {payeeKind?}{payee}{called?}{ownAddress?}{spendMethod?}{window?}",
      "{0}{1}{2}{3}{4}{5}{6}{7}"
    ]
  ],
  sender: [[" from {address}", "付款地址 {0}", "from {0}"]],
  payeeKind: [
    ["the program's address ", "收款方是程序地址", "the payee is a program's address"],
    ["the token account ", "收款方是代币账户", "the payee is a token account"]
  ],
  fromPath: [[" from {path}", "，转出路径 {0}"]],
  funding: [
    [
      ", which FUNDS THE CUSTOMER DEPOSIT ADDRESS {path}{fromPath?}",
      "向客户充值地址 {0} 注资{1}",
      "funds the customer deposit address {0}{1}"
    ]
  ],
  ownAddress: [
    [
      ", a consolidation{fromPath?} to this key's treasury address {path}",
      "归集到此密钥的资金库地址 {1}{0}",
      "a consolidation{0} to this key's treasury address {1}"
    ],
    ["{funding}", "{0}"],
    [", this key's own address {path}", "此密钥自己的地址 {0}", "this key's own address {0}"]
  ],
  spendMethod: [
    [" (consolidate)", "归集", "consolidation"],
    [" (create-account)", "创建账户", "creates an account"],
    [" (create-nonce-account)", "创建 nonce 账户", "creates a nonce account"],
    [" (close-account)", "关闭账户", "closes an account"]
  ],
  notBefore: [[" after {moment}", "在 {0} 之后、"]],
  window: [
    [", if {submitted}{notBefore?} before {moment}", "须{1}在 {2} 之前{0}", "if {0}{1} before {2}"],
    [", if {submitted}{notBefore?} at any time", "可{1}随时{0}", "if {0}{1} at any time"]
  ],
  fileHeadline: [
    [
      "payment file of {number} transfers, {number} {symbol} in all",
      "付款文件，{0} 笔转账，共 {1} {2}",
      "payment file (transfers: {0}, total: {1} {2})"
    ],
    [
      "payment file {text} of {number} transfers, {number} {symbol} in all",
      "付款文件 {0}，{1} 笔转账，共 {2} {3}",
      "payment file {0} (transfers: {1}, total: {2} {3})"
    ]
  ],
  execution: [["on {day} from {address}", "执行日期 {0}，付款账户 {1}"]],
  fileTransfer: [
    ["{number} {execution} to {payee} ({text}), which the policy calls {finalPolicyName}", "{0}{1}{2}{3}{4}"],
    ["{number} {execution} to {payee} ({text})", "{0}{1}{2}{3}"],
    ["{number} {execution} to {payee}{called?}", "{0}{1}{2}{3}"]
  ],
  creditorName: [["name in the file: {text}", "文件中的名称：{0}"]],
  creditorBank: [["bank {code}", "收款银行 {0}"]],
  foreignBank: [
    [
      "BANK WITHOUT A BIC, which may be in any country, in the file: {text}",
      "收款银行没有 BIC，可能位于任何国家；文件中写的是：{0}"
    ],
    [
      "BANK IN ANOTHER COUNTRY than the account {address}: {code} is in {name}",
      "收款银行与账户 {0} 不在同一国家：{1} 位于 {2}"
    ]
  ],
  termName: [
    ["service level", "服务级别"],
    ["local instrument", "本地支付工具"],
    ["charge bearer", "费用承担方"],
    ["priority", "优先级"],
    ["currency of the paying account", "付款账户币种"]
  ],
  fileTerm: [
    ["the account {address} is in {symbol}, so the bank converts", "账户 {0} 的币种为 {1}，银行将进行兑换"],
    ["ID in the file: {text}", "文件中的编号：{0}"],
    ["{termName} of transfers {id} to {id}: {text}", "第 {1} 至 {2} 笔转账的{0}：{3}"]
  ],
  unlimited: [
    ["all {nft}s of {asset}", "全部 {0}（{1}）"],
    ["any amount of {asset}", "任意数量的 {0}"]
  ],
  limited: [
    ["no more {nft}s of {asset}", "零个 {0}（{1}）"],
    ["up to {amount}", "最多 {0}"]
  ],
  owner: [[" of {address}", "，持有人为 {0}"]],
  lifetime: [
    ["with no expiry", "永不过期"],
    ["without end", "永不过期", "with no expiry"],
    ["only in the block of this transaction", "仅在本交易所在区块内有效"],
    ["within the block of this transaction alone", "仅在本交易所在区块内有效", "only in the block of this transaction"],
    ["until {moment}", "有效期至 {0}"]
  ],
  submitBy: [[", if {submitted} by {moment}", "，须在 {1} 之前{0}"]],
  unlimitedAllowance: [
    ["{address}{called?} may move {unlimited}{owner?} {lifetime}{submitBy?}", "{0}{1} 可转走{2}{3}，{4}{5}"]
  ],
  allowance: [
    ["{address}{called?} may move {limited}{owner?} {lifetime}{submitBy?}", "{0}{1} 可转走{2}{3}，{4}{5}"],
    ["nobody may move {amount} any more", "任何人都不能再转走 {0}"],
    ["nobody may move {unlimited} any more", "任何人都不能再转走 {0}"],
    ["nobody may move {limited} any more", "任何人都不能再转走 {0}"]
  ],
  feeDetail: [
    [", with {amount} of rent for token accounts", "，含代币账户租金 {0}"],
    [", with a fee limit of {amount}", "，费用上限设为 {0}"]
  ],
  fee: [
    ["fee at most {amount}{feeDetail?}", "最多 {0}{1}", "at most {0}{1}"],
    ["fee {amount}, {number} sat/vB", "{0}（{1} sat/vB）", "{0} ({1} sat/vB)"]
  ]
};

// src/approvals/wording/signing.ts
var signing = {
  signRequest: [["client {name} asks to sign with key {name}", "客户端 {0} 请求用密钥 {1} 签名"]],
  method: [
    ["transfer", "转账"],
    ["transferFrom", "代扣转账（transferFrom）", "transfer from an owner (transferFrom)"],
    ["safeTransferFrom", "NFT 转账", "NFT transfer"],
    ["safeBatchTransferFrom", "NFT 批量转账", "batch of NFT transfers"],
    ["approve", "代币授权（approve）", "allowance (approve)"],
    ["permit", "代币授权（permit）", "allowance (permit)"],
    ["setApprovalForAll", "NFT 系列授权", "allowance for an NFT collection"],
    ["multicall", "多重调用", "multicall"]
  ],
  plural: [["s", ""]],
  otherTransaction: [
    ["any other transaction with", "其他交易"],
    ["what else has", "其他交易", "any other transaction with"]
  ],
  unknownContent: [
    ["unknown content", "内容未知"],
    ["something that is not known", "内容未知", "unknown content"]
  ],
  signedMessage: [
    ["text message of {number} bytes", "{0} 字节的文本消息"],
    ["message of {number} bytes", "{0} 字节的消息"]
  ],
  allowances: [[" and {number} allowance{plural?}", "和 {0} 项授权{1}"]],
  domainName: [
    ["a domain without a name", "未命名"],
    ["{text}", "{0}"]
  ],
  verifier: [
    ["of any address", "任意地址"],
    ["{address}", "{0}"]
  ],
  salt: [[" with salt {code}", "，盐值 {0}"]],
  headline: [
    ["{method} on {chain}", "{1} 上的{0}"],
    ["{number} payment{plural?} on {chain}", "{2} 上的 {0} 笔付款{1}"],
    ["batch of {number} payment{plural?}{allowances?} on {chain}", "{3} 上的批量交易：{0} 笔付款{1}{2}"],
    ["consolidation on {chain}", "{0} 上的归集"],
    ["pays nobody on {chain}", "{0} 上的交易，不向任何人付款"],
    [
      "cancels {otherTransaction} its nonce, and pays nobody on {chain}",
      "取消 {1} 上使用同一 nonce 的{0}，不向任何人付款"
    ],
    [
      "cancels {otherTransaction} nonce {id} on {chain}, and moves nothing",
      "取消 {2} 上 nonce 为 {1} 的{0}，不转移资产"
    ],
    ["typed data for contract {verifier} on {chain}{salt?}", "{1} 上的结构化数据（合约：{0}{2}）"],
    [
      "typed data {code} of {domainName} for contract {verifier} on {chain}{salt?}",
      "{3} 上的结构化数据 {0}（签名域：{1}，合约：{2}{4}）"
    ],
    ["{signedMessage}", "{0}"],
    ["{signedMessage}, as proof of the address {address} on {chain}", "{0}，用于证明持有 {2} 上的地址 {1}"],
    ["proof of reserves for {address} on {chain}, which moves nothing", "{1} 上地址 {0} 的储备证明，不转移资产"],
    ["trial message of key ceremony run {code}, which moves nothing", "密钥仪式 {0} 的测试消息，不转移资产"],
    ["{name} of {address} on {chain}", "在 {2} 上调用合约 {1} 的 {0}", "call {0} of contract {1} on {2}"]
  ],
  undecoded: [
    ["opaque on {chain}, to : {message}", "{0} 上无法解析的交易：{1}", "undecoded transaction on {0}: {1}"],
    [
      "opaque on {chain}, to {address}: {message}",
      "{0} 上发往 {1} 的无法解析的交易：{2}",
      "undecoded transaction on {0} to {1}: {2}"
    ],
    ["opaque on {chain}: {message}", "{0} 上无法解析的交易：{1}", "undecoded transaction on {0}: {1}"],
    ["raw digest of {number} bytes, of {unknownContent}", "{0} 字节的原始摘要，{1}"],
    ["{number} raw digests, each of {unknownContent}", "{0} 个原始摘要，{1}"]
  ],
  field: [["{fieldPath} = {text}", "{0} = {1}"]],
  labelledText: [
    ["memo: {text}", "附言：{0}"],
    ["challenge: {text}", "挑战值：{0}"],
    ["type name: {text}", "类型名称：{0}"],
    ["domain name: {text}", "签名域名称：{0}"],
    ["domain version: {text}", "签名域版本：{0}"],
    ["block {text}", "区块 {0}"],
    ["attributed to {text} (ERC-8021)", "来源应用标记为 {0}（ERC-8021）"]
  ],
  quote: [["> {text}", "{0}", "{0}"]],
  note: [["note of the client: {text}", "{0}", "{0}"]],
  refundCondition: [[", if the submitter pays the full gasPrice,", "（若提交者按完整的燃料价格付费）"]],
  refundReceiver: [
    ["whoever submits it", "提交该交易的任何人"],
    ["{address}{called?}", "{0}{1}"]
  ],
  danger: [
    [
      "ALSO PAYS A GAS REFUND of at least {amount}{refundCondition?} to {refundReceiver}",
      "还会向 {2} 支付至少 {0} 的燃料费退款{1}"
    ],
    ["EDITION 4 REFUSES THIS CONTENT: {text}", "第 4 版策略格式会拒绝此内容：{0}"],
    [
      "DELEGATECALL: the code of {address}{called?} runs as the Safe itself. It may take all that the Safe has, and change its owners{safeEffect?}",
      "委托调用（DELEGATECALL）：{0}{1} 的代码将以 Safe 自身的身份运行，可以转走 Safe 的全部资产并更换其所有者{2}"
    ],
    [
      "NOT THIS KEY'S ACCOUNT: it is for {address}, and this key's address is {address}. The signature is worth nothing unless {address} is a contract that accepts this key (EIP-1271)",
      "不是此密钥的账户：内容针对 {0}，而此密钥的地址是 {1}。除非 {2} 是接受此密钥的合约（EIP-1271），否则签名无效"
    ],
    [
      "what this does is not known: {message}. It is the Safe itself, whose owners and modules may change",
      "无法确定此调用的作用：{0}。调用对象是 Safe 自身，其所有者和模块可能被更改"
    ]
  ],
  nonceAuthority: [
    ["this key", "此密钥"],
    ["{address}", "{0}"]
  ],
  caution: [
    ["what this does is not known: {message}", "无法确定此调用的作用：{0}"],
    ["what it moves is not known", "无法确定它会转移哪些资产"],
    ["MAY MOVE OTHER ASSETS", "可能还会转移其他资产"],
    ["{amount} in all outputs, including any change", "全部输出共 {0}（含找零）"],
    ["DOES NOT EXPIRE once signed", "签名后永不过期"],
    [
      "DOES NOT EXPIRE once signed, until {nonceAuthority} advances the nonce account {address}",
      "签名后不会过期，直到 {0} 推进 nonce 账户 {1}"
    ],
    ["{amount} sent with the call", "随调用发送 {0}"],
    ["{amount} are sent along", "随调用发送 {0}", "{0} sent with the call"]
  ],
  safeEffect: [
    [": {method}", "：{0}"],
    [": {name}", "：{0}"]
  ],
  batchContract: [
    ["disperse", "Disperse", "Disperse"],
    ["multisend", "MultiSend", "MultiSend"],
    ["safe", "Safe", "Safe"],
    ["erc4337-account", "ERC-4337 账户", "ERC-4337 account"],
    ["erc4337-paymaster", "ERC-4337 代付", "ERC-4337 paymaster"]
  ],
  notText: [
    ["not plain text", "不是纯文本"],
    ["no text", "不是纯文本", "not plain text"]
  ],
  whyNotText: [
    ["32 bytes may be a digest", "32 字节的内容可能是摘要"],
    ["not UTF-8 (byte {id} is {name})", "不是 UTF-8（第 {0} 字节为 {1}）"],
    ["not UTF-8, but UTF-16 or UTF-32", "不是 UTF-8，而是 UTF-16 或 UTF-32"],
    ["it has control characters ({code} at byte {id})", "含有控制字符（第 {1} 字节为 {0}）"],
    [
      "a {text} chain takes it for a transaction, and its signature for leave to send it",
      "{0} 链会把它当作交易，并把签名当作发送该交易的授权"
    ]
  ],
  verdict: [
    ["score {number} of {number}, {name}", "评分 {0}（满分 {1}），{2}"],
    ["score {number} of {number}", "评分 {0}（满分 {1}）"],
    ["{name}", "{0}"]
  ],
  asked: [
    [
      "the client asks for approval, so limits with unless_approval_asked do not apply",
      "客户端主动申请审批，因此只统计未申请审批请求的限额不适用",
      "the client asks for approval, so the request does not count against the limits for payments without approval"
    ]
  ],
  attestation: [
    [
      "source {name} says: {verdict?} (model {text}, until {time})",
      "风控服务商 {0} 的评估：{1}（模型 {2}，有效期至 {3}）",
      "risk provider {0} says: {1} (model {2}, until {3})"
    ]
  ],
  term: [
    ["total {amount}", "合计 {0}"],
    ["through the {batchContract} contract {address}", "通过 {0} 合约 {1}"],
    [
      "a batch of {number}, by delegatecall to Safe's own MultiSend {address}",
      "{0} 个调用，经委托调用由 Safe 官方的 MultiSend 合约 {1} 执行"
    ],
    ["the Safe calls {address}{called?}{safeEffect?}", "Safe 调用 {0}{1}{2}"],
    ["cancels an authorization, and moves nothing", "取消一项付款授权，不转移资产"],
    [
      "takes back an authorization, and moves nothing",
      "取消一项付款授权，不转移资产",
      "cancels an authorization, and moves nothing"
    ],
    ["BIP-137, which is valid on every Bitcoin network", "BIP-137 格式，在所有比特币网络上均有效"],
    ["instruction {id}: {text}", "指令 {0}：{1}"],
    ["expires at {time}", "{0} 过期"],
    ["SHA-256 {code}", "SHA-256 {0}"],
    ["{notText}: {whyNotText}", "{0}：{1}"],
    ["binary content, identified only by its hash", "二进制内容，只能通过哈希值识别"],
    ["only its hash says what it is", "二进制内容，只能通过哈希值识别", "binary content, identified only by its hash"],
    ["its lines end with CR LF, as on Windows", "各行以 CR LF 结尾（Windows 格式）"],
    ["it ends with a newline", "以换行符结尾"],
    ["{code} with nonce {id}", "{0}，nonce 为 {1}"],
    ["nonce {id}", "nonce 为 {0}"],
    ["call data of {number} bytes with Keccak-256 {code}", "{0} 字节的调用数据，Keccak-256 为 {1}"],
    ["digest {code} at path {path}", "摘要 {0}，路径 {1}"],
    ["paid from {codes}", "转出路径 {0}"]
  ],
  signingPath: [["signing path {path}", "签名路径 {0}"]],
  jwtHeadline: [["JWT with a lifetime of {number} seconds, until {time}", "有效期 {0} 秒的 JWT，{1} 过期"]],
  claimName: [
    ["issuer", "签发者"],
    ["subject", "主体"],
    ["audience", "受众"],
    ["type", "类型"]
  ],
  claim: [
    ["no {claimName}", "未指定{0}"],
    ["{claimName} {text}", "{0}：{1}", "{0}: {1}"],
    ["other claims, whose values are not shown: {text}", "其他声明（不显示其值）：{0}"]
  ]
};

// src/approvals/wording/spends.ts
var spends = {
  resource: [
    ["BANDWIDTH", "带宽", "bandwidth"],
    ["ENERGY", "能量", "energy"]
  ],
  delegation: [
    ["delegate", "代理"],
    ["undelegate", "收回"]
  ],
  lock: [[", locked for {number} blocks", "，锁定 {0} 个区块"]],
  spendTerm: [
    ["{amount} spent in total, from {number} input{plural?}", "共支出 {0}，来自 {1} 个输入{2}"],
    [
      "{amount} leave in all, from {number} coin{plural?}",
      "共支出 {0}，来自 {1} 个输入{2}",
      "{0} spent in total, from {1} input{2}"
    ],
    ["{amount} kept as change, at {path?}", "找零 {0}，路径 {1}"],
    ["{amount} stay with the key, at {path?}", "找零 {0}，路径 {1}", "{0} kept as change, at {1}"],
    ["valid after block {id}", "区块 {0} 之后生效"],
    ["valid after Unix time {unixTime}", "{0} 之后生效", "valid after {0}"],
    ["the network's fee is paid by {address}", "网络手续费由 {0} 支付"],
    ["this key pays the fee for instructions of {address}", "此密钥为 {0} 的指令支付手续费"],
    [
      "{delegation} the {resource} of {amount} staked, for {address}, this key's own address {path?}{lock?}",
      "{0}质押 {2} 所得的{1}，对象为 {3}（此密钥自己的地址 {4}）{5}"
    ],
    [
      "hint: input {id} spends an anchor of {number} satoshis, which needs no signature",
      "提示：输入 {0} 花费一个 {1} 聪的锚点输出，无需签名"
    ],
    ["hint: output {id} {outputHint}", "提示：输出 {0} {1}"],
    ["hint: {number} more inputs or outputs have hints", "提示：另有 {0} 个输入或输出也有提示"]
  ],
  outputHint: [
    [
      "is an anchor of {number} satoshis, which anyone can spend to add a fee",
      "是 {0} 聪的锚点输出，任何人都可以花费它来追加手续费"
    ],
    [
      "contains this key, and counts as change only if the PSBT has the cosigners' xpubs (`globalXpub`). Without them it is a payment, because the other keys could be anyone's",
      "包含此密钥，但只有 PSBT 带有共同签名者的 xpub（globalXpub）时才算找零。否则其他密钥可能属于任何人，因此算作付款"
    ],
    [
      "contains this key, but is a payment: the PSBT's xpubs (`globalXpub`) do not derive all of its other keys at the same branch and index. If it is change, add the xpub of every cosigner",
      "包含此密钥，但算作付款：PSBT 的 xpub（globalXpub）无法在同一分支和索引上派生出其余全部密钥。如果它是找零，请添加每个共同签名者的 xpub"
    ],
    [
      "contains this key, but is a payment: multisig change must have the script type, threshold, cosigners and key order of every input",
      "包含此密钥，但算作付款：多签找零的脚本类型、门限、共同签名者和密钥顺序必须与每个输入一致"
    ],
    [
      "contains this key at {path}, but is a payment: wallets look for multisig change at {code} and {code}, with i up to {number}",
      "包含此密钥（{0}），但算作付款：钱包只在 {1} 和 {2} 查找多签找零，i 最大为 {3}"
    ],
    [
      "is a multisig payment: it has no key path for this key. If it is change, add `bip32Derivation`",
      "是一笔多签付款：它没有此密钥的派生路径。如果它是找零，请添加 bip32Derivation"
    ],
    [
      "is a payment, because others may be able to spend its Taproot scripts. Change must have no script tree",
      "算作付款，因为他人可能通过其 Taproot 脚本花费它。找零不能带脚本树"
    ],
    [
      "is a payment, because others may be able to spend its script. Change must pay a single key or plain multisig",
      "算作付款，因为他人可能通过其脚本花费它。找零必须付给单个密钥或普通多签"
    ],
    [
      "pays this key at {path}, but is not change, because that is outside the request's path {path}. If it is change, give a `--path` that the inputs and this output are below",
      "付给此密钥（{0}），但不算找零，因为它不在请求的路径 {1} 之下。如果它是找零，请用 --path 指定同时包含各输入和此输出的路径"
    ],
    [
      "pays this key alone at {path}, but is not change, because it takes coins out of the inputs' multisig wallet. Change must go to that wallet",
      "单独付给此密钥（{0}），但不算找零，因为它把资金转出了输入所在的多签钱包。找零必须回到该钱包"
    ],
    [
      "pays this key at {path}, but is a payment, because no input has its address type. A policy bundle with `edition = 3` recognises it",
      "付给此密钥（{0}），但算作付款，因为没有任何输入使用这种地址类型。edition = 3 的策略包可以识别它"
    ],
    [
      "is a payment: its key path has the fingerprint {code}, and is not a path of this key ({text}). If it is change, correct the wallet's descriptor",
      "算作付款：其派生路径的指纹为 {0}，不属于此密钥（{1}）。如果它是找零，请更正钱包的描述符"
    ],
    [
      "pays this key at {path}, but is a payment, because it has no key path: add `{name}`, or give `--to-path`",
      "付给此密钥（{0}），但因缺少派生路径而算作付款：请添加 {1}，或指定 --to-path"
    ]
  ]
};

// src/approvals/parse.ts
var grammar = new Grammar({ ...payments, ...signing, ...spends, ...administration });
var HEADLINES = ["headline", "undecoded", "fileHeadline", "jwtHeadline"];
var BELOW_HEADLINE = [
  "field",
  "quote",
  "labelledText",
  "payment",
  "fee",
  "unlimitedAllowance",
  "allowance",
  "danger",
  "caution",
  "term",
  "spendTerm",
  "signingPath",
  "headline"
];
var BELOW = {
  fileHeadline: ["creditorName", "fileTerm", "fileTransfer", "creditorBank", "foreignBank", "signingPath", "danger"],
  jwtHeadline: ["claim", "signingPath"]
};
var AFTER_ANY_REQUEST = ["note", "attestation", "asked"];
var BELOW_WISH = [...AFTER_ANY_REQUEST, "irreversible", "consequence", "forwardAmount", "setting"];
var PAYMENTS = ["payment", "fileTransfer"];
var INDENT = "  ";
var read = (rules2, text) => grammar.match(rules2, text) ?? { kind: "text", text };
var textOf = (line, ...kinds) => find(line, ...kinds)[0]?.text ?? "";
function toPayment(line, currency) {
  const contract = textOf(line, "token");
  const amount2 = textOf(line, "amount").replace(textOf(line, "tokenContract"), "");
  return {
    amount: amount2 || `${textOf(line, "number")} ${currency}`,
    token: contract ? { symbol: textOf(line, "symbol"), contract } : null,
    address: textOf(line, "payee"),
    name: textOf(line, "policyName", "finalPolicyName"),
    claimedName: textOf(line, "text"),
    isOwnAddress: find(line, "ownAddress").length > 0,
    remarks: find(line, "sender", "payeeKind", "ownAddress", "spendMethod", "window", "execution")
  };
}
function parseApprovalText(text) {
  const [first = "", ...rest] = text.split("\n");
  const request3 = read(["signRequest", "request"], first);
  const [client = "", key = ""] = find(request3, "name").map((name2) => name2.text);
  if (request3.kind !== "signRequest") {
    const lines2 = rest.map((line) => read(request3.kind === "request" ? BELOW_WISH : [], line));
    return { client, key: "", headline: find(request3, "wish")[0] ?? request3, payments: [], lines: lines2 };
  }
  const headline = read(HEADLINES, rest.shift() ?? "");
  const below = headline.kind === "text" ? [] : BELOW[headline.kind] ?? BELOW_HEADLINE;
  const all = rest.map(
    (line) => line.startsWith(INDENT) ? read(below, line.slice(INDENT.length)) : read(AFTER_ANY_REQUEST, line)
  );
  const payments3 = [];
  const lines = [];
  for (const line of all) {
    const last2 = payments3.at(-1);
    if (PAYMENTS.includes(line.kind)) payments3.push(toPayment(line, textOf(headline, "symbol")));
    else if (last2 && line.kind === "creditorName") last2.claimedName = textOf(line, "text");
    else if (last2 && line.kind === "creditorBank") last2.remarks.push(line);
    else lines.push(line);
  }
  return { client, key, headline, payments: payments3, lines };
}
function parseUnsigned({ text, unsigned_facts }) {
  const facts4 = unsigned_facts ? unsigned_facts.split("\n") : [];
  const [first = "", signedHeadline = ""] = text.split("\n", 2);
  const isSigning2 = grammar.match(["signRequest"], first) !== null;
  const needsHeadline = isSigning2 && !grammar.match(HEADLINES, facts4[0] ?? "");
  return parseApprovalText([first, ...needsHeadline ? [signedHeadline] : [], ...facts4].join("\n"));
}
function sum(numbers) {
  const split = numbers.map((number2) => number2.split("."));
  const places = split.reduce((max, [, part = ""]) => Math.max(max, part.length), 0);
  const total = split.reduce((total2, [whole2, part = ""]) => total2 + BigInt(whole2 + part.padEnd(places, "0")), 0n);
  const digits = total.toString().padStart(places + 1, "0");
  return places > 0 ? `${digits.slice(0, -places)}.${digits.slice(-places)}` : digits;
}
var readAmount = (amount2) => read(["amount"], amount2);
function totals(all) {
  const byUnit = /* @__PURE__ */ new Map();
  for (const { amount: amount2 } of all) {
    const [, number2 = "", unit = ""] = /^([\d.]*)(.*)$/s.exec(amount2) ?? [];
    const numbers = byUnit.get(unit) ?? [];
    if (number2) numbers.push(number2);
    byUnit.set(unit, numbers);
  }
  return Array.from(byUnit, ([unit, numbers]) => (numbers.length > 0 ? sum(numbers) : "") + unit);
}

// src/text/decoders/bitcoin.ts
var bitcoin = {
  bitcoin: [["output {id} pays a script that has no address", "输出 {0} 付给没有地址的脚本"]]
};

// src/text/decoders/compound.ts
var compound = {
  compound: [
    ["{clause}, which the ABI of contract {name} has not", "{0}，合约 {1} 的 ABI 中没有此函数"],
    ["{clause}. Instruction {id} {message}", "{0}。指令 {1}：{2}"],
    ["{clause}. Accounts and amounts are NOT SHOWN from instruction {id} on", "{0}。从指令 {1} 起的账户和金额未显示"],
    ["instruction {id} {message}", "指令 {0} {1}"]
  ]
};

// src/text/decoders/evm.ts
var evm = {
  evm: [
    ["delegatecall with selector {code}", "委托调用，函数选择器为 {0}"],
    ["delegatecall without a selector", "没有函数选择器的委托调用"],
    ["attribution (ERC-8021) that no call comes before", "来源标记（ERC-8021）之前没有调用"],
    ["the call data is not the canonical encoding of {signature}", "调用数据不是 {0} 的规范编码"],
    ["a delegatecall, which can do anything with the calling contract", "委托调用，可对发起调用的合约做任何操作"],
    [
      "a call of the zero address, which some contracts replace with their own",
      "调用零地址，某些合约会将其替换为自己的地址"
    ],
    [
      "a call of the paying contract itself, which can change its owners or its code",
      "调用付款合约自身，可能更改其所有者或代码"
    ],
    ["call {id}, to {code}: {message}", "调用 {0}（发往 {1}）：{2}"],
    ["it makes no call", "没有任何调用"],
    [
      "it has {id} {clause}, but at most {id} fit in a batch, so split it",
      "有 {0} 个{1}，但批量交易最多容纳 {2} 个，请拆分"
    ],
    ["calls", "调用"],
    ["payments", "付款项"],
    ["allowances", "授权项"],
    ["amounts", "金额"],
    [
      "its value is {id} wei, but must be {id}, which is what it passes on to payees",
      "附带金额为 {0} wei，但必须等于转给收款方的 {1}"
    ],
    ["its amounts add up to more than 256 bits", "金额之和超过 256 位"],
    ["{code} is not EntryPoint 0.8 or 0.9", "{0} 不是 EntryPoint 0.8 或 0.9"],
    [
      "its initCode runs other code first, so deploy the account in a separate transaction",
      "其 initCode 会先运行其他代码，请用单独的交易部署账户"
    ],
    ["its paymasterAndData is truncated", "其 paymasterAndData 被截断"],
    [
      "its callData ({clause}) is neither execute nor executeBatch",
      "其 callData（{0}）既不是 execute 也不是 executeBatch"
    ],
    ["the lists of executeBatch differ in length", "executeBatch 的各列表长度不同"],
    ["it has {id} recipients and {id} amounts", "有 {0} 个收款方和 {1} 个金额"],
    [
      "its gasPrice is not 0, so the Safe also pays a gas refund of an unknown amount",
      "其 gasPrice 不为 0，Safe 还会支付金额未知的 Gas 补偿"
    ],
    [
      "it has call data, but without a delegatecall MultiSend can only pass on coins",
      "带有调用数据，但不经委托调用时 MultiSend 只能转发原生币"
    ],
    ["call {id} is truncated", "调用 {0} 被截断"],
    [
      "the name, version or salt of its domain is not that of a Safe or an EntryPoint",
      "其签名域的名称、版本或盐值与 Safe 或 EntryPoint 不符"
    ],
    ["contract creation", "创建合约"],
    ["multicall of {id} calls; 1 to {id} are looked into", "多重调用含 {0} 个调用；只解析 1 至 {1} 个"],
    ["call {id} of a multicall: {message}", "多重调用中的调用 {0}：{1}"],
    ["multicall of {id} movements; up to {id} are looked into", "多重调用含 {0} 项资产变动；最多解析 {1} 项"],
    [
      "contract call with {id} bytes of call data, too few for a selector",
      "合约调用的数据只有 {0} 字节，不足以构成函数选择器"
    ],
    ["call of Permit2 with selector {code}", "Permit2 调用，函数选择器为 {0}"],
    ["contract call with selector {code}", "合约调用，函数选择器为 {0}"],
    ["call whose data is not the one encoding of {signature}", "调用数据不是 {0} 的规范编码"],
    ["batch of {id} kinds and {id} amounts", "批量转账含 {0} 个种类和 {1} 个数量"],
    ["{signature} with data for the recipient", "{0}，附带给收款方的数据"],
    ["call data of {id} bytes; up to {id} are looked into", "调用数据有 {0} 字节；最多解析 {1} 字节"],
    ["argument {code}: {message}", "参数 {0}：{1}"],
    ["a list of {id}; up to {id} are looked into", "列表有 {0} 项；最多解析 {1} 项"],
    ["{id} bytes; up to {id} are looked into", "有 {0} 字节；最多解析 {1} 字节"],
    ["call of contract {name}, {signature}: {message}", "调用合约 {0} 的 {1}：{2}"],
    ["its argument of type {signature} is not read: {message}", "不解析其类型为 {0} 的参数：{1}"],
    ["there are too many", "数量过多"],
    ["it is too deep", "嵌套过深"],
    ["the name of a type is too long", "类型名称过长"],
    [
      "only numbers, addresses, bytes, text, tuples of them, and lists of words are",
      "只解析数字、地址、字节、文本、它们的元组，以及单字值的列表"
    ]
  ]
};

// src/text/decoders/solana.ts
var solana = {
  solana: [
    ["advances the nonce account {account}, with the authority {account}", "推进 nonce 账户 {0}，授权方为 {1}"],
    ["delegates {account} to the vote account {account}", "将 {0} 委托给投票账户 {1}"],
    ["deactivates {account}", "停用质押账户 {0}"],
    ["{tokenVerb} {id} units{mint?} to {account}", "向 {3} {0} {1} 个最小单位{2}"],
    ["sends SOL from {account} to {account}", "将 SOL 从 {0} 转给 {1}"],
    ["puts {sol} into {account}, a new account of the program {code}", "将 {0} 存入程序 {2} 的新账户 {1}"],
    ["{appointment}, and {account} its staker{lockup?}", "{0}，并将 {1} 设为其质押授权方{2}"],
    ["{appointment}", "{0}"],
    ["sends {sol} from {account} to {account}", "将 {0} 从 {1} 转给 {2}"],
    ["nodes do not decode instruction {id}, {code}", "节点不解析指令 {0}（{1}）"],
    [
      "instruction {id} calls the program {code}, which may do anything with its signers",
      "指令 {0} 调用程序 {1}，它可以其签名者的名义做任何操作"
    ],
    [
      "a call for Token-2022, whose mints can take fees, call programs and take tokens back",
      "Token-2022 调用，其代币可能收取费用、调用程序和收回代币"
    ],
    [
      "a call of the program {code}, which may do anything with its signers",
      "调用程序 {0}，它可以其签名者的名义做任何操作"
    ],
    ["instruction {id} of the {clause} program", "{1} 程序的指令 {0}"],
    [
      "it moves what {code} commands, which is none of the paths that sign (--signer)",
      "它转移由 {0} 控制的资产，而该地址不属于任何签名路径（--signer）"
    ],
    [
      "{code} counts as another party, whose fee this key pays (method `sponsor`): if the address is this key's own, name its path (--signer)",
      "{0} 被视为第三方，由此密钥代付手续费（方法 sponsor）：如果该地址属于此密钥，请指定其路径（--signer）"
    ],
    ["the SOL for {code} arrives as wrapped SOL", "付给 {0} 的 SOL 将以封装 SOL 的形式到账"],
    ["it gives a nonce account to the authority {code}", "它将 nonce 账户交给授权方 {0}"],
    ["it advances a nonce, but not in its first instruction", "它推进 nonce，但不是在第一条指令中"],
    [
      "closing a token account sends all of its SOL to {code}, and the amount is unknown: send it to the account's owner, or name the path of the recipient (--to-path)",
      "关闭代币账户会将其全部 SOL 转给 {0}，金额未知：请转给账户的所有者，或指定收款路径（--to-path）"
    ],
    [
      "it creates an account at this key's address {code}, which others could take over as a nonce account: fund the address with a transfer",
      "它在此密钥的地址 {0} 创建账户，他人可能将其作为 nonce 账户接管：请用转账为该地址注资"
    ],
    [
      "a transfer of tokens that names no mint: use TransferChecked, or name the mint in the request (--mint)",
      "代币转账未指定铸币地址：请使用 TransferChecked，或在请求中指定（--mint）"
    ],
    [
      "the mint keeps {id} of the {id} units for {code} as its transfer fee",
      "付给 {2} 的 {1} 个最小单位中，代币会扣留 {0} 个作为转账费"
    ],
    [
      "passes this key's signer {code} to the mint's transfer hook: remove it from the instruction's accounts",
      "将此密钥的签名者 {0} 传给代币的转账钩子：请将其从指令的账户中删除"
    ],
    [
      "moves the funds of {code}, this key's address {code}: name it as a signer (--signer)",
      "转移 {0}（此密钥的地址 {1}）的资金：请将其指定为签名者（--signer）"
    ],
    [
      "moves the funds of {code}, and this key does not pay the fee: if that address is this key's own, name its path (--signer), and otherwise put the instruction into a separate transaction",
      "转移 {0} 的资金，且此密钥不支付手续费：如果该地址属于此密钥，请指定其路径（--signer），否则请将指令放入单独的交易"
    ],
    [
      "is by {code}, but could use the signature of this key's address {code}: remove that from the instruction's accounts",
      "由 {0} 发起，但可能利用此密钥的地址 {1} 的签名：请将后者从指令的账户中删除"
    ],
    [
      "lets {code} take from the token account of this key's address {code}: make the owner its authority",
      "允许 {0} 从此密钥的地址 {1} 的代币账户转出资产：请将所有者设为其授权方"
    ],
    ["it sets its compute unit limit or price twice", "它重复设置了计算单元上限或价格"],
    [
      "it takes accounts from an address look-up table, which only the chain knows: build it without one",
      "它使用地址查找表中的账户，而表的内容只有链上可知：请在构建时不使用查找表"
    ]
  ],
  account: [
    ["{code} (this key's own address {code})", "{0}（此密钥自己的地址 {1}）"],
    ["an unknown account", "未知账户"],
    ["{code}", "{0}"]
  ],
  sol: [["{code} SOL", "{0} SOL"]],
  tokenVerb: [
    ["sends", "转账"],
    ["gives an allowance of", "授权"]
  ],
  mint: [
    [" of the mint {code}", "（铸币地址 {0}）"],
    [" of an unknown mint", "（铸币地址未知）"]
  ],
  lockup: [[", with a lockup", "，带锁定期"]],
  appointment: [["makes {account} the {role} of {account}", "将 {0} 设为 {2} 的{1}"]],
  role: [
    ["authority", "授权方"],
    ["withdrawer", "提款授权方"],
    ["owner", "所有者"],
    ["signer", "签名者"],
    ["collector", "佣金收款方"],
    ["voter", "投票授权方"],
    ["{name} authority", " {0} 授权方"],
    ["{name}", " {0}"]
  ]
};

// src/text/decoders/tron.ts
var tron = {
  tron: [
    ["{name} pays {code} {id} units of the TRC-10 token {text}", "{0} 向 {1} 支付 {2} 个最小单位的 TRC-10 代币 {3}"],
    ["{tronEffect}{callValue?}{callToken?}{foreign?}{permission?}{memo?}", "{0}{1}{2}{3}{4}{5}"],
    ["the call has no `fee_limit`, so it will run out of energy", "调用没有 fee_limit，将耗尽能量"]
  ],
  tronEffect: [
    ["{name} calls {name} of {code}{tronArguments?}", "{0} 调用 {2} 的 {1}{3}"],
    ["{name} pays {id} sun to {code}", "{0} 向 {2} 支付 {1} sun"],
    [
      "{name} {loan}s the {tronResource} of {id} staked sun{tronLock?} for {code}",
      "{0} {1}质押 {3} sun 所得的{2}{4}，对象为 {5}"
    ],
    ["{name}{tronDetail}", "{0} {1}"]
  ],
  tronArguments: [
    [", which lets {code} spend {id} units", "，允许 {0} 花费 {1} 个最小单位"],
    [", which pays {code} an amount of more than 128 bits", "，向 {0} 支付超过 128 位的金额"],
    [", which pays {id} units to {code}", "，向 {1} 支付 {0} 个最小单位"],
    [
      " with arguments that are not exactly an address and an amount of 32 bytes each",
      "，其参数不是各 32 字节的一个地址和一个金额"
    ]
  ],
  tronDetail: [
    [" {staking} {code} sun for {tronResource}", "{0} {1} sun，对应{2}"],
    [" CHANGES WHO CONTROLS THE ACCOUNT, and can lock this key out", "将更改账户的控制权，可能使此密钥失去权限"],
    [" is a contract type that this version does not know", "是此版本不认识的合约类型"],
    [" is not decoded", "未被解析"]
  ],
  staking: [
    ["stakes", "质押"],
    ["unstakes", "解除质押"]
  ],
  loan: [
    ["delegate", "代理"],
    ["undelegate", "收回"]
  ],
  tronResource: [
    ["BANDWIDTH", "带宽"],
    ["ENERGY", "能量"],
    ["another resource", "其他资源"],
    ["{name}", " {0}"]
  ],
  tronLock: [[", locked for {id} blocks,", "，锁定 {0} 个区块"]],
  callValue: [[", and sends it {id} sun (`call_value`)", "，并向其发送 {0} sun（call_value）"]],
  callToken: [
    [
      ", and sends it {id} units of the TRC-10 token {code} (`call_token_value`)",
      "，并向其发送 {0} 个最小单位的 TRC-10 代币 {1}（call_token_value）"
    ]
  ],
  foreign: [
    [
      ", which is not a receiving path (name an own address with --to-path)",
      "，该地址不是收款路径（请用 --to-path 指定自己的地址）"
    ]
  ],
  permission: [
    [
      ", under the account's permission {code} (only `Permission_id` 0, the owner's, is decoded)",
      "，使用账户的权限 {0}（只解析 Permission_id 为 0 的所有者权限）"
    ]
  ],
  memo: [[", with the memo: {text}", "，附言：{0}"]]
};

// src/approvals/messages.ts
var GROUPS = { tron, bitcoin, evm, solana, compound };
var MESSAGE_RULES = Object.keys(GROUPS);
var messages = new Grammar(Object.assign({}, ...Object.values(GROUPS)));
var translateMessages = (phrase) => phrase.flatMap((part) => {
  if (typeof part === "string" || part.kind !== "message" && part.kind !== "clause") return [part];
  const match = messages.match(MESSAGE_RULES, part.text);
  return match ? translateMessages(word(match, "zh")) : [{ kind: "message", text: part.text }];
});

// src/approvals/phrase.ts
var NETWORKS = /* @__PURE__ */ new Map([
  ["bitcoin", "bip122:000000000019d6689c085ae165831e93"],
  ["bitcoin-testnet", "bip122:000000000933ea01ad0ee984209779ba"],
  ["bitcoin-testnet4", "bip122:00000000da84f2bafbbc53dee25a72ae"],
  ["bitcoin-signet", "bip122:00000008819873e925422c1ff0f99f7c"],
  ["bitcoin-regtest", "bip122:0f9188f13cb7b2c71f2a335e3a4fc328"],
  ["solana", "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp"],
  ["solana-devnet", "solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1"],
  ["solana-testnet", "solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z"],
  ["tron", "tron:728126428"],
  ["tron-shasta", "tron:2494104990"],
  ["tron-nile", "tron:3448148188"]
]);
var FORMATS = {
  number: groupDigits,
  names: (text) => formatList(text.split(/, ?/)),
  address: checksummed,
  payee: checksummed,
  token: checksummed,
  chainId: (text) => chainName(NETWORKS.get(text) ?? text),
  time: (text) => formatTime(Date.parse(text)),
  unixTime: (text) => formatTime(Number(text) * 1e3)
};
var MONOSPACED = ["address", "payee", "token", "code", "path", "url", "fieldPath", "codes", "signature"];
var ISOLATED = ["text", "policyName", "finalPolicyName", "day"];
var format = ({ kind, text }) => FORMATS[kind]?.(text) ?? text;
var english = (text) => h("bdi", { lang: "en" }, text);
function renderPart(part) {
  if (typeof part === "string") return part;
  if (part.kind === "message") return english(part.text);
  return (MONOSPACED.includes(part.kind) ? code : ISOLATED.includes(part.kind) ? userText : String)(format(part));
}
var localized = (phrase) => language === "zh" ? translateMessages(phrase) : phrase;
var renderMessage = (text) => localized([{ kind: "message", text }]).map(renderPart);
function sentence(line) {
  const [first = "", ...rest] = localized(word(line, language));
  return [typeof first === "string" ? first.charAt(0).toUpperCase() + first.slice(1) : first, ...rest];
}
var renderLine = (line) => line.kind === "text" ? english(line.text) : sentence(line).map(renderPart);
var lineText = (line) => sentence(line).map((part) => typeof part === "string" ? part : format(part)).join("");

// src/approvals/reasons.ts
var quorums = (all) => formatList(all.map(({ persons, group }) => t("quorum", persons, group)));
var isFlagged = ({ reasons }) => reasons?.risks.some(({ flagged }) => flagged) ?? false;
function riskSentence({ provider, verdict: verdict2, score, built_in }) {
  const answer = [verdict2, score !== null && t("riskScore", score)].filter(Boolean).join(", ");
  if (!answer) return userText(t("riskSilent", provider));
  const meaning = built_in && tryTranslate(`risk ${verdict2}`);
  return [userText(t("riskSays", provider, answer)), meaning && [t("sentenceGap"), meaning]];
}
function riskNotice(risks) {
  const flagged = risks.filter((risk) => risk.flagged).map((risk) => h("div", "", riskSentence(risk)));
  return flagged.length > 0 && notice("warn", h("strong", "", t("riskFlagged")), flagged);
}
function passedLimit({ limit, max, used, unit, window_ms }) {
  const amount2 = (number2) => formatAmount(number2, unit || t("overviewOperations"));
  return t("whyLimit", amount2(max), formatDuration(window_ms), limit, amount2(used));
}
var rule = ({ id, description, needed }) => [
  userText(t("whyRule", id, quorums(needed))),
  description && [t("sentenceGap"), userText(description)]
];
function whyItWaits({ reasons, state: state2 }) {
  if (!reasons) return null;
  const { rules: rules2, asked, limits, risks } = reasons;
  const sentences2 = [...limits.map(passedLimit), asked && limits.length === 0 && t("whyAsked"), ...rules2.map(rule)];
  const verdicts = risks.filter((risk) => !risk.flagged).map(riskSentence);
  const lines = [...sentences2, ...verdicts].filter(Boolean).map((sentence2) => h("div", "", sentence2));
  return [riskNotice(risks), state2 === "waiting" && h("div", "why", lines)];
}
function valueLine({ reasons }) {
  if (!reasons?.value) return "";
  const { amount: amount2, currency, as_of_ms, partial } = reasons.value;
  const text = formatAmount(amount2, currency);
  return t("valueAt", partial ? t("valueAtLeast", text) : text, new Date(as_of_ms).toISOString().slice(0, 10));
}

// src/approvals/summary.ts
var TOTALS_MAX = 3;
var RED_LINES = ["danger", "foreignBank", "irreversible", "unlimitedAllowance"];
var AMBER_LINES = ["caution", "consequence", "text"];
var fetchWaiting = (idle, limit, offset = 0) => call("waiting", { limit, offset }, idle);
var linkTo = ({ tenant, id }) => `#request/${tenant}/${id}`;
var formatTotals = (payments3) => totals(payments3).map((total) => lineText(readAmount(total))).join(" + ");
function title({ payments: payments3, headline, lines }) {
  const forwarded = lines.flatMap((line) => line.kind === "forwardAmount" ? find(line, "amount") : []);
  if (payments3.length === 0) return lineText(forwarded[0] ?? headline);
  return totals(payments3).length > TOTALS_MAX ? t("approvalPayments", payments3.length) : formatTotals(payments3);
}
var payeeCount = (payments3) => new Set(payments3.map(({ address: address2 }) => address2)).size;
function summarize(request3) {
  const text = parseApprovalText(request3.text);
  const [first] = text.payments;
  if (!first) return lineText(text.headline);
  const count3 = payeeCount(text.payments);
  if (count3 > 1) return t("approvalToMany", title(text), count3);
  return t("approvalToOne", title(text), first.name || checksummed(first.address));
}
var warningLines = ({ lines }, tone) => lines.filter(({ kind }) => (tone === "bad" ? RED_LINES : AMBER_LINES).includes(kind));
var isAllowance = ({ kind }) => kind === "allowance" || kind === "unlimitedAllowance";
var hasParties = ({ payments: payments3, lines }) => payments3.length > 0 || lines.some(isAllowance);
var fundsCustomer = ({ payments: payments3 }) => payments3.some(({ remarks: remarks2 }) => remarks2.some((remark) => find(remark, "funding").length > 0));
var remainingAfter = ({ left, max, amount: amount2 }) => BigInt(left ?? max) - BigInt(amount2);
function severity(request3, text = parseApprovalText(request3.text)) {
  const { advice, again, stopped, limits } = request3;
  const unsigned = parseUnsigned(request3);
  const warns = (tone) => [text, unsigned].some((one) => warningLines(one, tone).length > 0);
  if (advice?.alike.length || warns("bad")) return "bad";
  const isUnusual = isFlagged(request3) || text.headline.kind === "undecoded" || fundsCustomer(text) || warns("warn");
  const isNew = advice ? advice.first_count > 0 : hasParties(text);
  return isUnusual || isNew || again || stopped || limits.some((limit) => remainingAfter(limit) < 0n) ? "warn" : null;
}
var markLabel = (request3, usual) => isFlagged(request3) ? t("riskFlagged") : usual;

// src/value.ts
var PLACES = 96;
function units(decimal) {
  const [whole2 = "", fraction = ""] = decimal.split(".");
  return [BigInt(whole2 + fraction), fraction.length];
}
var hasPrice = ({ amount: amount2, asset }, prices) => amount2 !== "" && Object.hasOwn(prices.listed, asset);
function worth(holdings2, prices) {
  const priced = prices ? holdings2.filter((holding) => hasPrice(holding, prices)) : [];
  if (!prices || priced.length === 0) return "";
  let total = 0n;
  for (const { amount: amount2, asset } of priced) {
    const [quantity, quantityPlaces] = units(amount2);
    const [price, pricePlaces] = units(prices.listed[asset] ?? "0");
    total += quantity * price * 10n ** BigInt(PLACES - quantityPlaces - pricePlaces);
  }
  const { currency, decimals } = prices;
  const unit = 10n ** BigInt(PLACES - decimals);
  const digits = ((total + unit - 1n) / unit).toString().padStart(decimals + 1, "0");
  const text = formatAmount(
    decimals > 0 ? `${digits.slice(0, -decimals)}.${digits.slice(-decimals)}` : digits,
    currency
  );
  return priced.length < holdings2.length ? t("valueAtLeast", text) : text;
}

// src/activity/rows.ts
var link = (entry, ...content5) => h("a", { href: linkTo(entry), "data-step": "" }, content5);
var note = ({ note: note2 }) => note2 && h("div", "soft hint clipped", userText(note2));
function state(entry) {
  const detail = stateDetail(entry);
  const isFlagged2 = entry.risks.some(({ flagged }) => flagged);
  return [
    badge(...stateWords(entry)),
    isFlagged2 && [" ", badge("warn", t("riskFlagged"))],
    detail && hint(userText(detail))
  ];
}
function payee(entry) {
  const first = entry.payments[0] ?? entry.funding[0] ?? entry.allowances[0];
  if (!first) return userText(actionWords(entry));
  const name2 = first.payee ? userText(first.payee) : code(checksummed(first.address));
  if (entry.payment_count === 0) return [t("activityAllowanceFor"), " ", name2];
  const others = entry.payment_count - 1;
  return [name2, others > 0 && [" ", h("span", "soft nowrap", t("activityAndMore", count(others)))]];
}
function times({ time: requested, signed }) {
  const isLater = signed !== null && formatTime(signed) !== formatTime(requested);
  return [time(requested), isLater && hint(t("state signed"), " ", time(signed))];
}
function paymentRow(entry, prices) {
  const totals3 = amounts(entry).map((total) => h("div", "", userText(total)));
  const isDecoded = ["transaction", "allowance", "payment_file"].includes(entry.content);
  const value = worth(holdings(entry), prices);
  return [
    times(entry),
    [
      link(entry, totals3.length > 0 ? totals3 : t(isDecoded ? "activityNoAmount" : "activityUnknownAmount")),
      value && hint(value)
    ],
    [h("div", "", payee(entry)), note(entry)],
    entry.key,
    network(entry),
    entry.fee && userText(money(entry.fee)),
    state(entry)
  ];
}
function actionRow(entry) {
  return [
    time(entry.time),
    [link(entry, userText(actionWords(entry))), note(entry)],
    [entry.client, entry.approvers.length > 0 && hint(t("request.approved", formatList(entry.approvers)))],
    state(entry)
  ];
}
function activityTable(kind, entries, prices) {
  const columns2 = kind === "payment" ? [
    [t("time"), "when"],
    [t("amount"), "number what"],
    [t("activityPayeeAndNote"), "whom"],
    [t("find key"), "with"],
    [t("find chain"), "where"],
    [t("activityFee"), "number fee"],
    [t("state"), "result"]
  ] : [
    [t("time"), "when"],
    [t("activityAction"), "whom"],
    [t("requestedBy"), "with"],
    [t("activityResult"), "result"]
  ];
  const rows = entries.map((entry) => kind === "payment" ? paymentRow(entry, prices) : actionRow(entry));
  const result = table(columns2, rows, true);
  result.className = `activity-table ${kind === "payment" ? "of-payments" : "of-actions"}`;
  return result;
}

// src/activity/list.ts
var Search = class {
  constructor(kind, filters, form) {
    this.kind = kind;
    this.filters = filters;
    this.form = form;
  }
  kind;
  filters;
  form;
  status = new StatusArea();
  total = h("span", { class: "soft", "aria-live": "polite" });
  buttons = h("span", "buttons");
  body = h("div", "", loading());
  element = h("div", "", h("div", "result-head", this.total, this.buttons), this.status.element, this.body);
  get isFiltered() {
    return Object.keys(this.filters).length > 0;
  }
  /** `alongside` is other work that the screen waits for. */
  start(alongside) {
    if (this.isFiltered)
      this.buttons.append(this.status.button(t("activityClear"), "small", async () => this.form.clear()));
    const work = async () => {
      const [page] = await Promise.all([this.fetch("search", ""), alongside]);
      if (page.entries.length === 0) return this.showNothing(page);
      this.buttons.append(this.status.button(t("csv"), "small", () => this.exportCsv()));
      this.show(page);
    };
    void this.status.run(work).then(() => this.body.querySelector(".loading")?.remove());
  }
  async fetch(call2, after, kind = this.kind) {
    const body = { filter: toNodeFilter(kind, this.filters), after, language };
    const result = await callWhenIndexed(call2, body, (left) => this.status.show("soft", t("indexing", count(left))));
    fill(this.status.element);
    return result;
  }
  show(page, earlier) {
    const all = [...earlier?.entries ?? [], ...page.entries];
    const prices = page.prices && { ...page.prices, listed: { ...earlier?.prices?.listed, ...page.prices.listed } };
    const more = async () => {
      this.show(await this.fetch("search", page.next), { ...page, entries: all, prices });
      const links = this.body.querySelectorAll("[data-step]");
      links[Math.min(all.length, links.length - 1)]?.focus();
    };
    fill(this.total, t(page.next ? "foundMore" : "found", count(all.length)));
    const moreButton = page.next && h("div", "row more", this.status.button(t("more"), "", more));
    const missing = gapNotice(gaps(page.coverage, page.next ? all.at(-1)?.time : 0));
    fill(this.body, missing, h("div", "card", activityTable(this.kind, all, prices), moreButton), this.remarks(page));
  }
  async showNothing(page) {
    const elsewhere2 = [];
    for (const kind of KINDS.filter((kind2) => kind2 !== this.kind && this.isFiltered)) {
      if ((await this.fetch("search", "", kind)).entries.length === 0) continue;
      const label = t("activityMatchesIn", t(`activity ${kind}`));
      elsewhere2.push(h("p", "", h("a", { href: linkToActivity(kind, this.filters) }, label)));
    }
    const advice = elsewhere2.length > 0 ? elsewhere2 : t(this.isFiltered ? "activityWiden" : "activityWhoSees");
    fill(this.total, t("found", 0));
    fill(
      this.body,
      gapNotice(gaps(page.coverage)),
      h("div", "card", empty(t(this.isFiltered ? "nothingFound" : "activityNone"), advice)),
      this.remarks(page)
    );
  }
  remarks({ coverage, prices }) {
    return [
      hint(t(`activity remark ${this.kind}`)),
      this.kind === "payment" && prices && hint(t("pricesOf", prices.date)),
      coverage.retained_from !== null && hint(t("completeSince", formatTime(coverage.retained_from))),
      hint(t("oneLog"))
    ];
  }
  async exportCsv() {
    const parts2 = [];
    let after = "";
    do {
      const part = await this.fetch("csv", after);
      parts2.push(part.csv);
      after = part.next;
    } while (after);
    download("tally-activity.csv", "text/csv", parts2);
  }
};
function activity2(queryText) {
  const query = new URLSearchParams(queryText);
  const kind = KINDS.find((kind2) => kind2 === query.get("kind")) ?? "payment";
  const kinds = h("div", "");
  const results = h("div", "");
  const search = (alongside) => {
    const filters = form.read();
    const tab = (to) => ({
      href: linkToActivity(to, filters),
      label: t(`activity ${to}`),
      isCurrent: to === kind
    });
    const current = new Search(kind, filters, form);
    fill(kinds, tabs(KINDS.map(tab)));
    fill(results, current.element);
    current.start(alongside);
    return filters;
  };
  const form = new FilterForm(
    kind,
    query,
    () => history.replaceState(null, "", linkToActivity(kind, search()))
  );
  search(callWhenIndexed("choices", {}, () => {
  }).then((choices) => form.offer(choices)));
  return [kinds, form.element, results];
}

// src/keys/words.ts
var SCHEMES = {
  "ecdsa-secp256k1": "ECDSA secp256k1",
  "ecdsa-p256": "ECDSA P-256",
  "ecdsa-p384": "ECDSA P-384",
  "schnorr-secp256k1-taproot": "Schnorr (Taproot)",
  ed25519: "Ed25519",
  "rsa-2048": "RSA-2048 PSS",
  "rsa-2048-pkcs1": "RSA-2048 PKCS #1",
  "rsa-3072": "RSA-3072 PSS",
  "rsa-3072-pkcs1": "RSA-3072 PKCS #1",
  "rsa-4096": "RSA-4096 PSS",
  "rsa-4096-pkcs1": "RSA-4096 PKCS #1"
};
var STATE_TONES = {
  active: "good",
  frozen: "bad",
  pending: "info",
  open: "warn",
  "other-key": "bad",
  retired: "plain",
  destroying: "plain",
  destroyed: "plain"
};
var withCode = (text) => text.split("`").map((part, index) => index % 2 ? code(part) : part);
var schemeName = ({ scheme }) => SCHEMES[scheme] ?? scheme.toUpperCase();
var typeName = (key) => key.threshold ? t("keysThreshold", ...key.threshold) : t(key.kind === "kek" ? "keysKek" : "keysInHsm", key.home ?? "");
function stateOf({ state: state2, ceremony: ceremony3 }) {
  const isHeldBack = (state2 === "active" || state2 === "frozen") && ceremony3 !== null && ceremony3 !== "closed";
  return isHeldBack ? ceremony3 : state2;
}
var stateBadge = (key) => badge(STATE_TONES[stateOf(key)], t(`keyState ${stateOf(key)}`));
var mayBeFunded = (key) => ["active", "frozen"].includes(stateOf(key));
var networkName = ({ chain }) => chain === "eip155" ? t("keysEvmChains") : chainName(chain);

// src/activity/reports.ts
var DAY_MS2 = 864e5;
var ALL = "*";
var PERIOD_FORMAT = new Intl.DateTimeFormat(locale, {
  year: "numeric",
  month: "short",
  day: "numeric",
  timeZone: "UTC"
});
var FIRST = ["summary", "totals", "payments"];
var STYLES = { totals: "asset-totals", payments: "payment-totals" };
var NARROW = ["signatures", "approvals", "limits"];
var NUMBERED = {
  "key.refreshed": "reportEpoch",
  "key.repaired": "reportEpoch",
  "key.reshared": "reportEpoch",
  "backup.written": "reportEpoch",
  "export.finished": "reportCards"
};
var largest = (values) => values.reduce((max, value) => Math.max(max, Number(value)), 0);
function withBar(label, value, max) {
  const bar = h("div", "");
  bar.style.width = `${max > 0 ? 100 * Number(value) / max : 0}%`;
  return h(
    "div",
    "charted",
    h("div", { class: "bar", "aria-hidden": "true" }, Number(value) > 0 && bar),
    h("span", "number", label)
  );
}
function counts({ id, columns: columns2, rows, bars }) {
  const max = id === "limits" ? 100 : largest(rows.map((row3) => row3[bars ?? 0] ?? ""));
  const cell = (text, column2) => column2 === 0 ? text : column2 === bars ? withBar(groupDigits(text), text, max) : groupDigits(text);
  return [columns2.map((name2, column2) => [name2, column2 === 0 ? "" : "number"]), rows.map((row3) => row3.map(cell))];
}
function payments2({ columns: columns2, codes }) {
  const max = /* @__PURE__ */ new Map();
  for (const [, , asset = "", , , amount2] of codes) max.set(asset, Math.max(max.get(asset) ?? 0, Number(amount2)));
  const row3 = ([tenant2, key2, asset = "", state2 = "", payments3, amount2 = "0"]) => [
    key2 === ALL ? t("reportAllKeys") : key2,
    tenant2,
    userText(assetName(asset)),
    state2 === "signed" ? t("state signed only") : stateName(state2),
    count(Number(payments3)),
    withBar(userText(money({ amount: amount2, asset })), amount2, max.get(asset) ?? 0)
  ];
  const [tenant = "", key = "", ...others] = columns2;
  return [[key, tenant, ...others].map((name2, column2) => [name2, column2 < 4 ? "" : "number"]), codes.map(row3)];
}
function totals2({ columns: columns2, rows, codes }) {
  const row3 = ([asset = "", outflow = "", funding = "", ...values], index) => {
    const currency = values.pop() ?? "";
    const cells = [...[outflow, funding].map(groupDigits), ...values.map((one) => one && formatAmount(one, currency))];
    if (asset !== ALL) return [userText(assetName(asset)), ...cells];
    return [rows[index]?.[0] ?? "", ...cells].map((cell) => cell && h("strong", "", cell));
  };
  return [columns2.slice(0, 5).map((name2, column2) => [name2, column2 === 0 ? "" : "number"]), codes.map(row3)];
}
function denials({ columns: columns2, codes }) {
  const byReason = /* @__PURE__ */ new Map();
  for (const [reason = "", rule2, , times2 = "0"] of codes) {
    const group = byReason.get(reason) ?? { times: 0, rules: [] };
    group.times += Number(times2);
    if (rule2) group.rules.push(`${rule2} (${groupDigits(times2)})`);
    byReason.set(reason, group);
  }
  const commonestFirst = [...byReason].sort(([, a], [, b]) => b.times - a.times);
  const max = commonestFirst[0]?.[1].times ?? 0;
  const rows = commonestFirst.map(([reason, { times: times2, rules: rules2 }]) => [
    reasonWords(reason),
    formatList(rules2),
    withBar(count(times2), String(times2), max)
  ]);
  return [[t("reason"), t("rule"), [columns2[3] ?? "", "number"]], rows];
}
function changeDetail(kind, text) {
  const [first = "", ...others] = text.split(" ");
  const rest = others.join(" ");
  if (kind === "key.created") return [schemeName({ scheme: first }), rest].filter(Boolean).join(" · ");
  if (kind === "kek.changed") return tryTranslate(`report kek ${first}`) ?? text;
  if (kind === "domain.changed")
    return tryTranslate(`report domain ${text.endsWith(" is finished") ? "finished" : first}`) ?? text;
  const label = kind.startsWith("bundle.") ? "reportVersion" : NUMBERED[kind];
  return label ? [t(label, first), rest].filter(Boolean).join(" · ") : text;
}
function changes({ columns: columns2, rows, codes }) {
  const row3 = ([time3, what2, key2, detail2 = "", entry], index) => {
    const kind = codes[index]?.[1] ?? "";
    return [time3, tryTranslate(`report ${kind}`) ?? what2, key2, detail2 && userText(changeDetail(kind, detail2)), entry];
  };
  const [time2 = "", what = "", key = "", detail = ""] = columns2;
  return [[[time2, "nowrap"], what, key, detail, [t("logEntry"), "number"]], rows.map(row3)];
}
function checks({ columns: columns2, rows }) {
  const isForCopying = (text) => /[0-9a-f]{64}|\n/.test(text);
  return [
    columns2,
    rows.map(([label, text = ""]) => [h("span", "nowrap", label), isForCopying(text) ? pre(text) : text])
  ];
}
var LAYOUTS = {
  totals: totals2,
  payments: payments2,
  refusals: denials,
  rules: changes,
  keys: changes,
  backups: changes,
  roots: checks
};
function renderTable(source2, hasGaps) {
  const { id, title: title3, rows, codes, remark } = source2;
  if (id === "summary") {
    const figure2 = ([label, value = ""], index) => h(
      "div",
      "stat",
      hint(codes[index]?.[0] === "Refusals" ? t("reportRefusals") : label),
      h("strong", "", groupDigits(value))
    );
    return [remark && (hasGaps ? notice("warn", remark) : h("p", "soft", remark)), stats(rows.map(figure2))];
  }
  const [headings, cells] = (LAYOUTS[id] ?? counts)(source2);
  const style = STYLES[id] ?? (LAYOUTS[id] === changes ? "change-log" : "");
  return card(
    id === "refusals" ? t("reportRefusals") : title3,
    rows.length > 0 && h("div", style, table(headings, cells, id === "roots" || style === "change-log")),
    id === "payments" && rows.length > 0 && hint(t("reportScale")),
    remark && h("p", "soft", remark)
  );
}
function renderTables({ tables, has_gaps }) {
  const named2 = (ids) => ids.flatMap((id) => tables.filter((table2) => table2.id === id));
  const render2 = (all) => all.map((table2) => renderTable(table2, has_gaps));
  const others = tables.filter(({ id }) => !FIRST.includes(id) && !NARROW.includes(id));
  return [render2(named2(FIRST)), columns(render2(named2(NARROW))), render2(others)];
}
function meanings(tables) {
  const rows = tables.find(({ id }) => id === "refusals")?.codes ?? [];
  return Object.fromEntries(rows.map(([code2 = ""]) => [code2, reasonWords(code2)]));
}
function reports() {
  const day = (ms) => h("input", { type: "date", required: "", value: new Date(ms).toISOString().slice(0, 10) });
  const since = day(now() - 29 * DAY_MS2);
  const until = day(now());
  const statusArea = new StatusArea();
  const result = h("div", "", loading());
  const generate = async () => {
    const period = { since: since.valueAsNumber, until: until.valueAsNumber + DAY_MS2, language };
    const title3 = t("reportTitle", [since, until].map((day2) => PERIOD_FORMAT.format(day2.valueAsNumber)).join(" – "));
    const name2 = `tally-report-${since.value}.html`;
    const showProgress = (remaining) => statusArea.show("soft", t("indexing", count(remaining)));
    const { report: report2 } = await callWhenIndexed("report", period, showProgress);
    const save2 = async () => {
      const body = { report: period, meanings: language === "en" ? {} : meanings(report2.tables) };
      const { html } = await callWhenIndexed("report_file", body, showProgress);
      fill(statusArea.element);
      download(name2, "text/html", [html]);
    };
    const buttons = h(
      "span",
      "buttons",
      statusArea.button(t("print"), "small", async () => print()),
      statusArea.button(t("saveReport"), "small", save2)
    );
    fill(statusArea.element);
    fill(result, h("div", "result-head", h("h2", "", title3), buttons), renderTables(report2));
  };
  void statusArea.run(generate).then(() => result.querySelector(".loading")?.remove());
  return [
    statusArea.form([field(t("fromUtc"), since), field(t("toUtc"), until)], t("show"), "primary", generate),
    statusArea.element,
    result
  ];
}

// src/passkey.ts
var parseClientData = ([, clientData]) => JSON.parse(new TextDecoder().decode(fromBase64(clientData)));
var BATCH_MAX = 50;
var ALGORITHMS = [-7, -8, -257];
var BACKUP_ELIGIBLE = 8;
var ENROLMENT = "application/vnd.tally.passkey-test.v1";
async function getAssertion(nodeInfo, challenge, ids, trial) {
  if (trial) return call("trial", { person: trial, challenge: toBase64(challenge) });
  const allowCredentials = ids.map((id) => ({ type: "public-key", id: fromBase64(id) }));
  const publicKey = { challenge, rpId: nodeInfo.rp_id, allowCredentials, userVerification: "required" };
  const credential = await navigator.credentials.get({ publicKey });
  const { authenticatorData, clientDataJSON, signature } = credential.response;
  return {
    credential: toBase64(credential.rawId),
    assertions: [[toBase64(authenticatorData), toBase64(clientDataJSON), toBase64(signature)]]
  };
}
async function challengeOf(type2, payloads) {
  const digests = await Promise.all(payloads.map((payload) => contentDigest(type2, payload)));
  digests.sort((a, b) => toHex(a) < toHex(b) ? -1 : 1);
  return digests.length === 1 && digests[0] ? digests[0] : taggedHash("tally/v1/approvals", digests);
}
async function sign(session, type2, payloads, ids = session.me.passkeys.map((item2) => item2.id)) {
  return getAssertion(
    session,
    await challengeOf(type2, payloads),
    ids,
    session.me.trial ? session.me.person : void 0
  );
}
var send = (name2, payloads, proof) => call(name2, { payloads: payloads.map(toBase64), touch: proof });
async function create(nodeInfo, person) {
  const publicKey = {
    challenge: random(32),
    rp: { id: nodeInfo.rp_id, name: `Tigertally ${nodeInfo.cluster}` },
    // Use a new user handle each time. Reusing one would make the device overwrite the enrolled passkey.
    user: { id: random(16), name: person, displayName: person },
    pubKeyCredParams: ALGORITHMS.map((alg) => ({ type: "public-key", alg })),
    authenticatorSelection: { residentKey: "required", userVerification: "required" }
  };
  const credential = await navigator.credentials.create({ publicKey });
  const response = credential.response;
  const flags = new Uint8Array(response.getAuthenticatorData())[32] ?? 0;
  const id = toBase64(credential.rawId);
  const key = toBase64(response.getPublicKey() ?? new ArrayBuffer(0));
  const touch = await getAssertion(nodeInfo, await contentDigest(ENROLMENT, fromBase64(key)), [id]);
  return { id, key, synced: (flags & BACKUP_ELIGIBLE) !== 0, touch };
}

// src/payloads.ts
var type = (name2) => `application/vnd.tally.${name2}.v1+protobuf`;
var APPROVAL = type("approval");
var CANCELLATION = type("cancellation");
var INTENT = type("intent");
var BUNDLE = type("bundle");
var LOGIN = "application/vnd.tally.login.v1+text";
var INTENT_VALIDITY_MS = 12e4;
async function encodeVerdict(session, request3, reason) {
  return encodeMessage({
    1: session.cluster,
    2: request3.tenant,
    3: fromHex(request3.id),
    4: fromHex(request3.intent),
    5: await taggedHash("tally/v1/summary", [utf8(request3.text)]),
    6: fromHex(request3.bundle),
    7: reason === void 0 ? 1 : 2,
    8: session.me.person,
    9: request3.approval_expires,
    10: reason ?? ""
  });
}
var cancellation = (session, request3) => encodeMessage({
  1: session.cluster,
  2: request3.tenant,
  3: request3.client,
  4: fromHex(request3.id),
  5: fromHex(request3.intent),
  6: request3.key,
  7: request3.action
});
var NOTE_MAX_BYTES = 256;
var noteOf = (person, text = "") => `${person}, at the console${text && `: ${text}`}`;
function newHeader(session, client, text = "", validityMs = INTENT_VALIDITY_MS) {
  const id = toHex(random(16));
  const from = now();
  const note2 = noteOf(session.me.person, text);
  return { id, tenant: client.tenant, client: client.id, from, until: from + validityMs, min_bundle: 0, note: note2 };
}
var intent = (session, header2, action, key, content5) => encodeMessage({
  1: fromHex(header2.id),
  2: header2.tenant,
  3: header2.client,
  4: action,
  5: key,
  7: action,
  9: content5,
  10: 2,
  11: header2.from,
  12: header2.until,
  13: header2.min_bundle,
  14: header2.note,
  15: session.cluster
});
var freeze = (session, client, key, text) => intent(session, newHeader(session, client, text), 20, key || "all", encodeMessage({ 1: key ? 2 : 1, 2: key }));
function unfreeze(session, order) {
  const { key } = order;
  const sorted = [...order.lifts].sort((a, b) => (a.by === b.by ? a.id < b.id : a.by < b.by) ? -1 : 1);
  const lifts = sorted.map(({ by, id }) => encodeMessage({ 1: by, 2: fromHex(id) }));
  return intent(session, order, 21, key || "all", encodeMessage({ 1: key ? 2 : 1, 2: key, 3: lifts }));
}
var veto = (session, client, { version, digest }) => intent(session, newHeader(session, client), 30, "policy", encodeMessage({ 1: version, 2: fromHex(digest) }));
function bundle(session, header2, files) {
  const encodedFiles = Object.keys(files).sort().map((path) => encodeMessage({ 1: path, 2: files[path] ?? "" }));
  return encodeMessage({
    1: 1,
    2: session.cluster,
    3: header2.version,
    4: fromHex(header2.previous),
    5: header2.not_before,
    6: header2.not_after,
    7: header2.delay,
    8: encodedFiles,
    9: header2.limit_units.map(([limit, decimals]) => encodeMessage({ 1: limit, 2: decimals }))
  });
}

// src/approvals/payment.ts
var OPEN_ROWS_MAX = 5;
var PLACED = ["note", "fee", "field", "quote", "allowance"];
var HEADLINE_MAX_CHARS = 200;
var isLong = (headline) => headline.text.length > HEADLINE_MAX_CHARS;
var stillNeeded = ({ needs }) => formatList(needs.map((paths) => paths.map((path) => quorums(path.missing)).join(t("or"))));
function payeeName({ name: name2, claimedName, isOwnAddress }) {
  const fromFile = claimedName && h("div", "", h("span", "soft", t("approvalNameInFile")), userText(claimedName));
  if (name2) return [h("div", "", h("strong", "", userText(name2))), fromFile];
  return fromFile || h("div", "soft", t(isOwnAddress ? "approvalOwnAddress" : "unnamed"));
}
var remarks = (payment) => payment.remarks.map((remark) => hint(renderLine(remark)));
var paymentTable = (payments3) => table(
  [t("to"), [t("amount"), "number"]],
  payments3.map((payment) => [
    [payeeName(payment), code(checksummed(payment.address)), remarks(payment)],
    renderLine(readAmount(payment.amount))
  ]),
  true
);
function paymentList(payments3) {
  const rest = payments3.slice(OPEN_ROWS_MAX);
  const more = collapsible(t("approvalMorePayments", groupDigits(String(rest.length))));
  more.addEventListener("toggle", () => more.append(paymentTable(rest)), { once: true });
  return h("div", "payments", paymentTable(payments3.slice(0, OPEN_ROWS_MAX)), rest.length > 0 && more);
}
var each = (lines) => lines.map((line) => h("div", "", renderLine(line)));
function redWarnings({ advice }, text) {
  const labelled = (label, one) => h("div", "", label, code(checksummed(one)));
  const pairs = (advice?.alike ?? []).map(
    ([one, known]) => h("div", "lookalike", labelled(t("approvalThisAddress"), one), labelled(t("approvalKnownAddress"), known))
  );
  const lines = warningLines(text, "bad");
  return pairs.length + lines.length > 0 && notice("bad", each(lines), pairs.length > 0 && [h("strong", "", t("similarAddress")), pairs]);
}
function newParties(count3, text) {
  if (text.lines.some(isAllowance) || text.payments.length === 0) return t("firstParties", count3);
  return payeeCount(text.payments) === 1 ? t("firstPayment") : t("firstPayments", count3);
}
function paidBefore({ advice }, namesParty) {
  return (advice?.paid ?? []).map(
    (paid) => h(
      "div",
      "",
      namesParty && [code(checksummed(paid.address)), " "],
      userText(t(paid.count === 1 ? "paidOnce" : "paidTimes", money(paid), count(paid.count)))
    )
  );
}
function amberWarnings({ advice, again, stopped, limits }, text) {
  const messages2 = [
    text.headline.kind === "undecoded" && t("approvalUndecoded"),
    fundsCustomer(text) && t("approvalFundsCustomer"),
    !advice && hasParties(text) && t("payeeUnchecked"),
    advice && advice.first_count > 0 && newParties(advice.first_count, text),
    again && t("approveAgain"),
    stopped && t("blocked", tryTranslate(stopped) ?? stopped),
    ...limits.map((limit) => remainingAfter(limit) < 0n && t("budgetExceeded", limit.limit, units2(limit, limit.left)))
  ].flatMap((message) => message ? [h("div", "", message)] : []);
  const lines = warningLines(text, "warn");
  return messages2.length + lines.length > 0 && notice("warn", each(lines), messages2);
}
function units2({ decimals, asset }, value) {
  const number2 = formatUnits(BigInt(value ?? 0), decimals);
  return asset && decimals !== null ? formatAmount(number2, asset) : groupDigits(number2);
}
function facts(request3, text) {
  const { client, key, headline, payments: payments3, lines } = text;
  const ofKind = (kind) => lines.filter((line) => line.kind === kind);
  const hasCalls = lines.some((line) => line.text.startsWith("the Safe calls "));
  const warnings2 = new Set(hasCalls ? [] : [...warningLines(text, "bad"), ...warningLines(text, "warn")]);
  const details2 = lines.filter((line) => !PLACED.includes(line.kind) && !warnings2.has(line));
  const tokens = new Map(payments3.flatMap(({ token }) => token ? [[token.contract, token.symbol]] : []));
  const approvers = formatList(request3.asked.filter((person) => !request3.approved.includes(person)));
  const limits = request3.limits.filter((limit) => remainingAfter(limit) >= 0n);
  const budget2 = (limit) => t("budgetRemaining", units2(limit, remainingAfter(limit)), units2(limit, limit.max), limit.limit);
  const hasOnePayee = payeeCount(payments3) === 1 && !lines.some(isAllowance);
  const newPayees = hasOnePayee ? [] : request3.advice?.first ?? [];
  const paid = paidBefore(request3, !hasOnePayee);
  const requester = key ? t("withKey", client, request3.tenant, key) : t("approvalClient", client, request3.tenant);
  return definitionList([
    [t("paidBefore"), paid.length > OPEN_ROWS_MAX ? collapsible(t("show"), paid) : paid],
    [t("approvalNote"), each(ofKind("note"))],
    [t("requestedBy"), client && requester],
    [t("approvalFee"), each(ofKind("fee"))],
    [t("approvalToken"), Array.from(tokens, ([at, symbol]) => h("div", "", `${symbol} `, code(checksummed(at))))],
    [t("terms"), each(isLong(headline) ? [headline, ...details2] : details2)],
    [t("approvalValues"), each(ofKind("field"))],
    [t("approvalNewPayees"), newPayees.map((one) => h("div", "", code(checksummed(one))))],
    [t("rule"), formatList([...new Set(request3.needs.flat().map((path) => path.rule))])],
    [t("approvedBy"), formatList(request3.approved)],
    [t("missing"), request3.needs.length > 0 && t("approvalNeededFrom", stillNeeded(request3), approvers)],
    [t("until"), time(request3.expires)],
    [t("limit"), limits.map((limit) => h("div", "", budget2(limit)))]
  ]);
}
function unsignedFacts(request3) {
  const text = parseUnsigned(request3);
  const red = warningLines(text, "bad");
  const amber = warningLines(text, "warn");
  const warnings2 = /* @__PURE__ */ new Set([...red, ...amber]);
  return request3.unsigned_facts && h(
    "section",
    "unsigned",
    h("h3", "", t("approvalUnsigned")),
    hint(t("approvalUnsignedWhy")),
    red.length > 0 && notice("bad", each(red)),
    amber.length > 0 && notice("warn", each(amber)),
    each(text.lines.filter((line) => !warnings2.has(line))),
    text.payments.length > 0 && paymentList(text.payments)
  );
}
function renderPending(request3) {
  const text = parseApprovalText(request3.text);
  const { headline, payments: payments3, lines } = text;
  const [only2] = payments3.length === 1 ? payments3 : [];
  const heading2 = title(text);
  const isAmount = heading2 !== lineText(headline);
  const kind = isLong(headline) ? null : renderLine(headline);
  const quoted2 = lines.filter((line) => line.kind === "quote").map((line) => textOf(line, "text"));
  const value = valueLine(request3);
  return [
    whyItWaits(request3),
    h("h2", isAmount ? "amount" : "verdict", isAmount ? heading2 : kind ?? t("request")),
    isAmount && h("div", "soft", kind),
    only2 && h("div", "payee", payeeName(only2), address(only2.address), remarks(only2)),
    redWarnings(request3, text),
    amberWarnings(request3, text),
    value && hint(value),
    lines.filter((line) => line.kind === "allowance").map((line) => h("p", "", renderLine(line))),
    quoted2.length > 0 && pre(quoted2.join("\n")),
    payments3.length > 1 && paymentList(payments3),
    unsignedFacts(request3),
    facts(request3, text),
    request3.approval_expires < request3.expires && h("p", "", t("finalApproval", formatTime(request3.approval_expires))),
    request3.words && collapsible(
      t(request3.state === "approved" ? "approvalApprovedText" : "signedText"),
      pre(request3.text),
      h("p", "soft", t("compareFingerprint"), " ", code(request3.words))
    )
  ];
}

// src/approvals/approve.ts
var CLOCK_MARGIN_MS = 5 * 6e4;
async function approve(session, requests, statusArea, earlierProof) {
  if (requests.some(({ words }) => !words)) throw new Error(t("approvalTruncated"));
  const payloads = await Promise.all(requests.map((request3) => encodeVerdict(session, request3)));
  const proof = await sign(session, APPROVAL, payloads, earlierProof && [earlierProof.credential]);
  proof.assertions.unshift(...earlierProof?.assertions ?? []);
  if (proof.assertions.length < session.me.pages_needed) {
    const partial = {
      requests: requests.map(({ tenant, id, approval_expires }) => [tenant, id, approval_expires]),
      touch: proof
    };
    const remainingConsoles = Object.entries(session.me.pages).filter(
      ([, origin]) => !proof.assertions.some((item2) => parseClientData(item2).origin === origin)
    );
    const link2 = ([node, origin]) => h(
      "a",
      { class: "button", href: `${origin}/#confirm/${toBase64(utf8(JSON.stringify(partial)))}` },
      t("confirmAt", node)
    );
    return statusArea.show("warn", t("confirmElsewhere"), h("div", "row", remainingConsoles.map(link2)));
  }
  const { faults } = await send("say", payloads, proof);
  const failures = requests.flatMap(
    (request3, index) => faults[index] ? [`${summarize(request3)}: ${formatApiError(faults[index])}`] : []
  );
  if (failures.length > 0)
    return statusArea.show(
      "bad",
      t("approvedOf", requests.length - failures.length, requests.length),
      failures.map((message) => h("p", "", userText(message)))
    );
  const [only2] = requests.length === 1 ? requests : [];
  history.pushState(null, "", only2 ? linkTo(only2) : "#waiting");
  redraw(only2 ? t("youApproved") : t("approvedOf", requests.length, requests.length));
}
async function confirm(session, fragment) {
  const { requests: names, touch } = JSON.parse(new TextDecoder().decode(fromBase64(fragment)));
  const requests = [];
  for (const [tenant, id, expires] of names.slice(0, BATCH_MAX)) {
    const { pending } = await call("request", { tenant, id });
    if (!pending) return h("p", "warn", t("NOT_WAITING"));
    if (expires !== void 0 && pending.approval_expires < pending.expires)
      pending.approval_expires = Math.min(expires, pending.approval_expires + CLOCK_MARGIN_MS);
    requests.push(pending);
  }
  const challenge = toBase64(
    await challengeOf(APPROVAL, await Promise.all(requests.map((request3) => encodeVerdict(session, request3))))
  );
  const isSame = touch.assertions.every((item2) => parseClientData(item2).challenge === challenge);
  const statusArea = new StatusArea();
  return [
    h("p", isSame ? "warn" : "bad", t(isSame ? "readAgain" : "consolesDiffer")),
    requests.map((request3) => h("article", "card pending", renderPending(request3))),
    isSame && statusArea.button(t("approve"), "primary", () => approve(session, requests, statusArea, touch)),
    statusArea.element
  ];
}

// src/approvals/detail.ts
var REASON_MAX_BYTES = 256;
async function reject(session, request3, reason) {
  if (utf8(reason).length > REASON_MAX_BYTES) throw new Error(t("approvalReasonTooLong"));
  const payloads = [await encodeVerdict(session, request3, reason)];
  const proof = await sign(session, APPROVAL, payloads);
  const { faults } = await send("say", payloads, proof);
  if (faults[0]) throw new ApiError(faults[0]);
  history.pushState(null, "", linkTo(request3));
  redraw(t("approvalRejected"));
}
function decision(session, request3) {
  const approval = new StatusArea();
  const rejection = new StatusArea();
  const reason = h("input", { required: "" });
  const { person } = session.me;
  const isAsked = request3.state === "waiting" && request3.asked.includes(person);
  const canApprove = isAsked && !request3.approved.includes(person);
  const open = h("button", { type: "button", class: "danger" }, t("approvalReject"));
  const back = h("button", { type: "button" }, t("approvalBack"));
  const approveButton = approval.button(t("approve"), "primary", () => approve(session, [request3], approval));
  const bar = h(
    "div",
    canApprove ? "decision" : "",
    h("div", "row", canApprove && approveButton, open),
    approval.element
  );
  const form = rejection.form(
    [field(t("approvalReason"), reason, "wide")],
    t("approvalRejectNow"),
    "danger",
    () => reject(session, request3, reason.value)
  );
  form.append(back);
  const panel = h("div", { hidden: "" }, notice("bad", t("approvalRejectIsFinal")), form, rejection.element);
  const setRejecting = (isRejecting) => {
    [bar.hidden, panel.hidden] = [isRejecting, !isRejecting];
    panel.closest("main")?.toggleAttribute("data-in-use", isRejecting);
    (isRejecting ? reason : open).focus();
    if (isRejecting) panel.scrollIntoView({ block: "nearest" });
  };
  open.onclick = () => setRejecting(true);
  back.onclick = () => setRejecting(false);
  return [bar, panel];
}
function cancelForm(session, request3) {
  const statusArea = new StatusArea();
  const cancel = async () => {
    const payloads = [cancellation(session, request3)];
    await send("cancel", payloads, await sign(session, CANCELLATION, payloads));
    redraw(t("approvalCancelled"));
  };
  return collapsible(
    t("approvalCancel"),
    h("p", "", t("approvalCancelIsFinal")),
    statusArea.button(t("approvalCancelNow"), "danger", cancel),
    statusArea.element
  );
}
function pendingDetail(session, request3) {
  const { person, clients } = session.me;
  const isApprover = request3.asked.includes(person) || request3.may_reject;
  const operates = clients.some(({ id }) => id === request3.client);
  return h(
    "article",
    "card pending",
    renderPending(request3),
    request3.state === "approved" && notice("warn", t("approvalNotSigned"), t("sentenceGap"), tryTranslate(request3.reason) ?? request3.reason),
    !isApprover && h("p", "soft", t(operates ? "approvalYouOperate" : "approvalNotApprover")),
    operates && cancelForm(session, request3),
    isApprover && decision(session, request3)
  );
}

// src/text/coded/bitcoin.ts
var bitcoin2 = {
  BadPsbt: "{part}{fault}",
  "PsbtFault.Magic": "内容不以字节 psbt 和 0xff 开头；请先解码 Base64 或十六进制",
  "PsbtFault.TooLarge": "文件超过 {max} MiB（可容纳 500 个前序交易为 30 KB 的输入）；请减少每笔交易的输入，或删除前序交易的见证数据",
  "PsbtFault.TooLargeForEdition": "文件超过 {max} MiB；请减少每笔交易的输入，或使用 edition = 3 的策略包（允许 {later_max} MiB）",
  "PsbtFault.NeedsEditionThree": "{what}需要 edition = 3 的策略包",
  "PsbtFault.TooManyRecords": "文件的记录或派生路径过多，超出任何钱包所需；请减少每笔交易的收款方",
  "PsbtFault.Truncated": "文件被截断，或长度字段有误；请重新导出",
  "PsbtFault.TrailingBytes": "末尾有 {count} 个多余字节；请重新导出，不要用文本编辑器保存二进制文件",
  "PsbtFault.Duplicate": "类型为 0x{kind} 的字段出现了两次",
  "PsbtFault.Field": "类型为 0x{kind} 的字段不符合 BIP-174、BIP-370 或 BIP-371 对此 PSBT 版本的规定",
  "PsbtFault.Missing": "缺少类型为 0x{kind} 的字段",
  "PsbtFault.Version": "不支持版本 {version}；请使用版本 0 或 2",
  "PsbtFault.Unsupported": "含有不支持的字段：{what}",
  "PsbtFault.Empty": "交易至少需要一个输入和一个输出",
  "PsbtFault.TooManyInputs": "有 {count} 个输入，但比特币节点转发的交易最多容纳 1738 个 P2TR、1469 个 P2WPKH、1098 个 P2SH-P2WPKH 或 675 个 P2PKH 输入；请拆分为多笔交易",
  "PsbtFault.TooManyInputsForEdition": "有 {count} 个输入，但上限为 {SIGNATURES_MAX}；请拆分为多笔交易，或使用 edition = 3 的策略包（上限与比特币节点的转发上限相同）",
  "PsbtFault.TooHeavyUnsigned": "交易超过比特币节点的转发上限 {max} 虚拟字节（约 3200 个 P2WPKH 输出或 1469 个 P2WPKH 输入）；请拆分为多笔交易",
  "PsbtFault.TooHeavy": "签名后的交易将有 {virtual_bytes} 虚拟字节，但比特币节点对{what}的转发上限为 {max}：输出不变时，{inputs} 个输入中只能容纳前 {fit} 个；请拆分为多笔交易",
  "PsbtFault.TooSmall": "交易不含见证数据时不足 {BASE_BYTES_MIN} 字节，比特币节点不会转发；请添加一个输出",
  "PsbtFault.ParentVersion": "它花费版本 {parent} 交易的锚点输出，而两笔交易都是或都不是版本 3 时，比特币节点才会转发；请使用版本 {parent}",
  "PsbtFault.TransactionVersion": "交易版本为 {version}；比特币节点只转发版本 1 至 3",
  "PsbtFault.LockTimes": "部分输入要求按区块高度锁定，另一些要求按时间锁定（BIP-370）",
  "PsbtFault.DuplicateInput": "它与前面的输入花费同一个 UTXO；请删除重复的输入",
  "PsbtFault.Amount": "有金额超过 2100 万比特币，或有输入金额为零且没有普通的前序交易",
  "PsbtFault.Overspent": "输出总额大于输入总额",
  "PsbtFault.Final": "已经最终化；请发送钱包最终化之前的 PSBT",
  "PsbtFault.PayJoin": "输入 {input} 属于他人：不签署 PayJoin；请发送原始付款",
  "PsbtFault.OnlyAnchors": "所有输入都是无需签名的锚点输出；请添加此密钥的 UTXO 来支付手续费",
  "PsbtFault.MissingUtxo": "缺少 UTXO 的金额；请让钱包添加前序交易（non_witness_utxo）",
  "PsbtFault.UnprovenAmount": "缺少前序交易（non_witness_utxo），虚假金额可能使资金被当作手续费耗尽；请让钱包添加（Bitcoin Core：utxoupdatepsbt）",
  "PsbtFault.TxidMismatch": "前序交易不是此输入花费的交易：ID 不同",
  "PsbtFault.NoSuchOutput": "它花费前序交易的输出 {index}，但该交易只有 {outputs} 个输出",
  "PsbtFault.UtxoMismatch": "witness_utxo 与前序交易中的金额或脚本不符",
  "PsbtFault.ScriptMismatch": "赎回脚本或见证脚本缺失，或不是锁定该 UTXO 的脚本；请让钱包添加 redeemScript（P2SH）和 witnessScript（P2WSH）",
  "PsbtFault.UnknownScript": "只签署使用压缩公钥的 P2WPKH、P2SH-P2WPKH、P2PKH、P2TR 或普通多签脚本，而它不是；请删除此输入",
  "PsbtFault.Sighash": "它要求签名哈希类型 0x{kind}，他人可借此事后修改交易；只签署 SIGHASH_ALL 和 SIGHASH_DEFAULT",
  "PsbtFault.CosignerSignature": "共同签名者的签名未通过 SIGHASH_ALL 验证；它可能针对修改前的交易",
  "PsbtFault.FalseChange": "它被标记为此密钥的找零，但付给的脚本不属于此密钥；{advice}",
  "PsbtFault.LostChange": "此输出付给此密钥的路径 {path:code}，账户 {account:code} 的钱包无法发现它：找零应付给 {account:code}/1/i，i 最大为 {INDEX_MAX}。如果资金属于其他账户，请将该账户作为请求的路径。如需付给此路径，请使用 edition = 3 的策略包，并在 wallets.toml 中声明该路径或调高 max_index",
  "PsbtFault.Dust": "{amount} 聪属于粉尘，只有作为零手续费交易的唯一粉尘输出，比特币节点才会转发；请至少支付 {min}",
  "PsbtFault.Burn": "它在 OP_RETURN 输出中销毁 {amount} 聪",
  "PsbtFault.NoReplacement": "它没有花费被替换交易的 UTXO {coin:code}，两笔交易可能都上链；请保留原交易的全部输入",
  "ForeignCoin.Scheme": "签名方案为 {scheme} 的密钥不能花费此类 UTXO：Taproot UTXO 需要 Taproot 密钥，其余需要 ECDSA 密钥。请为每个密钥单独构建交易",
  "ForeignCoin.NoChildren": "UTXO 不在此密钥的地址上，而 HSM 密钥没有子密钥；请只花费它自己的 UTXO",
  "ForeignCoin.NoKeyPath": "输入没有派生路径：请添加 {field}，或用 --path 指定 UTXO 地址的路径。如果它属于他人，请删除此输入",
  "ForeignCoin.OtherAccount": "UTXO 位于此密钥的路径 {path:code}，不在请求的路径 {account:code} 之下；请用 --path 指定包含所有输入的路径，或删除此输入",
  "ForeignCoin.OtherScript": "其派生路径指向此密钥的 {path:code}，但 UTXO 并非由该密钥锁定；请更正路径，带脚本的 Taproot UTXO 请添加 tapMerkleRoot",
  "ForeignCoin.WrongPath": "其派生路径带有此密钥的指纹，但按该路径派生不出所声明的公钥；请更正路径。如果路径从密钥下的账户算起，请用 --path 指定该账户",
  "ForeignCoin.OtherKey": "UTXO 属于其他密钥：其派生路径的指纹为 {stated:code}，而此密钥为 {own}。请用带有此密钥描述符的钱包，只花费此密钥的 UTXO。密钥下的账户请用 --path 指定",
  "psbt.new_change_type": "找零使用各输入都没有的地址类型",
  "psbt.ecdsa_change": "ECDSA 密钥不能花费 Taproot 输出，找零请用 P2WPKH、P2SH-P2WPKH 或 P2PKH",
  "psbt.taproot_change": "Taproot 密钥只能花费 Taproot 输出，找零请用 P2TR",
  "psbt.taproot_path": "请更正其 tapBip32Derivation，且找零不要带脚本树",
  "psbt.multisig_path": "请更正其 bip32Derivation；多签还需添加 witnessScript 和 redeemScript（如有）",
  "psbt.change_path": "请更正其 bip32Derivation，并检查构建 PSBT 的钱包",
  "psbt.input": "输入 {index}：",
  "psbt.output": "输出 {index}：",
  "psbt.anchor_input": "花费锚点输出",
  "psbt.silent_payments": "静默支付（BIP-375）",
  "psbt.musig": "MuSig2（BIP-373）",
  "psbt.message": "交易形式的消息（BIP-322）",
  "psbt.empty_input": "花费锚点输出或其他零金额输出",
  "psbt.transaction": "交易",
  "psbt.truc_child": "花费未确认锚点输出的版本 3 交易",
  "psbt.truc": "版本 3 交易",
  "psbt.free_dust": "零手续费交易中的锚点输出或其他粉尘"
};

// src/text/coded/changes.ts
var changes2 = {
  "change.batch_contract": "{chain:code} 上的 {kind} 合约 {address:code}",
  "change.added": "新增",
  "change.removed": "移除",
  "change.assets": "资产或其小数位数有变更",
  "change.contracts": "合约或其 ABI 有变更",
  "change.time_lock": "时间锁由 {from:duration}改为 {to:duration}",
  "change.validity": "最长有效期由 {from:duration}改为 {to:duration}",
  "change.edition": "策略格式由第 {from} 版改为第 {to} 版，这会影响请求的解析、限额计算和显示方式",
  "change.aliases": "付款不再按以下其他账户标识检查：{accounts:code}",
  "change.banks": "规则中出现的 BIC 有变更，这会改变 `context.payment.banks`",
  "change.native_engine": "门限 ECDSA 由旧引擎切换到原生引擎；此变更无法撤销；密钥、地址和备份保持有效",
  "change.legacy_engine": "门限 ECDSA 由原生引擎切换到旧引擎",
  "change.batch_removed": "不再解析经由 {entry} 的批量交易",
  "change.batch_added": "经由 {entry} 的批量交易将解析为付款",
  "change.network": "密钥 {key} 的网络或网络设置有变更",
  "change.paths": "密钥 {key} 的资金库路径或充值路径有变更",
  "change.provider_added": "新增",
  "change.provider_removed": "移除",
  "change.provider_narrowed": "密钥或模型减少",
  "change.provider_changed": "密钥、模型、评分或结论有变更",
  "change.provider": "风控服务商 {name}：{description}",
  "change.in_file": "{file}：{description}",
  "change.of_item": "{file} {item}：{description}",
  "change.right": "{client} 的{action:term}权",
  "change.revokes": "{change}；可能收回以下权限：{rights}",
  "change.more": "……",
  "change.route": "令牌域 {domain} 的银行卡数据将发往 {url:code}",
  "change.route_long_field": "{to}；客户端会收到长字段 {name:code}（最多 {bytes} 字节）",
  "change.recipient": "导出的数据将加密给 {key}",
  "change.destination_removed": "移除一个{kind:term}",
  "change.destination_added": "新增一个{kind:term}：{to}",
  "change.destination_changed": "{kind:term}有变更：{to}",
  "change.protection_lost": "规则将拒绝此前允许的冻结或否决",
  "change.entries": "{verb} {count} 项：{shown:code}",
  "change.named_entry": "{address:code}（{name:name}）",
  "limit.currency": "限额的货币已更改，将重新计数",
  "limit.counts_asked": "限额也计入主动申请审批的请求",
  "limit.skips_asked": "限额不再计入主动申请审批的请求",
  "price.read": "{change}，且有规则读取价值",
  "price.currency": "计价货币改为 {to}",
  "price.file_removed": "移除所有价格",
  "price.added": "新增价格",
  "price.converted": "价格改用另一种货币",
  "price.removed": "移除价格",
  "price.higher": "价格上调",
  "price.lower": "价格下调",
  "rule.opens_limit": "该允许规则新增了审批要求，因此主动申请审批的请求可以不受带 `unless_approval_asked` 的限额约束",
  "rule.changed": "规则的效果、范围或条件有变更",
  "rule.permit_added": "新增一条允许规则",
  "rule.forbid_added": "新增一条禁止规则",
  "rule.window": "审批时限由 {from:duration}改为 {to:duration}",
  "rule.client_forbid_removed": "删除一条禁止规则，它仅适用于一并移除的客户端 {client}",
  "rule.client_permit_removed": "删除一条允许规则，它仅适用于一并移除的客户端 {client}",
  "rule.forbid_removed": "删除一条禁止规则",
  "rule.fallible_removed": "删除一条求值可能出错的允许规则，而求值出错会使请求被拒绝",
  "rule.permit_removed": "删除一条允许规则",
  "rule.no_approvals": "无需审批",
  "rule.quorum": "{group} 组 {needed} 人",
  "rule.approvals": "所需审批由“{from}”改为“{to}”",
  "limit.renamed": "限额换用新的 ID，因而重新开始计数",
  "limit.grouping": "限额改按其他字段统计，因而重新开始计数",
  "limit.smaller_unit": "限额改用更小的单位统计，因而重新开始计数",
  "limit.symbol": "某项资产改用其他符号，该资产因而重新开始计数",
  "limit.account_form": "新版策略格式对部分银行账户的识别方式不同，这些收款方因而重新开始计数",
  "limit.removed_with_client": "删除一项限额，它仅适用于一并移除的客户端 {client}",
  "limit.removed_with_route": "删除一项限额，它仅适用于一并移除的路由",
  "limit.removed": "删除一项限额",
  "limit.added": "新增一项限额",
  "limit.larger_unit": "限额改用更大的单位统计；使用中的额度将暂时不可用，最长为一个时间窗口，除非为该限额换用新的 ID 并重新开始计数",
  "limit.lower": "限额降低",
  "limit.higher": "限额提高",
  "limit.longer": "限额的时间窗口变长；除非为该限额换用新的 ID，否则使用中的额度将暂时不可用，最长为新旧窗口之差",
  "limit.changed": "限额的范围或时间窗口有变更",
  "payee.named": "{address:code} 命名为“{name:name}”",
  "payee.unnamed": "{address:code} 不再有名称",
  "payee.names": "收款方名称变更：{texts:clauses}",
  "payee.address_added": "收款方“{name:name}”新增地址 {to:code}",
  "payee.address_changed": "收款方“{name:name}”的地址由 {from:code} 改为 {to:code}",
  "payee.more": "另有 {unreported} 个收款方的地址将变更",
  "person.removed": "移除此用户",
  "person.added": "新增此用户",
  "person.operates": "开始操作客户端 {clients}，因而不能批准其请求",
  "person.protects": "{description}，但可以其身份冻结、解冻、否决和取消",
  "person.stops_operating": "不再操作客户端 {clients}，因而可以批准其请求",
  "person.key_removed": "移除密钥 {key:code}",
  "person.key_added": "新增密钥 {key:code}",
  "group.removed": "删除此审批组",
  "group.added": "新增审批组，成员：{names}",
  "group.now": "现在",
  "group.no_longer": "不再",
  "group.device_bound": "此审批组{verb}要求使用设备绑定的通行密钥",
  "group.left": "移出审批组：{names}",
  "group.joined": "加入审批组：{names}",
  "group.unbound": "{description}；此后 {names} 可用可同步的通行密钥审批或签署策略包",
  "admin.removed": "移除此管理员",
  "admin.added": "新增此管理员",
  "admin.unset": "“未设置”",
  "admin.needed": "须签署的管理员人数由 {from} 改为 {to}",
  "console.still_signs": "时间锁结束前，该通行密钥仍然有效。如需立即禁止它审批和签署策略包，请先提交一个策略包，为它设置 `admin = false`，并将该用户移出所有审批组",
  "console.rp_id": "`rp_id` 由 {from} 改为 {to}",
  "console.needed": "通行密钥审批所需的控制台数量由 {before} 改为 {after}",
  "console.url": "{verb}控制台地址 {url:code}",
  "console.synced": "可同步",
  "console.device_bound": "设备绑定",
  "console.admin": "（可签署策略包）",
  "console.passkey": "{verb}{kind}的通行密钥“{label:quoted}”{admin_note}；指纹：{words}",
  "console.with_advice": "{text}；{STILL_SIGNS}",
  "console.view": "{verb}查看权限：{view}",
  "view.keys": "（仅限密钥 {keys}）",
  "view.all_tenants": "所有租户的请求{keys}",
  "view.tenants": "租户 {tenants} 的请求{keys}",
  "view.rules": "策略页面",
  "view.nodes": "运维页面",
  "view.and": "{first}，以及{next}",
  "view.sees": "{group} 组可查看{seen}",
  "client.removed": "移除此客户端（{client}）",
  "client.added": "新增此客户端（{client}）",
  "client.no_groups": "无",
  "client.summary": "租户：{tenant}；组：{groups}",
  "client.tenant": "客户端由租户 {from} 移至租户 {tenant}",
  "client.intent_key": "客户端的请求签名密钥有变更",
  "client.tls_removed": "移除 TLS 密钥 {key:code}",
  "client.tls_added": "新增 TLS 密钥 {key:code}",
  "client.leaves": "客户端退出 {group} 组",
  "client.joins": "客户端加入 {group} 组",
  "node.removed": "移除此节点",
  "node.added": "新增此节点",
  "node.replaced": "更换此节点的机器",
  "node.changed": "节点的地址、角色或 TLS 密钥有变更",
  "node.tolerance": "投票的容错设置有变更",
  "node.key_lost": "声明此密钥已丢失",
  "node.cluster": "集群的名称、节点顺序或以往的投票节点有变更",
  "ceremony.removed": "密钥 {key} 不再需要仪式，可签署规则允许的任何内容",
  "ceremony.opened": "仪式结束前，密钥 {key} 只能签署试签消息",
  "ceremony.added_closed": "密钥 {key} 只有确为这场已结束仪式的密钥时才能签名",
  "ceremony.closed": "密钥 {key} 的仪式结束，该密钥可签署规则允许的任何内容",
  "ceremony.closed_otherwise": "密钥 {key} 的仪式结束，【但所用的是另一份脚本】，该密钥可签署规则允许的任何内容",
  "ceremony.script": "密钥 {key} 尚未结束的仪式改用另一份脚本",
  "ceremony.reopened": "密钥 {key} 的仪式重新开始，原有的仪式记录作废",
  "ceremony.changed": "密钥 {key} 的仪式脚本、仪式记录或密钥标识有变更",
  "recipient.until": "，有效期至 {time:code}",
  "recipient.key": "OpenPGP 密钥 {key:code}（用于令牌域 {domain}{until}）"
};

// src/text/coded/content.ts
var content = {
  "ChainError.Empty": "内容为空",
  "ChainError.TxType": "内容以 0x{first_byte} 开头，不是已知的交易类型；请构建 EIP-1559（0x02）、EIP-2930（0x01）或传统 EIP-155 交易",
  "ChainError.TxTooLarge": "交易有 {bytes} 字节，但链的转发上限为 {EVM_TRANSACTION_MAX_BYTES}（签名前）；请拆分批量交易：最多容纳 {BATCH_PAYMENTS_MAX} 笔原生币或 ERC-20 代币转账",
  "ChainError.TypedDataTooLarge": "结构化数据有 {bytes} 字节，但上限为 {DISPLAY_MAX_BYTES}，Safe 交易或用户操作可另带 {SIGNED_MAX_BYTES} 字节的调用数据；请拆分批量交易：最多容纳 {BATCH_PAYMENTS_MAX} 笔原生币或 ERC-20 代币转账",
  "ChainError.GasLimit": "Gas 上限为 {gas_limit}，但链 ID {chain_id} 最多接受 {GAS_LIMIT_MAX}（EIP-7825）；请使用链的 Gas 估算值，并拆分超出的批量交易",
  "ChainError.NoReplayProtection": "不带 EIP-155 的传统交易可在任何链上重放，不予签署；请添加链 ID，或构建 EIP-1559 交易（类型 0x02）",
  "ChainError.TxFields": "内容的 RLP 字段与该类型的未签名交易不符：EIP-1559 为九个，EIP-2930 为八个，传统交易为六个加链 ID 和两个零；请检查它是否已签名",
  "ChainError.TxNotCanonical": "交易不是规范的 RLP 编码，或末尾有多余字节",
  "ChainError.ChainMismatch": "内容针对链 ID {chain_id:code}，但请求指定的链是 {intent:code}",
  "ChainError.KeyScheme": "签名方案为 {scheme} 的密钥不能为 EVM 链签名；请使用签名方案为 ecdsa-secp256k1 的密钥",
  "ChainError.HsmKeyScheme": "签名方案为 {scheme} 的 HSM 密钥不能为 EVM 链签名；请使用签名方案为 ecdsa-secp256k1 的密钥",
  "ChainError.TooLargeForEd25519": "Ed25519 密钥只能签署不超过 64 KiB 的文件；请使用签署文件哈希的 ECDSA 或 RSA 密钥",
  "ChainError.HsmPath": "HSM 密钥不支持派生；请使用路径 m",
  "ChainError.RawNeedsHsm": "签署原始摘要的密钥，用途必须是 raw，且位于 HSM 中或签名方案为 schnorr-secp256k1-taproot",
  "ChainError.RawOutput": "Taproot 密钥的原始摘要必须为 32 字节且不全为零；输出带脚本时，其后须附 32 字节的默克尔根",
  "ChainError.RawDigest": "原始摘要必须为 32 字节且不全为零",
  "ChainError.Pkcs1Digest": "PKCS#1 v1.5 密钥的原始摘要必须为 32、48 或 64 字节且不全为零",
  "ChainError.P384Digest": "ecdsa-p384 密钥的原始摘要必须为 32 或 48 字节且不全为零",
  "ChainError.RawList": "内容不是有效的 RawDigestList：{value:english}",
  "ChainError.ListNeedsEdition": "一个请求包含多个摘要需要 edition = 2 的策略包；在此之前，每个请求请只发送一个摘要",
  "ChainError.Entry": "摘要 {number}：{why}",
  "ChainError.TooManySignatures": "请求需要 {count} 个签名，但上限为 {max}；请拆分为多个请求",
  "ChainError.OutsideAccount": "派生路径 {path:code} 不在请求的路径 {account:code} 之下",
  "ChainError.UnpaidReceiver": "交易没有向收款路径 {path:code} 的地址 {address:code} 付款；请更正路径（--to-path）或交易",
  "ChainError.MessageForChain": "请求指定了链，但内容是消息；请将链留空",
  "ChainError.SolanaTransaction": "内容是 Solana 交易，签名可能转走密钥的资金；请用交易签名密钥将其作为交易签署",
  "ChainError.PaymentForChain": "请求指定了链，但内容是付款文件；请将链留空",
  "ChainError.Payment": "付款文件：{value}",
  "ChainError.TypedData": "结构化数据：{value:english}",
  "ChainError.Psbt": "PSBT：{value}",
  "ChainError.Solana": "Solana：{value}",
  "ChainError.Tron": "Tron：{value}",
  "ChainError.WalletNeedsEdition": "比特币和 Solana 需要 edition = 2 的策略包",
  "ChainError.NeedsEditionThree": "Tron、收款路径、BIP-137 消息、测试消息和 JWT 需要 edition = 3 的策略包",
  "ChainError.Bip137Scheme": "BIP-137 需要签名方案为 ecdsa-secp256k1 的密钥，且不支持 Taproot 地址；请用 BIP-322 消息证明 Taproot 地址",
  "ChainError.TrialNeedsThreshold": "只有门限密钥能签署测试消息",
  "ChainError.Trial": "测试消息需要 32 字节的仪式 ID，且不能带链或派生路径",
  "ChainError.JwtAlgorithm": "令牌的 alg 为 {given}，但密钥使用 {key} 签名",
  "ChainError.JwtNeedsHsm": "只有用途为 jwt 的 HSM 密钥能签署 JWT",
  "ChainError.Network": "请求指定的链 {given:code} 不是 {main} 网络；主网是 {id:code}",
  "ChainError.WalletScheme": "{main} 需要签名方案为 {schemes} 的密钥",
  "ChainError.NeedsWallet": "解析比特币和 Solana 内容需要密钥的地址，因此必须连同密钥一起读取；这是程序缺陷",
  "ChainError.StraySignature": "签名与内容不符：它针对其他字节，或由其他密钥生成；这是程序缺陷",
  "ChainError.Address": "{given:code} 不是 EVM 地址：{why:english}",
  "ChainError.PublicKey": "公钥不是 secp256k1 的 SEC1 点",
  "ChainError.Signature": "r、s 或恢复 ID 超出范围，或 s 为高位值（EIP-2）",
  "scheme.name": "{name}",
  "scheme.either": "{first} 或 {second}",
  "UnsupportedType.Blob": "不签署带 blob 的交易（EIP-4844，类型 0x03）；请用其他钱包发布 blob",
  "UnsupportedType.SetCode": "不签署委托账户的交易（EIP-7702，类型 0x04）：受托代码可转走账户的全部资产；批量付款请使用 Disperse、Safe 或 ERC-4337 账户",
  "UnsupportedType.Authorization": "不签署委托账户的授权（EIP-7702，前缀 0x05）：受托代码可转走账户的全部资产；批量付款请使用 Disperse、Safe 或 ERC-4337 账户",
  "UnsupportedType.Arbitrum": "不签署 Arbitrum 的充值、可重试和内部交易（类型 0x64 至 0x6a）：它们由链创建；请签署对父链上 Arbitrum Inbox 合约的调用",
  "UnsupportedType.ZkSync": "不签署 ZKsync 的 EIP-712 交易（类型 0x71），因此不支持代付和工厂依赖；密钥可签署该链的普通交易，手续费由自己的账户支付",
  "UnsupportedType.Tempo": "不签署 Tempo 交易（类型 0x76），因此不支持其调用列表、手续费代币和代付；密钥可签署该链的普通交易，每笔一个调用",
  "UnsupportedType.Celo": "不签署 Celo 的手续费币种交易（CIP-64，类型 0x7b；CIP-42，类型 0x7c）；密钥只能签署以 CELO 支付手续费的交易，账户须持有 CELO",
  "UnsupportedType.Deposit": "不签署 OP Stack 充值交易（类型 0x7e）：它们由链创建；请签署对父链上跨链桥合约的调用",
  "NotReadable.Digest": "32 字节的内容可能是摘要",
  "NotReadable.NotUtf8": "不是 UTF-8（第 {at} 字节为 0x{byte}）",
  "NotReadable.Wide": "不是 UTF-8，而是 UTF-16 或 UTF-32",
  "NotReadable.Control": "含有控制字符（第 {at} 字节为 U+{code}）",
  "NotReadable.Transaction": "{chains} 链会把它当作交易，并把签名当作发送该交易的授权",
  "message.change_length": "请增加或删除一个词",
  "message.save_as_utf8": "请保存为 UTF-8",
  "message.remove_controls": "请删除这些字符",
  "message.not_signed": "不签署此类链的交易",
  "BadSolana.Content": "内容不是有效的 protobuf SolanaTransaction：{value:english}",
  "BadSolana.Unreadable": "内容不是含签名不超过 {TRANSACTION_MAX_BYTES} 字节（版本 1 为 {MAX_BYTES} 字节）的交易或消息；可能被截断，或末尾有多余字节",
  "BadSolana.VersionOne": "版本 1 的消息（SIMD-0385）需要第 5 版策略格式；请构建传统或版本 0 的消息",
  "BadSolana.InvalidVersionOne": "版本 1 的消息含有未知或无效的设置、无效的账户索引，或超过 {SIGNERS_MAX} 个签名者、{ACCOUNTS_MAX} 个账户或 {INSTRUCTIONS_MAX} 条指令",
  "BadSolana.DuplicateAccount": "消息重复列出了账户 {account:code}",
  "BadSolana.InvalidSignature": "{signer:code} 的签名未通过验证；它可能针对修改前的交易",
  "BadSolana.Address": "{given:code} 不是有效的 Solana 地址：必须是 Base58 编码的 32 字节，区分大小写",
  "BadSolana.NotASigner": "密钥在路径 {path:code} 的地址 {address:code} 不是交易的签名者；请用 --signer 指定签名路径，用 --to-path 指定仅收款的路径",
  "BadSolana.PayeeMismatch": "交易既未向请求指定的收款方 {payee:code} 的关联代币账户转账，也未创建该账户",
  "BadSolana.NotText": "链下消息必须是小于 64 KiB 的 UTF-8 文本",
  "BadTron.Unreadable": "内容不是交易的 protobuf raw_data；可能被截断，或是 JSON、十六进制或完整的 Transaction：请发送 raw_data_hex 的字节",
  "BadTron.NotCanonical": "{message:code} 含有未知字段、未使用的字段（auths、scripts、provider、ContractName），或字段重复、顺序有误；请用 Tron 库构建交易",
  "BadTron.ContractCount": "交易有 {count} 个合约，但 Tron 只接受一个；请为每个合约单独构建交易",
  "BadTron.TypeMismatch": "合约类型为 {number:code}，与其类型 URL {url:code} 不符",
  "BadTron.ReferenceBlock": "交易需要近期的引用区块：2 字节的 ref_block_bytes 和 8 字节的 ref_block_hash",
  "BadTron.Field": "{field} 必须是{want}",
  "BadTron.TooLarge": "{what}有 {bytes} 字节，但上限为 {max}",
  "BadTron.NotOwner": "交易的所有者是 {owner:code}，但密钥在路径 {path:code} 的地址是 {address:code}；请指定所有者的路径（--path）。不支持作为多签账户的签名者为其他账户签名",
  "BadTron.Address": "{given:code} 不是 Tron 地址：应为以 T 开头、带校验和的 34 个字符，区分大小写",
  "BadTron.Message": "只签署交易，不签署消息",
  "BadTron.Disguised": "消息是一笔交易，签名可能转走密钥的资金；请用交易签名密钥将其作为交易签署",
  "BadTron.AlreadySigned": "交易已有签名；不支持多签账户",
  "BadTron.HexMismatch": "`raw_data` 与 `raw_data_hex` 不是同一笔交易；每次修改后请重新构建交易",
  "BadTron.IdMismatch": "`txID` 不是此交易的 ID {id:code}；每次修改后请重新构建交易。用 tronpy 离线构建时，ID 不含附言和 `Permission_id`：此时请将 `txID` 设为该值",
  "BadTron.OtherTransaction": "已签名的交易不是所提交的交易",
  "tron.address": "以 0x41 开头的 21 字节地址",
  "tron.one_trx": "不小于 1000000（1 TRX）的数",
  "tron.resource": " BANDWIDTH 或 ENERGY",
  "tron.other_account": " owner_address 以外的账户",
  "tron.file": "文件",
  "tron.one_contract": "只含一个合约的列表",
  "tron.bool": " `true` 或 `false`",
  "tron.object": " JSON 对象",
  "tron.text": "文本",
  "tron.hex": "每字节两位的十六进制数",
  "tron.number": "其类型范围内的整数",
  "tron.any_address": "十六进制地址，或校验和正确的 Base58 地址",
  "tron.any_resource": " BANDWIDTH、ENERGY 或 TRON_POWER",
  "tron.raw_data": "`raw_data` ",
  "tron.memo": "附言",
  "tron.positive": "正数",
  "tron.not_negative": "非负数",
  "jwt.algorithm": "alg 必须是 ES256、ES384、RS256 或 PS256",
  "jwt.text": "iss、sub、typ 和 kid 必须是 1 至 512 字节且不含控制字符的字符串",
  "jwt.audience": "aud 必须是一个字符串或 1 至 16 个字符串的列表，每个为 1 至 512 字节且不含控制字符",
  "jwt.times": "iat 和 exp 必须是 1970 年起的整数秒，且 exp 必须晚于 iat",
  "jwt.malformed": "内容必须是规范编码的 JwtBody，带有与 alg 相符的摘要",
  "jwt.too_many_claims": "除 iss、aud、sub、iat、exp 和 jti 外，令牌最多有 64 个声明",
  "jwt.claim_name": "声明的名称必须是 1 至 128 个 ASCII 字符，不含空格",
  "jwt.claim_case": "声明的名称不能与其他声明或 iss、aud、sub、iat、exp、jti 仅大小写不同",
  "jwt.unsorted": "其他声明的名称必须排序",
  "jwt.expiry_given": "声明中不能包含 exp；请改为指定令牌的有效时长",
  "jwt.duplicate_member": "JSON 对象不能有两个同名成员",
  "jwt.not_json": "头部和声明必须各是一个 UTF-8 编码的 JSON 对象",
  "jwt.too_long": "头部和声明经 Base64url 编码后不能超过 16384 字节",
  "jwt.encoding": "签名输入必须是以一个点号分隔的头部和声明，采用无填充的 Base64url 编码",
  "jwt.header": "头部只能包含 alg、typ、kid 和 x5t",
  "jwt.thumbprint": "x5t 必须是证书的 SHA-1 哈希，采用 Base64url 编码（27 个字符），而不是十六进制",
  "jwt.thumbprint_edition": "x5t 需要第 4 版策略格式",
  "jwt.id": "jti 必须是至少 22 个字符、含 128 个随机位的字符串"
};

// src/text/coded/denials.ts
var denials2 = {
  "denial.payee": "付给 {payee:code} 的款项",
  "denial.unlisted_contract": "{call:signed}，且 contracts.toml 未列出 {chain:code} 上的 {to:code}：请在其中添加该合约及包含此函数的 ABI，并为此调用添加规则",
  "denial.payment": "{payment}",
  "denial.hint": "提示：{hint:signed}",
  "denial.more": " 等",
  "denial.instructions": "交易包含 {names:code}{more}：{why:signed}",
  "denial.closed_account": "关闭代币账户会将其全部 SOL 转给 {to:code}，金额未知：请转给账户的所有者，或从充值路径转到资金库路径",
  "denial.approves_program": "带 @approvals 或读取 context.tx.to_program ",
  "denial.reads_program": "读取 context.tx.to_program ",
  "denial.program_payee": "收款方 {to:code} 没有私钥：如果它是代币账户，资金将丢失；如果它是程序地址，请用{rule}的规则允许此付款，或将地址列入 networks.toml 的 program_owners",
  "denial.numbered_payee": "第 {number} 笔付款，收款方 {payee:code}",
  "denial.no_network": "未指定的网络",
  "denial.other_network": "密钥 {key} 属于 {network:code}（networks.toml），而此请求针对 {requested_name}",
  "denial.blockhash": "其区块哈希会先过期：请使用持久 nonce 构建",
  "denial.expired": "交易已于 {time:time} 过期",
  "denial.expires_late": "交易于 {time:time} 过期，距今超过 24 小时：请设置更早的 expiration",
  "denial.expires_soon": "它将于 {time:time} 过期：请用更晚的 expiration 构建，最多 24 小时之后",
  "denial.no_time_to_approve": "交易需要审批，而{why}",
  "denial.decimals": "转账声明 {asset:code} 有 {stated} 位小数，而 assets.toml 中为 {listed} 位",
  "denial.unknown_owner": "代币账户 {to:code} 的所有者未知：请将其指定为请求的收款方（--payee）、让交易在账户不存在时创建它，或将其{list}",
  "denial.any_list": "加入名单",
  "denial.allow_list": "加入某条允许规则所要求的名单",
  "denial.unlisted_program": "收款方 {to:code} 没有私钥：如果它是代币账户，代币将丢失；如果它是程序地址，请将其列入 networks.toml 的 program_owners",
  "denial.lost_coins": "钱包将无法发现付给 {to:code} 的资金，因为{why}",
  "denial.fee_payer": "手续费支付方",
  "denial.nonce_authority": "nonce 授权方",
  "denial.unknown_sponsor": "{role} {account:code} 不在任何签名路径上：请指定其路径（--signer）；如果它属于第三方，请将其列入 networks.toml 的 sponsors",
  "denial.not_text": "消息不是可读文本：{why}；{advice}",
  "asset.coin": " {network:code} 的原生币",
  "asset.contract": "{kind} {contract:code} ",
  "asset.contract_on": " {network:code} 上的{kind} {contract:code} ",
  "asset.no_chain": "无法为{what}估值，因为 EIP-712 签名域未指定链",
  "asset.unlisted": "{what}不在 assets.toml 中",
  "asset.token": "代币合约",
  "asset.nft": " NFT 合约（items = true）",
  "fee.total": "手续费",
  "fee.lamports": "lamports",
  "fee.sun": "sun",
  "fee.too_high": "{what}为 {actual:code} {unit}，超过上限 {cap:code}（networks.toml 中的 {setting}）",
  "fee.satoshis": "聪",
  "fee.rate": "费率",
  "fee.satoshis_per_byte": "sat/vB",
  "fee.with_limit": "手续费（含 fee_limit）",
  "hint.beyond_range": "此密钥的地址 {path:code} 超出范围 {range:code}（止于 {end:code}）：请调高 {WALLETS} 中的 max_index",
  "hint.undeclared": "此密钥的地址 {path:code} 不在 {WALLETS} 的 treasury 或 deposits 路径中",
  "hint.nobody_to_ask": "请求申请了审批，但没有带 @approvals 的允许规则与之匹配",
  "hint.no_price": "有规则读取价值，而 prices.toml 中没有 {symbol:code} 的价格",
  "hint.no_value": "有规则读取价值，而金额或其资产未知",
  "hint.closed_account": "关闭的代币账户可能持有任意数量的 SOL，因此超出所有 SOL 归集限额：请改为将其 SOL 转给账户的所有者",
  "hint.not_a_sweep": "付给此密钥的资金库地址 {to:code} 的款项算作普通付款，因为它不来自 wallets.toml 中的充值路径",
  "hint.unnamed_treasury": "如果这是对充值地址 {from:code} 的归集，请将资金库的路径指定为收款路径（--to-path）",
  MissingAttestation: "需要风控服务商 {provider:code} 的评估：{why}",
  "InvalidAttestation.Absent": "请求未附带评估",
  "InvalidAttestation.UnknownProvider": "请求未附带其评估；附带的评估来自 {value:code}，而它未列入 sources.toml",
  "InvalidAttestation.Signature": "评估未由 sources.toml 中该服务商的任何密钥签名",
  "InvalidAttestation.OtherRequest": "评估针对的是其他请求",
  "InvalidAttestation.Model": "sources.toml 不允许其模型 {value:code}",
  "InvalidAttestation.Values": "其评分或结论缺失，或不被 sources.toml 允许",
  "InvalidAttestation.Expired": "评估已于 {value:time} 过期"
};

// src/text/coded/drafts.ts
var drafts = {
  "review.no_unfreeze": "无人能够解冻：冻结将一直持续，直到更正此问题的策略包度过时间锁；请允许某个客户端执行 `unfreeze`，并确保它能获得所需的审批",
  "review.no_spare_console": "只要失去一个控制台或其节点，管理员就无法更改策略，连替换该节点也做不到；请在 `console.toml` 中再添加一个控制台",
  "review.no_permit": "没有任何允许规则：所有请求都将被拒绝",
  "review.unbounded_fee": "允许规则 {id:code} 未限制手续费（`context.tx.fee`）：除非有禁止规则加以限制，否则密钥的资金可能全部耗在手续费上",
  "review.admin_minority": "{admins} 名管理员中有 {needed} 名即可签署策略包：他们可以立即移除其他管理员，反之亦然；请要求半数以上签署",
  "review.empty_list": "名单 {name:code} 为空：其中没有任何地址",
  "review.example_keys": "有 {example_key_count} 个审批人或管理员密钥来自示例策略包：任何人都能用它们签名",
  "review.solana_key": "Solana 密钥 {key:code} ",
  "review.solana_main": "Solana 主网",
  "review.rent": "{subject}未设置 `rent_per_byte`：规则和限额计入的租金可能只有实际的十分之一；请在 `networks.toml` 中为密钥设置该网络的价格",
  "review.whole_bundle": '所有租户的策略包：如确属有意，请添加 `resource == Key::"*"`',
  "review.all_keys": '所有密钥，包括其他租户的密钥：请添加 `when { context.freeze.scope == "key" }`；如确属有意，请在其中写明 `"all"`',
  "review.cross_tenant": "集群有多个租户，而允许规则 {rule:code} 未限定 {action} 的范围；它会影响{effect}",
  "review.unsatisfiable": "允许规则 {rule:code} 需要 {group} 中的 {required} 人审批，客户端 {client:code} 的请求永远无法满足：客户端的操作员（{operators}）不计入，因此 {group} 中只有 {eligible} 人可以审批；请减少所需的审批，或向该组添加审批人",
  "edition.vouching_list": "没有允许规则要求名单 {list:code}，但其中的 Solana 代币账户无需指明所有者即可收款；请使用第 4 版策略格式",
  "edition.program_permit": "允许规则 {rule:code} 使审批人可以向没有私钥的 Solana 地址付款；请使用第 4 版策略格式",
  "edition.fallible_rule": "规则 {id:code} 求值可能出错，出错时对未列出代币的代扣额度不起作用；请使用第 4 版策略格式",
  "edition.new_account": "允许规则 {rule:code} 无法分辨新的 Solana 账户将由谁控制；请使用第 4 版策略格式",
  "edition.restarted_limit": "此策略包使限额 {limit:code} 重新开始计数，其额度因而可以再次使用",
  "edition.unproven": "以下变更立即生效，但可能放宽权限，在第 4 版策略格式下会受时间锁约束：{change}",
  "edition.list_changes": "在第 4 版策略格式下，名单 {list:code} 不再为 Solana 代币账户担保，因为没有允许规则要求它；向这些账户付款须指明所有者",
  "edition.permit_changes": "在第 4 版策略格式下，允许规则 {rule:code} 不再允许没有私钥的 Solana 地址，除非它读取 `context.tx.to_program`",
  "edition.instruction_changes": "在第 4 版策略格式下，规则 {rule:code} 中的 Solana 指令若把账户交给他人，将使用另一个名称；请补上该规则应涵盖的变体",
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
  "split.blocked": "任何规则都不能允许向以下收款方转账或授予代扣额度：{payees:code}"
};

// src/text/coded/payment-files.ts
var paymentFiles = {
  BadPayment: "第 {line} 行：{fault}",
  "Fault.Oversized": "文件超过 {FILE_MAX_BYTES} 字节；请拆分为多个文件",
  "Fault.NotUtf8": "字节 0x{byte} 不是 UTF-8，且文件未声明其他编码；请保存为 UTF-8",
  "Fault.MissingBom": "文件是不带字节顺序标记的 UTF-16；请保存为 UTF-8",
  "Fault.InvalidCharacter": "有字符不是有效的 {encoding}；请保存为 UTF-8",
  "Fault.Encoding": "不支持文件声明的编码 {declared:code}；请保存为 UTF-8",
  "Fault.Misdeclared": "文件声明的编码是 {declared:code}，但实际是 UTF-8；请将声明改为 UTF-8",
  "Fault.InvalidByte": "字节 0x{byte} 在声明的编码 {declared:code} 中无效或不受支持；请保存为 UTF-8",
  "Fault.Control": "含有 XML 不允许的{character}；请删除",
  "Fault.Declaration": "XML 声明的版本必须是 1.0",
  "Fault.Truncated": "文件在元素内部结束，可能被截断",
  "Fault.NotXml": "XML 格式有误：{message:english}",
  "Fault.Doctype": "不支持文档类型（DTD）；请删除",
  "Fault.Entity": "不支持 &{name:code};，请直接写出该字符",
  "Fault.Instruction": "不支持处理指令（<?）；请删除",
  "Fault.SplitText": "{within:code} 的文本被{what}分隔，各 XML 解析器的处理不一致；请删除",
  "Fault.Unbound": "前缀 {prefix:code} 未绑定命名空间；请用 xmlns:{prefix:code} 声明",
  "Fault.Foreign": "{element:code} 不在文档的命名空间中；请删除",
  "Fault.TooManyNamespaces": "文件绑定的命名空间过多；请只保留 pain.001 命名空间",
  "Fault.TooDeep": "文件的 XML 元素嵌套超过 {DEPTH_MAX} 层",
  "Fault.TooManyElements": "文件的元素超过 {ELEMENTS_MAX} 个；请拆分为多个文件",
  "Fault.TooManyTransfers": "文件的转账超过 {TRANSFERS_MAX} 笔；请拆分为多个文件",
  "Fault.TransfersNeedEdition": "文件的转账超过 {FIRST_EDITION_TRANSFERS_MAX} 笔；edition = 2 的策略包允许 {TRANSFERS_MAX} 笔",
  "Fault.TooManyServices": "PmtTpInf 的服务级别超过 {SERVICES_MAX} 个",
  "Fault.Namespace": "文件格式是 {found:code}，但只支持 pain.001.001.03、.09 和 .11",
  "Fault.Unknown": "不支持 {within:code} 中的 {element:code}，而银行可能据此执行操作；请删除",
  "Fault.OtherVersion": "此版本的 pain.001 没有 {element:code}；请改为 {write:code}",
  "Fault.BareDate": "此版本的日期是单独的元素；请放入 Dt：<Dt>{given:code}</Dt>",
  "Fault.DateInElement": "在 pain.001.001.03 中，ReqdExctnDt 直接包含日期；请删除日期外层的元素",
  "Fault.Attribute": "不支持 {element:code} 的属性 {attribute:code}；请删除",
  "Fault.Text": "{element:code} 只能包含元素；请删除其文本",
  "Fault.Duplicate": "{element:code} 在 {within:code} 中多次出现；请只保留一个",
  "Fault.Missing": "{within:code} 中缺少 {element:code}",
  "Fault.SetAtBothLevels": "已为整个付款块（PmtInf）设置 {element:code}；请只为付款块或只为每笔转账设置",
  "Fault.Value": "{given:code} 不是有效的 {element:code}：{want}",
  "Fault.Iban": "{given:code} 不是有效的 IBAN：{why}",
  "Fault.Hidden": "{element:code} 中含有{character}；请删除",
  "Fault.AccountWithoutBank": "账户不是 IBAN，必须用 BIC 或清算系统及成员编号指定其银行",
  "Fault.UnknownCurrency": "{code:code} 不是受支持的 ISO 4217 货币代码",
  "Fault.TwoCurrencies": "文件混用了 {other:code} 和 {first:code}；请为每种货币单独发送文件",
  "Fault.NotPositive": "金额 {given:code} 必须大于零",
  "Fault.Decimals": "{given:code} 的小数位数超过 {currency} 的 {decimals} 位",
  "Fault.Count": "{within:code} 的 NbOfTxs 为 {stated:code}，但实际有 {counted} 笔转账",
  "Fault.Sum": "{within:code} 的 CtrlSum 为 {stated:code}，但金额之和为 {added:code}",
  "payment.method": "只支持转账（TRF 和 TRA），不支持支票",
  "payment.bic": "应为 8 或 11 个字符（ISO 9362）",
  "payment.other_bank": "只支持 NOTPROVIDED",
  "payment.clearing_system": "应为 ISO 20022 的清算系统代码，如 USABA 或 GBDSC",
  "payment.bankgiro": "只支持 BGNR（Bankgiro 号码）",
  "payment.bban": "只支持 BBAN",
  "payment.account": "应为 1 至 34 个字母、数字、-、. 或 /",
  "payment.charges": "应为 DEBT、CRED、SHAR 或 SLEV",
  "payment.priority": "应为 HIGH 或 NORM",
  "payment.id": "应为单行的 1 至 35 个字符",
  "payment.name": "应为单行的 1 至 140 个字符",
  "payment.code": "应为由大写字母和数字组成的短代码",
  "payment.decimal": "应为最多 18 位的数字，最多一个小数点",
  "payment.count": "应为 1 至 15 位数字",
  "payment.date": "应为日期，如 2026-11-23",
  "payment.time": "应为日期和时间，如 2026-11-21T22:01:00Z",
  "xml.cdata": " CDATA 段",
  "xml.late_declaration": "XML 声明不在文件开头",
  "xml.comment": "注释",
  "xml.empty": "没有元素",
  "xml.two_roots": "有多个根元素",
  "xml.element_name": "有元素的名称不在标准中",
  "xml.attribute": "属性中含有 <",
  "xml.cdata_end": "文本中含有 ]]>",
  "xml.outer_text": "元素之外有文本",
  "xml.second_cdata": "第二个 CDATA 段",
  "clearing.member": "应为 1 至 35 个字母、数字或 -",
  "clearing.ATBLZ": "奥地利银行代码为 5 位数字，如 19043",
  "clearing.AUBSB": "澳大利亚 BSB 为 6 位数字，如 062000",
  "clearing.CACPA": "加拿大路由号码为 9 位数字：0、3 位机构号和 5 位分行号，如 000300123；也可按支票格式写作 00123-003",
  "clearing.CHBCC": "瑞士银行代码为 3 至 5 位数字，如 00762",
  "clearing.CHSIC": "SIC 号码为 6 位数字，如 001008",
  "clearing.DEBLZ": "德国银行代码为 8 位数字，如 37040044",
  "clearing.GBDSC": "英国银行代码为 6 位数字，如 601613",
  "clearing.IENCC": "爱尔兰银行代码为 6 位数字，如 931152",
  "clearing.INFSC": "印度 IFSC 为 4 个字母、0 和 6 个字母或数字，如 HDFC0000123",
  "clearing.NZNCC": "新西兰银行及分行代码为 6 位数字，如 010102",
  "clearing.PLKNR": "波兰银行代码为 8 位数字，如 10901014",
  "clearing.SESBA": "瑞典清算号码为 4 位数字，如 5839；以 8 开头的可带校验位，如 8327-9",
  "clearing.USABA": "美国路由号码（ABA）为 9 位数字，如 021000021",
  "clearing.USPID": "CHIPS 成员号码为 4 位数字，如 0002",
  "clearing.ZANCC": "南非分行代码为 6 位数字，如 051001",
  "BadIban.HiddenChar": "IBAN 中含有{value}；请删除",
  "BadIban.Separators": "IBAN 中含有空格或其他分隔符；请删除",
  "BadIban.Lowercase": "IBAN 中含有小写字母；请改为大写",
  "BadIban.Start": "IBAN 应以两个字母的国家代码和两位校验码开头",
  "BadIban.Country": "{country:code} 不使用 IBAN；请改为指定账号和银行",
  "BadIban.Length": "{country} 的 IBAN 应为 {expected} 个字符，而此 IBAN 有 {actual} 个",
  "BadIban.Character": "{country} 的 IBAN 第 {at} 个字符必须是{expected}，不能是 {given:code}",
  "BadIban.Check": "校验码不符；有字符写错，或两个字符顺序颠倒",
  "character.no_break_space": "不换行空格",
  "character.unusual_space": "特殊空格",
  "character.invisible": "不可见字符",
  "character.hidden": "{description}（U+{number}）",
  "character.digit": "数字",
  "character.letter": "字母",
  "character.digit_or_letter": "数字或字母",
  "character.quote": "弯引号",
  "character.replace": "请改用普通的半角字符",
  "character.space": "非 ASCII 空格",
  "character.delete": "请删除"
};

// src/text/coded/problems.ts
var problems = {
  "bundle.at": "{file} 第 {line} 行第 {column} 列：{problem:english}",
  "bundle.in_file": "{file}：{problem:english}",
  "Problem.Missing": "缺少此文件；策略包应包含 `policy.cedar`、`assets.toml`、`roster.toml`、`bundle.toml` 和 `lists/*.txt`",
  "Problem.UnknownFile": "此文件不属于策略包；请删除。如果它是名单、测试用例、ABI 或模板，请按 `lists/vendors.txt`、`tests/payouts.case.toml`、`abi/vault.json` 或 `routes/pay.json` 的形式命名",
  "Problem.StrayFile": "这是编辑器或文件管理器留下的文件，不属于策略包；请删除",
  "Problem.TooLarge": "超过上限 {limit}，请缩减：{what:english}",
  "Problem.NotUtf8": "文件不是 UTF-8 文本；请保存为 UTF-8",
  "Problem.Abi": "不是有效的 Solidity 合约 ABI：{message:english}",
  "Problem.Cedar": "{message:english}{advice:english}",
  "Problem.Template": "此规则是模板；请写明 `principal` 和 `resource`",
  "Problem.NoId": '规则没有 `@id`；请为每条规则指定唯一的 ID，如 `@id("payouts-small")`',
  "Problem.UnknownAnnotation": "未知的注解 {name:code}；支持 `@id` 和 `@description`，允许规则还支持 `@approvals` 和 `@approval_window`",
  "Problem.ApprovalWindow": "`@approval_window` 需要：{needs:english}",
  "Problem.PermitAnyAction": '允许规则必须写明操作，如 `action == Action::"sign"`，否则会允许所有操作',
  "Problem.UnknownName": "{name:code}（{what:english}）不存在；{known:english}",
  "Problem.UnknownConsoleNode": "节点 {name:code} 不存在；节点在 `roster.toml` 中定义，因此来自此控制台地址的通行密钥签名不会被接受",
  "Problem.NewerEdition": "策略使用第 {edition} 版策略格式，但此程序最高支持第 {known} 版；请升级此程序",
  "Problem.FieldNeedsEditionTwo": "{field:code} 需要第 2 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 2`",
  "Problem.SettingNeedsEditionThree": "{field:code} 需要第 3 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 3`",
  "Problem.Iban": "{given:code} 不是有效的 IBAN：{why}",
  "Problem.NonCanonicalAccount": "账户 {given:code} 在所有请求中都会规范化为 {written:code}；请使用该写法",
  "Problem.Value": "{given:code}（{what:english}）无效：{want:english}",
  "Problem.ConfusableCharacter": "此处有{what}（U+{number}）；{remedy}",
  "Problem.CarriageReturns": "各行仅以回车符结尾（旧式 Mac 格式）；请用 Unix 或 Windows 换行符保存文件",
  "Problem.Checksum": "{given:code} 有输入错误：大小写校验和（EIP-55）不符；请重新复制地址，如果确信每一位都正确，也可以全部写成小写",
  "Problem.NonCanonical": "{given:code} 永远不会匹配：此{what}应写作 {written:code}",
  "Problem.NonCanonicalTypedValue": "{given:code} 不会匹配地址或数字：请写作 {written:code}；如果该值是字节或文本，请用 `containsAny` 同时匹配两种写法",
  "Problem.Range": "{condition:code} 的结果是固定的（{holds:english}）：{field:code} 的取值范围为 {range:english}",
  "Problem.Uncovered": "允许规则 {rule:code} {gap}",
  "Problem.PossibleTypo": "{given:code} 可能有误：{why}",
  "Problem.SingleBankIdentifier": "付款文件可能用其他方式或仅用 IBAN 标识银行 {given:code}，此条件会漏掉这些情况；请改用 `context.payment.banks.contains(...)`，它会检查所有标识（需要第 2 版策略格式）",
  "Problem.KeyCaseConflict": "密钥 {given:code} 在策略包的其他位置写作 {other:code}，而密钥名称区分大小写；请统一写法",
  "Problem.ComparedWithSet": '任何成员都不会等于 {kind}::"{name}"；请用 `in` 判断成员关系',
  "Problem.Contradiction": "{field:code} 不可能既是 {one:code} 又是 {other:code}，因此此条件永不成立；如需匹配其中之一，请使用 `||`",
  "Problem.TypeOfOtherAction": "{written:code} 类型的结构化数据按操作 {action:code} 判定，因此此规则不会匹配它；请写明该操作",
  "Problem.TypeCaseMismatch": "{given:code} 可能有误：已知的类型是 {written:code}，而类型名称区分大小写",
  "Problem.MistypedKey": "密钥 {given:code} 只在此处出现；是否应为 {other:code}？",
  "Problem.NeverApplies": "此限额永远不会生效：{why}",
  "Problem.ConflictingPayeeNames": "此收款方在这里名为“{name:name}”，在别处名为“{other:name}”；审批人只会看到一个名称，请统一",
  "Problem.TwoEntries": "一行中有两个账户或地址；请每行只写一个",
  "Problem.HashInName": "`#` 表示注释的开始：名称含有它时请加引号；如需注释，请在它两侧各加一个空格",
  "Problem.Thousands": "{given:code} 等于 {value}，因为点号后的数字是小数；如果点号是千位分隔符，请写 {thousands:code}，否则请写 {value:code}",
  "Problem.Columns": "每行必须有一个地址或账户，且最多一个名称；请删除其他列，或为含逗号的名称加引号",
  "Problem.InvalidAlso": "`also` 指定与原生币共用余额的合约；请在该原生币的条目中设置，并用 `also_decimals` 给出合约的小数位数",
  "Problem.NeedsEditionTwo": "{what:english} 需要第 2 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 2`",
  "Problem.NeedsEditionThree": "{what:english} 需要第 3 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 3`",
  "Problem.NeedsEditionFour": "{what:english} 需要第 4 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 4`",
  "Problem.KeyInRoute": "路由 {route:code} 中 {place:code} 的值疑似密钥，而每个客户端都能读取策略包；请将其移至 `node.toml` 中处理方的 `secret_file`，模板可通过占位符 `processor.secret` 读取",
  "Problem.UnusedTemplate": "`routes.toml` 中没有路由以此文件为 `body`；请删除此文件",
  "Problem.UnlimitedCurrency": "路由 {route:code} 可以用 {currencies} 扣取任意金额，因为限额只统计自己的 `asset`；请为每个币种添加限额，或从路由中移除该币种",
  "Problem.WrongFingerprint": "指纹与 `created`、`rsa_modulus` 和 `rsa_exponent` 所描述的密钥不符，该密钥的指纹为 {actual:code}；请用 `tally token recipient` 重新生成此表",
  "Problem.ExportWithoutApprovals": '`export` 的允许规则必须带有 `@approvals`，如 `@approvals("2 of security")`',
  "Problem.DuplicateAsset": '资产 {value:code} 出现了两次；请删除一个。如果原生币与合约共用余额，请在原生币的条目中用 `also = "0x..."` 和 `also_decimals` 指定该合约',
  "Problem.ValuePresenceTest": "规则不能判断价值是否存在，也不能整体使用 `context`；请读取 `context.value.amount`。资产没有价格时，这样的允许规则不匹配，禁止规则则会拒绝请求",
  "Problem.ValueWithoutPrices": "`context.value` 需要 prices.toml 和 `edition = 4`",
  "Problem.AttestationPresenceTest": "规则不能判断评估是否存在，也不能整体使用 `context`；请读取具体字段，如 `context.risk.score`。缺少评估时，这样的允许规则不匹配，禁止规则则会拒绝请求",
  "Problem.Duplicate": "{value:code}（{what:english}）出现了两次；请删除一个",
  "Problem.ForbidWithApprovals": "禁止规则不能带 `@approvals`，因为任何审批都不能推翻它；请删除此注解，或将其移到允许规则上",
  "Problem.ApprovalsUnsupported": "规则带有 `@approvals`，但操作 {action:code} 不能等待审批，因而总会被拒绝；只有签名、`reveal`、`forward`、`export`、`unfreeze`，以及对密钥、KEK 和令牌域的管理可以要求审批",
  "Problem.ApprovalsNeedEdition": "规则带有 `@approvals`，但在此版策略格式下，操作 {action:code} 不能等待审批；请在 `bundle.toml` 中将 `edition` 设为 {edition}",
  "Problem.ProtectionWithApprovals": "规则带有 `@approvals`，却包含操作 {action:code}；冻结和否决是紧急措施，在任何策略格式下都不能等待审批，请用不带 `@approvals` 的单独规则允许它",
  "Problem.GroupTooSmall": "{group:code} 组有 {persons} 名审批人，少于规则所需的 {needed} 名；请添加审批人，或减少所需的审批",
  "Problem.GroupsOverlap": "{approvals:code} 所需的审批人多于各组的总人数；同属两个组的审批人只计入其中一组",
  "Problem.SyncedPasskey": "{person:code} 所在的 {group:code} 组要求使用设备绑定的通行密钥，而此通行密钥可同步；请注册安全密钥",
  "Problem.NoKeys": "{name:code} 没有密钥；请至少添加一个",
  "Problem.AdminsNeeded": "必须设置 `admins_needed`，取值为 1 至管理员人数（{admins}）",
  "Problem.MaxOrCount": "限额 {id:code} 必须设置 `max`（金额）或 `count`（笔数），且只能设置其一",
  "Problem.KeyAndDomain": "限额不能同时指定 `key` 和 `domain`，因为没有请求兼有两者；请删除一个",
  "Problem.MaxWithoutAsset": "带有 `max` 的限额必须指定 `asset`，或指定用于合计多种资产的 `currency`",
  "Problem.MaxOutOfRange": "`max` 的小数位数超过该资产的 {decimals} 位，或数值超过上限（2^128 个最小单位）；请减小数值或减少小数位数",
  "Problem.CaseNeedsOneAction": "策略测试用例必须恰好包含以下一项：`transfer`、`spend`、`allowance`、`call`、`typed_data`、`payment`、`message`、`sign_bip137`、`prove_reserves`、`sign_jwt`、`sign_trial`、`raw`、`opaque`、`create_key`、`import_key`、`import_hsm_key`、`retire_key`、`destroy_key`、`refresh_key`、`repair_key`、`reshare_key`、`create_kek`、`change_kek`、`manage_domain`、`unfreeze`、`wrap`、`tokenize`、`forward`、`export`、`update_card`、`list_tokens`",
  "Problem.CaseKeySpec": "`threshold` 类型的密钥需要 `t` 和 `n`，`hsm` 类型的密钥需要 `home`",
  "Problem.HeaderDiffers": "此处的 {what:english} 与签署策略包时的不同；请重新打包并签署",
  "Problem.NoNativeCoin": "链 {chain:code} 有资产，却没有用于支付手续费的原生币；请添加一项不带合约的资产",
  "Problem.Internal": "无法加载策略包（{what:english}）；这是程序缺陷，请报告",
  "literal.chain": "链",
  "literal.number": "数字",
  "literal.byte_string": "字节串",
  "literal.bank_identifier": "银行标识",
  "literal.bank": "银行",
  "literal.address": "地址",
  "literal.account": "账户",
  "typo.network": "`assets.toml` 中没有此网络的原生币，因此其所有交易都无法解析",
  "typo.list_kind": "名单中没有此类条目；区块链请求使用地址，付款文件使用银行账户",
  "typo.chain": "`assets.toml` 中没有这条链",
  "typo.service": "ISO 20022 没有此服务级别；服务级别是大写代码，如 `SEPA`、`URGP` 和 `NURG`",
  "typo.instrument": "ISO 20022 代码由大写字母和数字组成，如 `INST`",
  "typo.invisible": "其中含有不可见字符",
  "typo.path": "它永远不会匹配，因为路径应写作 `m` 或 `m/0/7`，且不含强化派生",
  "typo.range": "它永远不会匹配，因为 `==` 不会展开 `*`；请使用 `like`",
  "unused.no_currency": "此操作不转移任何资产；请设置 `count` 而不是 `currency`",
  "unused.card_key": "银行卡操作使用令牌域而非密钥；请改设 `domain`",
  "unused.key_domain": "此操作用于密钥而非令牌域；请将 `domain` 改为 `key`",
  "unused.no_value": "此操作不转移资产；请去掉 `asset`、`to` 和 `list`",
  "unused.mixed": "它的资产、收款方和操作互不匹配；`assets.toml` 中的资产付给地址（`sign` 等），货币付给银行账户（`sign_payment`）",
  "unused.unlisted": "它的 `to` 不在它的 `list` 中",
  "unused.fee_count": "手续费按金额统计；请将 `count` 改为 `asset` 和 `max`",
  "unused.fee_payee": "手续费没有收款方；请去掉 `to` 和 `list`，也不要按 `to` 分别统计",
  "unused.fee_asset": "手续费以链的原生币支付；请将 `asset` 设为原生币，如 ETH",
  "unused.route": "只有操作 `forward` 才有 `route`",
  "unused.card_payee": "银行卡操作没有收款方；请去掉 `to` 和 `list`",
  "unused.currency": "没有路由以它的 `asset` 为扣款币种；请查看 `routes.toml`",
  "unused.route_domain": "它的 `route` 属于另一个令牌域",
  "unused.key": "没有任何规则允许使用它的密钥",
  "Lockout.NoAdmins": "此策略包将使管理员无法再更改策略：其中没有管理员；请在 `roster.toml` 中添加 `[[admin]]` 和 `admins_needed`",
  "Lockout.TooFewConsoles": "此策略包将使管理员无法再更改策略：下一个策略包需要 {needed} 名管理员签署，但只有 {able} 名能够签署，因为有控制台的节点少于 `pages_needed`；请先启用一个在 `console.toml` 中添加控制台、或为更多管理员配置密钥文件的策略包",
  "Lockout.AlteredPasskeys": "此策略包将使管理员无法再更改策略：下一个策略包需要 {needed} 名管理员签署，但只有 {able} 名能够签署，因为更改 `rp_id`、通行密钥的 `id` 或 `synced` 会使通行密钥失效；请在 `console.toml` 中撤销该更改，或为更多管理员配置密钥文件或新的通行密钥",
  "Lockout.NoProposer": "此策略包将使管理员无法再更改策略：没有客户端持有 TLS 密钥，也没有管理员能使用控制台，因此无人能提交下一个策略包；请在同一策略包中登记一个不属于任何组的客户端，并先用 `forbid` 阻止被盗的客户端",
  "CoverageGap.Batches": "会让批量付款绕过限额 {limit:code}，因为该限额只统计操作 `sign`；{remedy}。若去掉该限额的 `action`，它会拒绝此类请求",
  "CoverageGap.Allowances": '可授予代扣额度，而限额 {limit:code} 不统计代扣额度，被授权方因而可以转走超过该限额的资金；请添加带有 `action = "sign_allowance"` 的限额',
  "CoverageGap.Funding": '可向充值地址转入{asset}，却没有金额限额统计这些转入，盗用者可借此把资金库转到自己的充值地址；请添加带有 `action = "fund_deposit"` 的限额',
  "CoverageGap.Fees": '允许归集，却没有限额统计其手续费，反复归集可能耗尽余额；请添加带有 `action = "fee"` 的限额',
  "CoverageGap.NoTreasury": "用于 `consolidate`，而该操作需要资金库路径；请在 `wallets.toml` 中为该密钥设置 `treasury`",
  "CoverageGap.SweepMethod": "用于方法为 `consolidate` 的 `sign`，但从密钥 {key} 的充值路径到资金库的归集属于操作 `consolidate`；请为该操作添加允许规则",
  "gap.edition": "请在 `bundle.toml` 中写入 `edition = 3`，在 `contracts.toml` 的 `[[batch]]` 下列出批量合约，并收窄或删除此规则",
  "gap.opaque": "未能完整解析的批量交易按无法解析的内容处理，请将此规则限定于其他链或合约",
  "gap.account": "请在 `contracts.toml` 的 `[[batch]]` 下列出该 Safe 或账户，或让此规则要求其他 `context.typed.primary`",
  "gap.contract": "请在 `contracts.toml` 的 `[[batch]]` 下列出该合约，并删除此规则",
  "gap.any_asset": "任意资产"
};

// src/text/coded/typed-data.ts
var typedData = {
  "BadTypedData.Json": "无法读取 JSON：{message:english}",
  "BadTypedData.NoDocument": "结构化数据应是包含 types、primaryType、domain 和 message 的对象，但 types 和 domain 都缺失",
  "BadTypedData.Misnamed": "{name:code} 在结构化数据中称为 {part:code}；请改用该名称",
  "BadTypedData.Value": "{path:code} 的值（{given}）必须是{want}",
  "BadTypedData.Missing": "缺少 {path:code}",
  "BadTypedData.Unsigned": "{path:code} 未在任何类型中声明，不会被签名；请更正名称，不需要则删除",
  "BadTypedData.Undeclared": "{path:code} 未在 types.EIP712Domain 中声明；如果合约的签名域包含它，请在其中声明",
  "BadTypedData.Declared": "{path:code} 被声明为 {given:code}；必须是 {want}",
  "BadTypedData.UnknownType": "类型 {name:code} 未定义",
  "BadTypedData.Type": "{name:code} 在类型定义中无效：{why}",
  "BadTypedData.PrimaryType": "primaryType 必须是消息的类型，不能是 EIP712Domain",
  "BadTypedData.AmbiguousPrimaryType": "缺少 primaryType，消息可能是 {candidates} 中的任何一种；请指定其类型",
  "BadTypedData.TwoMessages": "message 和 value 同时存在；请删除不需要签名的一个",
  "BadTypedData.TooLarge": "超过 {limit} 个{what}",
  "typed.domain_member": "签名域只能包含 name、version、chainId、verifyingContract 和 salt",
  "typed.struct": "类型为 {name:code} 的对象",
  "typed.sized_list": "含 {length} 项的列表",
  "typed.list": "列表",
  "typed.values": "值",
  "typed.value_bytes": "字节的值及其路径",
  "typed.bool": " bool：true 或 false，不带引号",
  "typed.address": " address：0x 加 40 位十六进制数，大小写混用时须符合 EIP-55 校验和",
  "typed.string": " string：带引号的文本",
  "typed.bytes": " bytes：0x 加每字节两位十六进制数，带引号",
  "typed.fixed_bytes": " bytes{n}：0x 加 {digits} 位十六进制数，带引号",
  "typed.uint": " uint{bits}：非负整数，写出全部数位并带引号",
  "typed.int": " int{bits}：整数，写出全部数位并带引号",
  "typed.object": "对象",
  "typed.json_string": "字符串",
  "typed.rounded": "可能被 JSON 解析器舍入的数字",
  "typed.struct_name": "不是有效的结构体名称",
  "typed.types": "类型",
  "typed.colon": "存在其他类型时，各钱包对含冒号名称的哈希不一致；请改用其他名称",
  "typed.member_name": "成员名称无效或重复",
  "typed.no_width": "各钱包的解释不一致；请指定位宽，如 uint256",
  "typed.unknown_type": "不是 EIP-712 类型"
};

// src/coded/translate.ts
var TRANSLATIONS = {
  ...bitcoin2,
  ...changes2,
  ...content,
  ...denials2,
  ...drafts,
  ...paymentFiles,
  ...problems,
  ...typedData
};
var SLOT2 = /\{([\w:]+)\}/;
function translate({ code: code2, english: english3, values }, format2) {
  if (!english3) return [];
  if (!code2) return [{ format: format2, text: english3 }];
  if (code2 === "list") {
    const separator = format2 === "clauses" ? "；" : "、";
    return values.flatMap(([, item2]) => [separator, ...translate(item2, format2)]).slice(1);
  }
  const untranslated = [{ format: "english", text: english3 }];
  const chinese = Object.hasOwn(TRANSLATIONS, code2) && TRANSLATIONS[code2];
  if (!chinese) return untranslated;
  const byName = new Map(values);
  const unused = new Set(byName.keys());
  const parts2 = [];
  for (const [index, piece] of chinese.split(SLOT2).entries()) {
    if (index % 2 === 0) {
      parts2.push(piece);
      continue;
    }
    const [name2 = "", valueFormat = "plain"] = piece.split(":");
    const value = byName.get(name2);
    if (!value) return untranslated;
    unused.delete(name2);
    parts2.push(...translate(value, valueFormat));
  }
  return unused.size === 0 ? parts2 : untranslated;
}

// src/coded/render.ts
var TERMS = /* @__PURE__ */ new Map([
  ["freeze", "冻结"],
  ["veto_policy", "否决"],
  ["route", "路由"],
  ["recipient", "接收方"],
  ["permit", "允许"],
  ["deny", "拒绝"],
  ["needs approval", "需审批"],
  ["needs-approval", "需审批"]
]);
var UNITS = { d: "天", h: "小时", m: "分钟", ms: "毫秒" };
var english2 = (text) => h("bdi", { lang: "en" }, text);
var name = (text) => h("bdi", "policy-name", text);
var RENDERERS = {
  plain: userText,
  code,
  name,
  // A name in Rust's quotation marks.
  quoted: (text) => name(text.slice(1, -1)),
  english: english2,
  // A decoder's words that approval texts have too.
  signed: renderMessage,
  // A client's expiry can lie beyond the dates of JavaScript.
  time: (text) => Number.isNaN(Date.parse(text)) ? text : formatTime(Date.parse(text)),
  duration: (text) => text.replace(/ ?(ms|[dhm])$/, (_, unit) => ` ${UNITS[unit]}`),
  term: (text) => TERMS.get(text) ?? code(text),
  reason: (text) => {
    const sentence2 = tryTranslate(text, "");
    return sentence2 ? [sentence2.replace(/。$/, ""), "（", code(text), "）"] : code(text);
  },
  // The items of a list that have commas of their own.
  clauses: userText
};
function renderText(text, format2 = "english") {
  if (language !== "zh") return english2(text.english);
  const parts2 = translate(text, format2).map(
    (part) => typeof part === "string" ? withCode(part) : RENDERERS[part.format](part.text)
  );
  return h("span", "", parts2);
}

// src/policy/words.ts
var named = (name2) => [{ name: name2 }];
var asCode = (code2) => [{ code: code2 }];
function say(key, ...values) {
  const pieces = t(key, ...values.map((_, index) => `{${index}}`)).split(/\{(\d)\}/);
  return pieces.flatMap((piece, index) => index % 2 ? values[Number(piece)] ?? "" : piece);
}
var joined = (all, separator) => all.flatMap((one, index) => index > 0 ? [separator, ...one] : one);
function series(all, last2) {
  return all.length < 2 ? all.flat() : [...joined(all.slice(0, -1), t("comma")), t(last2), ...all.slice(-1).flat()];
}
var textOf2 = (part) => typeof part === "string" ? part : "code" in part ? part.code : part.name;
function spaced(phrase) {
  const all = phrase.filter((part) => textOf2(part) !== "");
  return all.flatMap((part, index) => {
    const seam = textOf2(all[index - 1] ?? "").slice(-1) + textOf2(part).slice(0, 1);
    return /\p{Script=Han}[!-~]|[!-~]\p{Script=Han}/u.test(seam) ? [" ", part] : [part];
  });
}
var plainText = (phrase) => spaced(phrase).map(textOf2).join("");
var timeSpan = (count3, unit) => new Intl.NumberFormat(locale, { style: "unit", unit, unitDisplay: "long", useGrouping: false }).format(count3).replace(/(\d)(?=\p{Script=Han})/u, "$1 ").replace("秒钟", "秒");
function duration(ms) {
  const units3 = [
    ["day", 864e5],
    ["hour", 36e5],
    ["minute", 6e4]
  ];
  const [unit, size] = units3.find(([, size2]) => ms > size2 && ms % size2 === 0) ?? ["second", 1e3];
  return timeSpan(ms / size, unit);
}

// src/policy/phrase.ts
var renderPhrase = (phrase) => spaced(phrase).map(
  (part) => typeof part === "string" ? part : "code" in part ? code(part.code) : h("bdi", "policy-name", part.name)
);

// src/policy/cedar.ts
var parts = (expression) => Object.entries(expression)[0];
var member = (value, name2) => value?.[name2];
var stringOf = ({ Value }) => typeof Value === "string" ? Value : void 0;
var booleanOf = ({ Value }) => typeof Value === "boolean" ? Value : void 0;
var longOf = ({ Value }) => member(Value, "long");
var entityOf = ({ Value }) => member(Value, "__entity");
var itemsOf = (expression) => expression.Set;
function decimalOf(expression) {
  const [argument] = expression.decimal ?? [];
  return (argument && stringOf(argument))?.replace(/^0+(?=\d)/, "").replace(/\.0*$|(\.\d*[1-9])0+$/, "$1");
}
function pathOf(expression) {
  if (typeof expression.Var === "string") return expression.Var;
  const [operator, { left, attr }] = parts(expression);
  const start = operator === "." && isIdentifier(String(attr)) ? pathOf(left) : void 0;
  return start && `${start}.${attr}`;
}
var isIdentifier = (name2) => /^[A-Za-z_]\w*$/.test(name2);
var quoted = (text) => `"${text.replace(/["\\]/g, "\\$&").replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (c) => `\\u{${c.codePointAt(0)?.toString(16)}}`)}"`;
var entitySource = ({ type: type2, id }) => `${type2}::${quoted(id)}`;
function patternSource(pattern2) {
  const literal2 = (text) => quoted(text).slice(1, -1).replaceAll("*", "\\*");
  return `"${pattern2.map((one) => one === "Wildcard" ? "*" : literal2(one.Literal)).join("")}"`;
}
var INFIX = ["==", "!=", "<", "<=", ">", ">=", "&&", "||", "+", "-", "*", "in"];
var METHODS = ["contains", "containsAll", "containsAny", "getTag", "hasTag"];
var CONSTRUCTORS = ["decimal", "ip", "datetime", "duration"];
var NEED_BRACKETS = [...INFIX, "!", "neg", "has", "like", "is", "if-then-else"];
var operandSource = (expression) => NEED_BRACKETS.includes(parts(expression)[0]) ? `(${source(expression)})` : source(expression);
function valueSource(expression) {
  const text = stringOf(expression);
  const entity = entityOf(expression);
  if (entity) return entitySource(entity);
  return text === void 0 ? longOf(expression) ?? JSON.stringify(expression.Value) : quoted(text);
}
function source(expression) {
  const [operator, operands] = parts(expression);
  if (operator === "Value") return valueSource(expression);
  if (operator === "Var") return String(operands);
  const list = (all) => all.map(source).join(", ");
  if (Array.isArray(operands)) {
    if (operator === "Set") return `[${list(operands)}]`;
    if (CONSTRUCTORS.includes(operator)) return `${operator}(${list(operands)})`;
    return `${operandSource(operands[0])}.${operator}(${list(operands.slice(1))})`;
  }
  if (operator === "Record") {
    const fields2 = Object.entries(operands).map(([name2, value]) => `${quoted(name2)}: ${source(value)}`);
    return `{${fields2.join(", ")}}`;
  }
  const { left, right, arg, attr } = operands;
  if (operator === "!" || operator === "neg") return `${operator === "!" ? "!" : "-"}${operandSource(arg)}`;
  if (operator === "isEmpty") return `${operandSource(arg)}.isEmpty()`;
  if (operator === "if-then-else")
    return `if ${source(operands.if)} then ${source(operands.then)} else ${source(operands.else)}`;
  const start = operandSource(left);
  if (INFIX.includes(operator)) return `${start} ${operator} ${operandSource(right)}`;
  if (METHODS.includes(operator)) return `${start}.${operator}(${source(right)})`;
  if (operator === "like") return `${start} like ${patternSource(operands.pattern)}`;
  if (operator === "is")
    return `${start} is ${operands.entity_type}${operands.in ? ` in ${operandSource(operands.in)}` : ""}`;
  const names = [attr].flat().map((name2) => isIdentifier(name2) ? name2 : quoted(name2));
  if (operator === "has") return `${start} has ${names.join(".")}`;
  return isIdentifier(String(attr)) ? `${start}.${attr}` : `${start}[${names[0]}]`;
}

// src/policy/logic.ts
function normalize(expression, holds) {
  const [operator, { left, right, arg }] = parts(expression);
  if (operator === "!") return normalize(arg, !holds);
  const constant = operator === "==" || operator === "!=" ? booleanOf(right) : void 0;
  if (constant !== void 0) return normalize(left, holds === (constant === (operator === "==")));
  if (operator !== "&&" && operator !== "||") return { expression, holds };
  const needs = operator === "&&" === holds ? "all" : "any";
  return { needs, terms: [left, right].flatMap((side) => termsOf(normalize(side, holds), needs)) };
}
var termsOf = (condition, needs) => "needs" in condition && condition.needs === needs ? condition.terms : [condition];
function choiceOf({ expression, holds }) {
  const [operator, { left, right }] = parts(expression);
  if (operator === "contains") {
    const values = itemsOf(left);
    const path2 = pathOf(right);
    return values?.length && path2 ? { path: path2, values, holds } : void 0;
  }
  if (operator !== "==" && operator !== "!=") return void 0;
  const [path, value] = pathOf(left) ? [pathOf(left), right] : [pathOf(right), left];
  return path ? { path, values: [value], holds: holds === (operator === "==") } : void 0;
}
var OPPOSITE = { "<": ">=", "<=": ">", ">": "<=", ">=": "<", "==": "!=", "!=": "==" };
var MIRRORED = { "<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "==", "!=": "!=" };
var DECIMAL_METHODS = {
  lessThan: "<",
  lessThanOrEqual: "<=",
  greaterThan: ">",
  greaterThanOrEqual: ">="
};
function boundOf({ expression, holds }) {
  const [operator, operands] = parts(expression);
  const written = operator in OPPOSITE ? operator : DECIMAL_METHODS[operator];
  if (!written) return void 0;
  const [left, right] = Array.isArray(operands) ? operands : [operands.left, operands.right];
  const relation = holds ? written : OPPOSITE[written];
  const leftPath = pathOf(left);
  const rightPath = pathOf(right);
  if (leftPath) return { path: leftPath, relation, value: right };
  return rightPath ? { path: rightPath, relation: MIRRORED[relation], value: left } : void 0;
}

// src/policy/units.ts
function valuesLeft(condition, path) {
  if (!("needs" in condition)) {
    const choice2 = choiceOf(condition);
    const values = choice2?.holds && choice2.path === path ? choice2.values.map(stringOf) : [void 0];
    return values.every((value) => value !== void 0) ? values : void 0;
  }
  const each2 = condition.terms.map((term) => valuesLeft(term, path));
  const limited = each2.filter((values) => values !== void 0);
  if (condition.needs === "any") return limited.length === each2.length ? limited.flat() : void 0;
  return limited[0]?.filter((value) => limited.every((values) => values.includes(value)));
}
var possible = ({ given }, path) => valuesLeft({ needs: "all", terms: given }, `context.${path}`);
var only = (all) => new Set(all).size === 1 ? all?.[0] : void 0;
var chains = (known, record) => known.keyChain ? [known.keyChain] : possible(known, `${record}.chain`);
function paidAssets(known, record) {
  const symbols = possible(known, `${record}.asset`);
  const onChains = chains(known, record);
  if (symbols ? symbols.includes("") : !known.isListed) return [];
  return known.assets.filter(
    ({ symbol, chain }) => (symbols?.includes(symbol) ?? true) && (onChains?.includes(chain) ?? true)
  );
}
function possibleChains(known, record) {
  const paid = paidAssets(known, record).map(({ chain }) => chain);
  return paid.length > 0 ? paid : chains(known, record) ?? [];
}
function feeAssets(known, record) {
  const coin = (chain) => known.assets.find((asset) => asset.native && asset.chain === chain);
  const coins = possibleChains(known, record).map(coin);
  return coins.every((one) => one !== void 0) ? coins : [];
}
function whole(digits, symbol, otherwise) {
  return symbol ? formatAmount(digits, symbol) : t(otherwise, groupDigits(digits));
}
function smallest(digits, assets, otherwise) {
  const symbol = only(assets.map((one) => one.symbol));
  const decimals = only(assets.map((one) => one.decimals));
  if (symbol === void 0 || decimals === void 0) return t(otherwise, groupDigits(digits));
  return formatAmount(formatUnits(BigInt(digits), decimals), symbol);
}
var symbolOf = (assets) => only(assets.map(({ symbol }) => symbol));
var assetAmount = (digits, known, record) => whole(digits, only(possible(known, `${record}.asset`)) || symbolOf(paidAssets(known, record)), "s.wholeUnits");
var coinAmount = (digits, known, record) => whole(digits, symbolOf(feeAssets(known, record)), "s.wholeCoins");
var currencyAmount = (digits, known, record) => whole(digits, only(possible(known, `${record}.currency`)), "s.money");
var assetUnits = (digits, known, record) => smallest(digits, paidAssets(known, record), "s.smallestUnits");
var coinUnits = (digits, known, record) => smallest(digits, feeAssets(known, record), "s.smallestCoinUnits");
var feeRate = (digits, known, record) => {
  const family = only(possibleChains(known, record).map((chain) => chain.split(":")[0]));
  const key = family === "bip122" ? "s.bitcoinRate" : family === "solana" ? "s.solanaRate" : void 0;
  return key && t(key, groupDigits(digits));
};

// src/policy/fields.ts
var inTime = (unit) => (digits) => timeSpan(BigInt(digits), unit);
var bytes = (digits) => t("s.bytes", groupDigits(digits));
var UNITS2 = {
  "value.amount": (digits, { currency }) => formatAmount(digits, currency ?? ""),
  "tx.amount": assetAmount,
  "tx.fee": coinAmount,
  "tx.value": coinAmount,
  "opaque.value": coinAmount,
  "opaque.fee": coinAmount,
  "tx.units": assetUnits,
  "tx.total_units": assetUnits,
  "tx.change_units": assetUnits,
  "tx.fee_units": coinUnits,
  "tx.network_fee_units": coinUnits,
  "tx.fee_rate": feeRate,
  "allowance.amount": assetAmount,
  "allowance.fee": coinAmount,
  "allowance.deadline_minutes": inTime("minute"),
  "allowance.expires_minutes": inTime("minute"),
  "delegation.amount": (digits) => formatAmount(digits, "TRX"),
  "payment.amount": currencyAmount,
  "payment.total": currencyAmount,
  "forward.amount": currencyAmount,
  "jwt.lifetime_seconds": inTime("second"),
  "kek.delay_hours": inTime("hour"),
  "message.bytes": bytes,
  "raw.bytes": bytes,
  "wrap.bytes": bytes
};
var ROUNDED = [
  "value.amount",
  "tx.amount",
  "tx.fee",
  "tx.value",
  "opaque.value",
  "opaque.fee",
  "allowance.amount",
  "allowance.fee",
  "delegation.amount"
];
var hasText = (key) => tryTranslate(key) !== void 0;
function fieldOf(path) {
  const [, record = "", name2 = ""] = /^context\.(\w+)\.([\w.]+)$/.exec(path ?? "") ?? [];
  const id = `${record}.${name2}`;
  const own = `s.field ${record}.${name2}`;
  const provider = `s.provider ${name2}`;
  const label = hasText(own) ? say(own) : hasText(provider) ? say(provider, named(record)) : void 0;
  const argument = id.startsWith("tx.args.") ? say("s.argument", named(name2.slice("args.".length))) : void 0;
  const found = label ?? argument;
  return found && { id, record, label: found, unit: UNITS2[id] ?? groupDigits };
}
var literal = (text) => /^[\w./:=-]+$/.test(text) ? named(text) : asCode(quoted(text));
function valueWords({ id }, value) {
  const entity = entityOf(value);
  if (entity && entity.type !== "Address" && entity.type !== "Account") return void 0;
  const text = entity?.id ?? stringOf(value);
  if (text === void 0) return void 0;
  const special = `s.value ${id} ${text}`;
  if (hasText(special)) return say(special);
  if (text === "") return say("s.empty");
  if (entity) return asCode(checksummed(text));
  return id.endsWith(".chain") ? named(chainName(text)) : literal(text);
}

// src/policy/conditions.ts
function every(all, map) {
  const results = all?.map(map);
  return results?.length && results.every((one) => one !== void 0) ? results : void 0;
}
var isOneOf = (subject4, values, holds) => holds || values.length === 1 ? say(holds ? "s.is" : "s.isNot", subject4, series(values, "s.or")) : say("s.isNone", subject4, joined(values, t("comma")));
var COMPARE = {
  "<": (a, b) => a < b,
  "<=": (a, b) => a <= b,
  ">": (a, b) => a > b,
  ">=": (a, b) => a >= b,
  "==": (a, b) => a === b,
  "!=": (a, b) => a !== b
};
function accepted(atom, path, first, last2) {
  const range = Array.from({ length: last2 - first + 1 }, (_, index) => first + index);
  const bound = boundOf(atom);
  const choice2 = choiceOf(atom);
  const limit = bound?.path === path ? longOf(bound.value) : void 0;
  if (bound && limit) return range.filter((one) => COMPARE[bound.relation](one, Number(limit)));
  const values = choice2?.path === path ? every(choice2.values, longOf) : void 0;
  return values && range.filter((one) => values.includes(String(one)) === choice2?.holds);
}
var hours = (atom) => {
  const all = accepted(atom, "context.now.hour", 0, 23) ?? [];
  const clock2 = (hour, minute) => `${String(hour).padStart(2, "0")}:${minute}`;
  const ends = all.filter((hour) => !all.includes(hour + 1));
  const starts = all.filter((hour) => !all.includes(hour - 1));
  const spans = starts.map((start, index) => say("s.span", clock2(start, "00"), clock2(ends[index], "59")));
  return all.length > 0 ? say("s.time", series(spans, "s.or")) : void 0;
};
var weekdays = (atom) => {
  const format2 = new Intl.DateTimeFormat(locale, { weekday: "long", timeZone: "UTC" });
  const days = every(accepted(atom, "context.now.weekday", 1, 7), (day) => [format2.format(Date.UTC(2024, 0, day))]);
  return days && say("s.day", series(days, "s.or"));
};
var comparison = (atom, known) => {
  const bound = boundOf(atom);
  const field2 = fieldOf(bound?.path);
  const digits = bound && (longOf(bound.value) ?? decimalOf(bound.value));
  if (!bound || !field2 || !digits || digits.startsWith("-")) return void 0;
  const isArgumentAmount = field2.id.startsWith("tx.args.") && !longOf(bound.value);
  const quantity = isArgumentAmount ? void 0 : field2.unit(digits, known, field2.record);
  if (!quantity) return void 0;
  const amount2 = say(`s.bound ${bound.relation}`, named(quantity));
  if (field2.id === "tx.total_units") return say("s.total", amount2);
  const isRounded = ROUNDED.includes(field2.id) && bound.relation !== "<=" && bound.relation !== ">";
  return say("s.compares", isRounded ? say("s.rounded", field2.label) : field2.label, amount2);
};
var equality = (atom) => {
  const choice2 = choiceOf(atom);
  const field2 = fieldOf(choice2?.path);
  if (!choice2 || !field2) return void 0;
  const set = choice2.values.length === 1 && choice2.values[0] ? setWords(field2, choice2.values[0]) : void 0;
  if (set) return say(choice2.holds ? "s.setIs" : "s.setIsNot", field2.label, joined(set, t("comma")));
  const values = every(choice2.values, (value) => valueWords(field2, value));
  return values && isOneOf(field2.label, values, choice2.holds);
};
var setWords = (field2, set) => every(itemsOf(set), (value) => valueWords(field2, value));
function entityWords({ type: type2, id }) {
  const key = `s.entity ${type2}`;
  return type2 === "Key" && id === "*" ? say("s.cluster") : hasText(key) ? say(key, named(id)) : void 0;
}
var identity = (atom) => {
  const choice2 = choiceOf(atom);
  if (choice2?.path !== "principal" && choice2?.path !== "resource") return void 0;
  const values = every(every(choice2.values, entityOf), entityWords);
  return values && isOneOf(say(`s.${choice2.path}`), values, choice2.holds);
};
var membership = ({ expression, holds }) => {
  const [operator, { left, right }] = parts(expression);
  if (operator !== "in") return void 0;
  const path = pathOf(left);
  const sets = every(itemsOf(right) ?? [right], entityOf);
  const [subject4, kind] = path === "principal" ? [say("s.principal"), "Group"] : [fieldOf(path)?.label, "List"];
  const names = every(sets, ({ type: type2, id }) => type2 === kind ? named(id) : void 0);
  if (!subject4 || !names) return void 0;
  if (!holds && names.length > 1) return say(`s.inNo ${kind}`, subject4, joined(names, t("comma")));
  return say(holds ? `s.in ${kind}` : `s.notIn ${kind}`, subject4, series(names, "s.or"));
};
var setTest = ({ expression, holds }) => {
  const [operator, { left, right }] = parts(expression);
  if (operator !== "contains" && operator !== "containsAll" && operator !== "containsAny") return void 0;
  const isSubset = operator === "containsAll" && itemsOf(left) !== void 0;
  const [fieldSide, valueSide] = isSubset || operator === "containsAny" && itemsOf(left) ? [right, left] : [left, right];
  const field2 = fieldOf(pathOf(fieldSide));
  const values = field2 && setWords(field2, operator === "contains" ? { Set: [valueSide] } : valueSide);
  if (!field2 || !values) return void 0;
  const kind = isSubset ? "only" : values.length === 1 ? "one" : operator === "containsAll" ? "all" : "any";
  return say(holds ? `s.has ${kind}` : `s.lacks ${kind}`, field2.label, joined(values, t("comma")));
};
var pattern = ({ expression, holds }) => {
  const [operator, operands] = parts(expression);
  const field2 = operator === "like" ? fieldOf(pathOf(operands.left)) : void 0;
  return field2 && say(holds ? "s.matches" : "s.matchesNot", field2.label, asCode(patternSource(operands.pattern)));
};
var flag = ({ expression, holds }) => {
  const key = `s.${holds ? "yes" : "no"} ${pathOf(expression)}`;
  return hasText(key) ? say(key) : void 0;
};
var TRANSLATORS = [hours, weekdays, comparison, equality, identity, membership, setTest, pattern, flag];
function atomWords(atom, known) {
  for (const translate2 of TRANSLATORS) {
    const words = translate2(atom, known);
    if (words) return words;
  }
  return asCode(atom.holds ? source(atom.expression) : `!${operandSource(atom.expression)}`);
}
function conditionWords(condition, known) {
  if (!("needs" in condition)) return atomWords(condition, known);
  const isAll = condition.needs === "all";
  const inner = isAll ? { ...known, given: [...known.given, ...condition.terms] } : known;
  const term = (one) => "needs" in one ? say("s.brackets", conditionWords(one, inner)) : conditionWords(one, inner);
  return joined(condition.terms.map(term), t(isAll ? "s.clauseAnd" : "s.clauseOr"));
}

// src/policy/sentences.ts
var FRAMES = ["using", "managing", "shares", "kek", "stopping", "cards", "domain", "cluster"];
var MOVEMENTS = ["sign", "consolidate", "fund_deposit"];
var MAY_BE_MISSING = [
  [/\bcontext\.\w+\.(score|verdict|model)\b/, "s.attestation"],
  [/\bcontext\.value\.amount\b/, "s.unpriced"]
];
var entitiesOf = ({ entity, entities, in: within }) => entities ?? [entity ?? within?.entity].filter((one) => one !== void 0);
function verbOf(action) {
  for (const frame of FRAMES) {
    const key = `s.${frame} ${action}`;
    if (hasText(key)) return [frame, say(key)];
  }
  return action.includes(".") ? ["using", say("s.call", named(action))] : void 0;
}
function fits(frame, resource) {
  const [entity] = entitiesOf(resource);
  const type2 = frame === "cards" || frame === "domain" ? "Domain" : "Key";
  if ((resource.entity_type ?? type2) !== type2 || (entity?.type ?? type2) !== type2) return false;
  return !entity || frame === "stopping" || entity.id === "*" === (frame === "cluster");
}
function resourceWords(frame, resource) {
  const [entity] = entitiesOf(resource);
  if (entity) return entityWords(entity) ?? asCode(entitySource(entity));
  const anyOfType = `s.any ${resource.entity_type}`;
  return say(frame === "other" && hasText(anyOfType) ? anyOfType : `s.any ${frame}`);
}
function actionWords2({ ast: { action, resource }, forbids }) {
  if (action.op === "All") return say("s.anything", resourceWords("other", resource));
  const verbs = /* @__PURE__ */ new Map();
  for (const entity of entitiesOf(action)) {
    const known = entity.id === "sign_call" && action.op === "==" ? void 0 : verbOf(entity.id);
    const [frame, verb] = known && fits(known[0], resource) ? known : ["other", asCode(entitySource(entity))];
    verbs.set(frame, [...verbs.get(frame) ?? [], verb]);
  }
  const last2 = forbids ? "s.or" : "s.and";
  const clauses = Array.from(
    verbs,
    ([frame, all]) => say(`s.frame ${frame}`, series(all, last2), resourceWords(frame, resource))
  );
  return joined(clauses, t(forbids ? "s.clauseOr" : "s.clauseAnd"));
}
function head(rule2) {
  const [who] = entitiesOf(rule2.ast.principal);
  const subject4 = !who ? "any" : who.type === "Group" ? "group" : "client";
  return say(`s.${rule2.forbids ? "forbid" : "permit"} ${subject4}`, actionWords2(rule2), named(who?.id ?? ""));
}
function knownIn(rule2, { assets, currency }, given) {
  const actions = entitiesOf(rule2.ast.action);
  const isListed = actions.length > 0 && actions.every(({ id }) => MOVEMENTS.includes(id));
  return { assets, currency, keyChain: rule2.key_chain, isListed, given };
}
var conditionsOf = (rule2) => rule2.ast.conditions.flatMap(({ kind, body }) => termsOf(normalize(body, kind === "when"), "all"));
function ruleWords(rule2, vocabulary) {
  const all = conditionsOf(rule2);
  const known = knownIn(rule2, vocabulary, all);
  const quorums2 = rule2.approvals.map(({ persons, group }) => say("s.quorum", String(persons), named(group)));
  const read2 = MAY_BE_MISSING.filter(([field2]) => rule2.ast.conditions.some(({ body }) => field2.test(source(body))));
  return {
    whenMissing: rule2.forbids ? read2.map(([, remark]) => say(remark)) : [],
    head: head(rule2),
    conditions: all.map((one) => conditionWords(one, known)),
    approvals: quorums2.length > 0 ? say("s.approvals", series(quorums2, "s.and"), duration(rule2.approval_window)) : null
  };
}
function conjuncts(expression) {
  const [operator, { left, right }] = parts(expression);
  return operator === "&&" ? [left, right].flatMap(conjuncts) : [expression];
}
function failedCondition(rule2, vocabulary, text) {
  const all = rule2.ast.conditions.flatMap(
    ({ kind, body }) => kind === "when" ? conjuncts(body).map((part) => normalize(part, true)) : [normalize(body, false)]
  );
  const index = all.length === rule2.conditions.length ? rule2.conditions.indexOf(text) : -1;
  const condition = all[index];
  return condition ? conditionWords(condition, knownIn(rule2, vocabulary, conditionsOf(rule2))) : null;
}

// src/activity/denial.ts
function limitWords({ id, max, decimals, asset, window_ms, is_too_small }) {
  const size = formatUnits(BigInt(max), decimals);
  const budget2 = asset && decimals !== null ? formatAmount(size, asset) : groupDigits(size);
  return t(is_too_small ? "activityLimitTooSmall" : "activityLimitSpent", id, budget2, formatDuration(window_ms));
}
function ruleWords2({ reason, rule: rule2, forbids, policy: policy2, no_rule }) {
  if (!rule2) return no_rule && t("activityNoRule");
  if (forbids) return t("activityForbiddenBy", rule2);
  if (reason === "VELOCITY_LIMIT") return null;
  if (!policy2?.condition) return t("activityClosestRule", rule2);
  const phrase = failedCondition(policy2.rule, policy2.vocabulary, policy2.condition);
  return [
    t("activityRuleRequires", rule2),
    phrase ? renderPhrase(phrase) : code(policy2.condition),
    t("s.stop"),
    h("div", "", t("activityOtherRules"), h("a", { href: "#rules" }, t("activitySeeRules")))
  ];
}
function details(denial, entry) {
  const limits = denial.limits.map(limitWords);
  return [
    ruleWords2(denial),
    ...limits.length === 0 && entry.limit ? [t("activityOverLimit", entry.limit)] : limits,
    ...denial.messages.map((message) => [t("activityNodeSays"), " ", renderText(message, "signed")])
  ];
}
var last;
async function fetchDenial({ tenant, id, reason }, idle) {
  const request3 = `${tenant}/${id}/${reason}`;
  if (!idle || last?.request !== request3) last = { request: request3, denial: await call("denial", { tenant, id }, idle) };
  return last.denial;
}
async function denialNotice(entry, idle) {
  const lines = await fetchDenial(entry, idle).then(
    (denial) => denial ? details(denial, entry) : [],
    () => [t("activityNoDetails")]
  );
  const reason = h("strong", "", reasonWords(entry.reason));
  return notice(
    "bad",
    reason,
    lines.map((line) => line && h("div", "", line))
  );
}

// src/activity/history.ts
function eventWords({ kind, who, detail }) {
  const words = kind === "request.reported" ? tryTranslate(`progress ${detail}`) ?? detail : ["request.refused", "request.failed"].includes(kind) ? reasonWords(detail) : detail;
  return tryTranslate(kind, who, words) ?? kind;
}
function historyCard(story) {
  const item2 = (event) => h("li", "", userText(eventWords(event)), hint(time(event.time), " · ", t("activityLogEntry", event.leaf)));
  return story.length > 0 && card(t("history"), h("ol", "timeline", story.map(item2)));
}

// src/activity/proof.ts
function content2({ tenant, id, client }, offer) {
  if (offer !== "with_intent" && offer !== "without_intent") return h("p", "soft", t(`proof ${offer}`, client));
  const status = new StatusArea();
  const name2 = `${id}.tlog-proof`;
  const fetchFiles = () => call("proof", { tenant, id });
  const saveProof = async () => download(name2, "application/octet-stream", [(await fetchFiles()).proof]);
  const saveIntent = async () => {
    const { intent: intent2 } = await fetchFiles();
    if (!intent2) throw new Error(t("ACL"));
    download(`${name2}.intent`, "application/octet-stream", [fromBase64(intent2)]);
  };
  const hasIntent = offer === "with_intent";
  return [
    h("p", "", t("proofHelp")),
    h(
      "div",
      "row",
      status.button(t("proofDownload"), "", saveProof),
      hasIntent && status.button(t("proofIntent"), "", saveIntent)
    ),
    status.element,
    hint(t(`proof ${offer}`)),
    pre(`tally audit proof ${name2} --bundle policy.bundle${hasIntent ? "" : " --without-intent"}`)
  ];
}
async function proofCard(entry, idle) {
  const body = await call("proof_offer", { tenant: entry.tenant, id: entry.id }, idle).then(
    ({ offer }) => content2(entry, offer),
    (error) => h("p", "soft", formatError(error))
  );
  return card(t("proofTitle"), body);
}

// src/activity/request.ts
var payee2 = (payment) => [
  payment.payee && h("div", "", h("strong", "", userText(payment.payee))),
  address(payment.address)
];
function paymentTable2(title3, heading2, payments3, prices) {
  const rows = payments3.map((payment) => {
    const value = worth([payment], prices);
    return [payee2(payment), [userText(money(payment)), value && hint(value)]];
  });
  return rows.length > 0 && [h("h3", "", title3), table([heading2, [t("amount"), "number"]], rows, true)];
}
function facts2(entry) {
  const only2 = entry.payment_count === 1 ? entry.payments[0] : void 0;
  const result = [entry.reported_by && stateWords(entry)[1], stateDetail(entry)].filter(Boolean).join(" · ");
  return definitionList([
    [t("to"), only2 && payee2(only2)],
    [t("note"), entry.note && userText(entry.note)],
    [t("find key"), !entry.whole_cluster && entry.key],
    [t(entry.chain ? "find chain" : "activityChannel"), network(entry)],
    [t("activityFee"), entry.fee && userText(money(entry.fee))],
    [t("transaction"), entry.transaction && copyable(entry.transaction)],
    [t("activityResult"), !["refused", "rejected"].includes(entry.state) && result],
    [t("requestedBy"), t("activityClient", entry.client, entry.tenant)],
    [t("time"), time(entry.time)],
    [t("activitySignedAt"), entry.signed !== null && time(entry.signed)],
    [t("riskVerdict"), entry.risks.filter(({ flagged }) => !flagged).map((risk) => h("div", "", riskSentence(risk)))],
    [t("rule"), entry.state !== "refused" && entry.rule],
    [t("activityApprovers"), formatList(entry.approvers)],
    [t("activityRequestId"), copyable(entry.id)]
  ]);
}
function entryCard(entry, denial, prices) {
  const totals3 = amounts(entry);
  const action = actionWords(entry);
  const title3 = totals3.length > 0 ? h("h2", "amount", userText(formatList(totals3))) : h("h2", "verdict", userText(action));
  const detail = stateDetail(entry);
  const unlisted = entry.payment_count - entry.payments.length - entry.funding.length;
  const paid = entry.totals.reduce((sum3, total) => sum3 + (total.flow === "out" ? total.count : 0), 0);
  const value = worth(holdings(entry), prices);
  return h(
    "article",
    "card request-entry",
    h("div", "card-head", title3, badge(...stateWords(entry))),
    prices && value && hint(t("valueAt", value, prices.date)),
    riskNotice(entry.risks),
    totals3.length > 0 && entry.payment_count === 0 && h("p", "", userText(action)),
    denial,
    detail && entry.state === "rejected" && notice("bad", t("activityRejectedFor"), " ", userText(detail)),
    facts2(entry),
    entry.payment_count > 1 && paymentTable2(t("activityPayments", count(paid)), t("to"), entry.payments, prices),
    paymentTable2(t("funding"), t("activityOwnAddress"), entry.funding, prices),
    unlisted > 0 && hint(t("moreInCsv", count(unlisted))),
    paymentTable2(t("activityAllowances"), t("activitySpender"), entry.allowances, prices),
    paymentTable2(t("activityConsolidations"), t("activityOwnAddress"), entry.consolidations, prices),
    entry.summary && collapsible(t("activitySummary"), pre(entry.summary))
  );
}
async function request(session, tenant, id, idle) {
  const { entry, story, pending, prices } = await call("request", { tenant, id }, idle);
  const isClosed = entry && pending && ["rejected", "cancelled", "expired"].includes(pending.state);
  if (pending && !isClosed) return [pendingDetail(session, pending), historyCard(story)];
  if (!entry) return null;
  const denial = entry.state === "refused" && await denialNotice(entry, idle);
  const proof = hasSignature(entry) && await proofCard(entry, idle);
  return [entryCard(entry, denial, prices), columns(historyCard(story), proof)];
}

// src/approvals/list.ts
var PAGE_SIZE = BATCH_MAX;
var BATCHED_TEXT_MAX = 4 * 1024;
var PHONE = "(max-width: 40rem)";
function counterparty({ payments: payments3, lines }) {
  const [first] = payments3;
  if (payeeCount(payments3) > 1) return t("approvalPayees", payments3.length, payeeCount(payments3));
  if (first) return [payeeName(first), code(checksummed(first.address))];
  const allowance = lines.find(isAllowance);
  const spender = allowance && "slots" in allowance ? allowance.slots[0] : null;
  if (!allowance || spender?.kind !== "address") return null;
  return [h("div", "", h("strong", "", userText(textOf(allowance, "policyName")))), code(checksummed(spender.text))];
}
function row(request3, box) {
  const text = parseApprovalText(request3.text);
  const tone = severity(request3, text);
  const [chain] = find(text.headline, "chain");
  const link2 = h("a", { href: linkTo(request3), class: "clamped", "data-step": "" }, userText(title(text)));
  const place = chain && text.payments.length > 0 ? [lineText(chain), request3.key] : [request3.key];
  const mark = tone && badge(tone, markLabel(request3, t(tone === "bad" ? "approvalWarning" : "approvalCheck")));
  const value = request3.reasons?.value;
  const worth2 = value && !value.partial && hint(formatAmount(value.amount, value.currency));
  const note2 = textOf(text.lines.find(({ kind }) => kind === "note") ?? null, "text");
  return [
    h("div", "lead", box, h("div", "", link2, worth2, hint(place.filter(Boolean).join(" · ")), mark)),
    request3.words ? counterparty(text) : h("span", "soft", t("approvalTruncated")),
    note2 && h("div", "clamped", userText(note2)),
    [formatList(request3.approved) || t("approvalNoneYet"), hint(t("approvalNeeds", stillNeeded(request3)))],
    time(request3.expires)
  ];
}
function queue(heading2, rows, ...footer) {
  const columns2 = [t("request"), t("to"), t("note"), t("approvedBy"), t("until")];
  const list = table(columns2, rows);
  for (const cell of list.querySelectorAll("td:nth-child(2):empty")) {
    cell.hidden = true;
    cell.previousElementSibling?.setAttribute("colspan", "2");
  }
  return h("article", "card queue", h("h2", "", heading2), list, footer);
}
function review(session, requests, goBack) {
  const statusArea = new StatusArea();
  const total = formatTotals(requests.flatMap(({ text }) => parseApprovalText(text).payments));
  const back = h("button", { type: "button" }, t("approvalBackToList"));
  back.onclick = goBack;
  const label = total ? t("approveSelectedTotal", requests.length, total) : t("approveSelected", requests.length);
  const approveButton = statusArea.button(label, "primary", () => approve(session, requests, statusArea));
  return [
    notice("info", t("approvalReviewHelp", requests.length)),
    requests.map((request3) => h("article", "card pending", renderPending(request3))),
    h("div", "row", approveButton, back),
    statusArea.element
  ];
}
function selectable(requests, count3, main2, onReview) {
  const selected = /* @__PURE__ */ new Set();
  const bar = h("div", { class: "decision", hidden: "" });
  const reviewButton = h("button", { type: "button", class: "primary" });
  reviewButton.onclick = () => onReview(requests.filter((request3) => selected.has(request3)));
  const box = (request3) => {
    const needsOpening = isFlagged(request3) || !request3.reasons;
    if (needsOpening || !request3.words || request3.text.length > BATCHED_TEXT_MAX) return h("span", "no-box");
    const input = h("input", { type: "checkbox", "aria-label": t("selectForBatch", summarize(request3)) });
    input.onchange = () => {
      if (input.checked) selected.add(request3);
      else selected.delete(request3);
      main2.toggleAttribute("data-in-use", selected.size > 0);
      bar.hidden = selected.size === 0;
      fill(reviewButton, t("approvalReviewSelected", selected.size));
      input.scrollIntoView({ block: "nearest" });
    };
    return input;
  };
  const rows = requests.map((request3) => row(request3, box(request3)));
  return queue(t("approvalYours", count3), rows, fill(bar, h("div", "row", reviewButton)));
}
function pages({ mine, others }, offset) {
  const link2 = (to, label) => h("a", { class: "button", href: `#waiting/${to}` }, label);
  const previous2 = offset > 0 && link2(Math.max(0, offset - PAGE_SIZE), t("approvalPrevious"));
  const next = offset + PAGE_SIZE < mine + others && link2(offset + PAGE_SIZE, t("approvalNext"));
  return (previous2 || next) && h("div", "row", previous2, next);
}
async function waiting(session, main2, position2, idle) {
  const offset = /^\d{1,6}$/.test(position2) ? Number(position2) : 0;
  const page = await fetchWaiting(idle, PAGE_SIZE, offset);
  const { person } = session.me;
  const drafts2 = page.drafts.filter(({ signed_by }) => !signed_by.includes(person)).map(
    ({ version, signed_by }) => h("p", "card", h("a", { href: "#rules" }, t("storedDraft", version, formatList(signed_by) || "–")))
  );
  const mine = page.requests.filter(({ approved }) => !approved.includes(person));
  const others = page.requests.filter(({ approved }) => approved.includes(person));
  const list = h("div", "");
  const batch = h("div", "");
  const onReview = (requests) => {
    const showList = (isList) => {
      list.hidden = !isList;
      fill(batch, !isList && review(session, requests, () => showList(true)));
      main2.focus({ preventScroll: true });
      scrollTo(0, 0);
    };
    showList(false);
  };
  const [first] = mine;
  const isOpen = first?.words && offset === 0 && (page.mine === 1 || matchMedia(PHONE).matches);
  const nothing = session.expiry?.severity === "critical" ? "nothingWhileExpired" : "nothingPending";
  fill(
    list,
    isOpen && page.mine > 1 && h("p", "soft hint", t("approvalFirstOf", page.mine)),
    isOpen && pendingDetail(session, first),
    drafts2,
    mine.length > (isOpen ? 1 : 0) && selectable(mine, page.mine, main2, onReview),
    page.mine + drafts2.length === 0 && h("div", "card", empty(t(nothing), t("approvalEmptyHelp"))),
    others.length > 0 && queue(
      t("waitsForOthers", page.others),
      others.map((request3) => row(request3, null))
    ),
    pages(page, offset)
  );
  return [list, batch];
}

// src/keys/backups.ts
var TONES2 = {
  missing: "bad",
  no_recovery_key: "bad",
  not_exportable: "warn",
  due: "info",
  unknown: "plain",
  backed_up: "good"
};
var backupBadge = (state2) => badge(TONES2[state2], t(state2 === "no_recovery_key" ? "keyBackup missing" : `keyBackup ${state2}`));
function backupAdvice(state2, node, url, screen) {
  if (state2 === "backed_up" || state2 === "due") return null;
  const link2 = state2 === "unknown" && url && [" ", consoleLink(node, url, screen)];
  return hint(withCode(t(`keyBackupWhy ${state2}`, node)), link2);
}
var consoleLink = (node, url, screen) => h("a", { href: `${url}/#${screen}` }, t("keysOpenConsole", node));
function backupVerdict(summary) {
  const { backed_up, not_backed_up, unknown, unknown_at, may_lack_keys } = summary;
  const total = backed_up + not_backed_up + unknown;
  const count3 = (value) => groupDigits(String(value));
  const verdict2 = () => {
    if (not_backed_up > 0) return ["bad", t("keysNotBackedUp", count3(not_backed_up), count3(total))];
    if (total === 0) return ["plain", t("keysNoneToBackUp")];
    if (unknown > 0 || may_lack_keys) return ["warn", t("keysSomeBackedUp", count3(backed_up), count3(total))];
    return ["good", total === 1 ? t("keysOneBackedUp") : t("keysAllBackedUp", count3(total))];
  };
  const [tone, sentence2] = verdict2();
  const ask = unknown_at.map(({ node, url }, index) => [
    index > 0 ? t("comma") : " ",
    url ? h("a", { href: `${url}/#keys` }, node) : node
  ]);
  return notice(
    tone,
    h("strong", "", sentence2),
    unknown > 0 && [" ", t("keysUnknownBackups", count3(unknown)), ask],
    may_lack_keys && [" ", t("keysMayLack")]
  );
}

// src/keys/paged.ts
var TYPING_PAUSE_MS = 200;
var PagedList = class {
  constructor(position2, fetchPage, render2) {
    this.position = position2;
    this.fetchPage = fetchPage;
    this.render = render2;
  }
  position;
  fetchPage;
  render;
  element = h("div", { tabindex: "-1", class: "paged-list" });
  range = h("span", { class: "soft hint", "aria-live": "polite" });
  pager = h("div", "pager");
  latestLoad = 0;
  /** The search field, followed by `filters`. */
  form(label, ...filters) {
    const input = h("input", { type: "search", value: this.position.search, maxlength: "100", autocomplete: "off" });
    const form = h("form", { class: "row", role: "search" }, field(label, input), filters);
    let timer2 = 0;
    const search = () => {
      clearTimeout(timer2);
      this.position.search = input.value;
      void this.load(0);
    };
    form.oninput = () => {
      clearTimeout(timer2);
      timer2 = setTimeout(search, TYPING_PAUSE_MS);
    };
    form.onsubmit = (event) => {
      event.preventDefault();
      search();
    };
    return form;
  }
  show(page) {
    const { offset } = this.position;
    const { matches, page_size } = page;
    const end = Math.min(offset + page_size, matches);
    const turn = (label, to, isPossible) => {
      const button2 = new StatusArea().button(label, "small", () => this.load(to).then(() => this.element.focus()));
      button2.disabled = !isPossible;
      return button2;
    };
    fill(this.range, t("keysRange", ...[offset + 1, end, matches].map((count3) => groupDigits(String(count3)))));
    fill(
      this.pager,
      this.range,
      turn(t("keysPrevious"), Math.max(0, offset - page_size), offset > 0),
      turn(t("keysNext"), end, end < matches)
    );
    return fill(this.element, this.render(page), matches > page_size && this.pager);
  }
  async load(offset) {
    const loadId = ++this.latestLoad;
    this.position.offset = offset;
    try {
      const page = await this.fetchPage();
      if (loadId === this.latestLoad) this.show(page);
    } catch (error) {
      if (loadId === this.latestLoad)
        fill(this.element, h("div", { role: "alert" }, notice("bad", formatError(error))));
    }
  }
};

// src/cards/forwards.ts
var LISTED_MAX = 5;
var IN_DOUBT_ALARM_MS = 7 * 24 * 60 * 6e4;
function outcomeBadge({ result, status }) {
  if (result !== "answered") return badge(result === "in_doubt" ? "bad" : "warn", t(`cardForward ${result}`));
  return badge(status !== null && status < 300 ? "good" : "warn", t("cardsAnswered", status ?? "?"));
}
function counts2(forwards) {
  if (!forwards?.counts.length) return h("span", "soft", t("cardsNoneYet"));
  return forwards.counts.map(
    (one) => h("div", "forward-count", `${groupDigits(String(one.count))} × `, outcomeBadge(one))
  );
}
function routesTable({ routes }, forwards) {
  const ofRoute = (name2) => forwards?.find(({ route }) => route === name2);
  const row3 = (route) => [
    h("strong", "", userText(route.name)),
    [userText(route.processor), hint("HTTPS POST", route.host !== null && [" · ", userText(route.host)])],
    [t(route.sends_cvv ? "cardsSendsCvv" : "cardsSendsCard"), hint(formatList(route.currencies))],
    ...forwards ? [counts2(ofRoute(route.name))] : []
  ];
  const removed = (forwards ?? []).filter(({ route }) => !routes.some(({ name: name2 }) => name2 === route)).map((one) => [userText(one.route), h("span", "soft", t("cardsRouteRemoved")), null, counts2(one)]);
  const rows = [...routes.map(row3), ...removed];
  if (rows.length === 0) return empty(t("cardsNoRoutes"), withCode(t("cardsNoRoutesAdvice")));
  return table(
    [t("cardsRoute"), t("cardsProcessor"), t("cardsSends"), ...forwards ? [t("cardsForwards")] : []],
    rows
  );
}
var newestFirst = (all, list) => all.flatMap((one) => one[list].map((forward) => ({ ...forward, route: one.route }))).sort((a, b) => b.time - a.time);
function forwardsTable(tenant, forwards) {
  const rows = forwards.map((one) => [
    h("a", { href: `#request/${tenant}/${one.id}`, "data-step": "" }, time(one.time)),
    userText(one.route),
    outcomeBadge(one),
    one.amount && amount(one.amount, one.currency)
  ]);
  return table([t("time"), t("cardsRoute"), t("cardsResult"), [t("amount"), "number"]], rows);
}
function latestForwards({ tenant }, all) {
  const latest = newestFirst(all, "latest").slice(0, LISTED_MAX);
  return latest.length > 0 && [h("h3", "", t("cardsLatest")), forwardsTable(tenant, latest)];
}
function forwardsInDoubt({ tenant }, all) {
  const listed = newestFirst(all, "in_doubt");
  const [newest] = listed;
  if (!newest) return null;
  const counted = all.flatMap(({ counts: counts3 }) => counts3.filter(({ result }) => result === "in_doubt"));
  const total = groupDigits(String(counted.reduce((sum3, { count: count3 }) => sum3 + count3, 0)));
  const advice = [h("strong", "", t("cardsInDoubt", total)), " ", withCode(t("cardsInDoubtAdvice"))];
  return [
    notice(now() - newest.time < IN_DOUBT_ALARM_MS ? "bad" : "plain", advice),
    collapsible(t("cardsListInDoubt"), forwardsTable(tenant, listed))
  ];
}

// src/cards/rotation.ts
var KEYS = ["data", "index", "kek"];
var number = (value) => groupDigits(String(value));
function progress({ key, state: state2, to, done }, { cards: cards3, versions }) {
  const total = cards3 ?? 0;
  const moved = versions.find((one) => key === "data" && one.key === key && one.number === to)?.cards;
  const finished = Math.min(moved ?? done, total);
  const bar = meter(total > 0 ? finished / total : 0);
  bar.setAttribute("data-tone", "plain");
  return [
    badge(state2 === "paused" ? "warn" : "info", t(state2 === "paused" ? "cardsRotationPaused" : "cardsRotating", to)),
    bar,
    hint(t("cardsProgress", number(finished), number(total)))
  ];
}
function previous({ number: version, cards: cards3 }) {
  return hint(cards3 ? t("cardsPreviousInUse", version, number(cards3)) : t("cardsPrevious", version));
}
function keysTable(stored) {
  const rows = KEYS.flatMap((key) => {
    const versions = stored.versions.filter((one) => one.key === key);
    const current = versions.find(({ state: state2 }) => state2 === "current");
    if (!current) return [];
    const rotation = stored.rotations.find((one) => one.key === key && one.state !== "finished");
    const atRest = h("span", "soft", t(current.number > 1 ? "cardsRotated" : "cardsNeverRotated"));
    return [
      [
        [t(`cardKey ${key}`), hint(t(`cardKeyHelp ${key}`))],
        [t("keysVersionNumber", current.number), versions.filter(({ state: state2 }) => state2 === "previous").map(previous)],
        time(current.created_at),
        rotation ? progress(rotation, stored) : atRest
      ]
    ];
  });
  const headings = [t("keysKey"), t("cardsInUse"), t("keysCreatedAt"), t("cardsRotation")];
  return rows.length > 0 && [h("h3", "", t("cardsKeys")), table(headings, rows)];
}

// src/cards/screen.ts
var STATE_TONES2 = { pending: "info", active: "good", suspended: "warn", deleted: "plain" };
function stateBadges({ state: state2, is_frozen }) {
  const isFrozen = is_frozen && state2 !== "deleted";
  const isShown = state2 !== null && !(isFrozen && state2 === "active");
  return [
    isShown && [" ", badge(STATE_TONES2[state2], t(`cardState ${state2}`))],
    isFrozen && [" ", badge("bad", t("keyState frozen"))]
  ];
}
var fact = (label, ...value) => h("div", "", h("dt", "hint", label), h("dd", "", value));
function facts3({ home, tenant, backup }, { cards: cards3, mode, reuse }) {
  const count3 = cards3 === null ? t("cardsNotCounted") : h("span", "amount", groupDigits(String(cards3)));
  return h(
    "dl",
    "domain-facts",
    fact(t("cardsStored"), count3, hint(t(`cardReuse ${reuse}`))),
    fact(t("cardsMode"), t(`cardMode ${mode}`), hint(t(`cardModeHelp ${mode}`))),
    fact(t("cardsHome"), home, hint(userText(t("cardsOfTenant", tenant)))),
    backup && fact(t("keysBackup"), backupBadge(backup), backupAdvice(backup, home, null, "cards"))
  );
}
function elsewhere({ home, home_url, is_home_reachable, backup }) {
  return [
    notice("info", t("cardsElsewhere", home), home_url && [" ", consoleLink(home, home_url, "cards")]),
    !is_home_reachable && notice("bad", t("cardsHomeAway", home)),
    backup === "no_recovery_key" && h("div", "", backupBadge(backup), backupAdvice(backup, home, null, "cards"))
  ];
}
function domainCard(domain, forwards, thisNode) {
  const { name: name2, home, stored } = domain;
  const kind = forwards?.some(({ counts: counts3 }) => counts3.length > 0) ? "payment" : "admin";
  const activity3 = h("a", { href: linkToActivity(kind, { key: name2 }) }, t("keysActivity"));
  return card(
    [[userText(name2), stateBadges(domain)], activity3],
    forwards && forwardsInDoubt(domain, forwards),
    home !== thisNode && elsewhere(domain),
    stored && [facts3(domain, stored), keysTable(stored)],
    h("h3", "", t("cardsRoutes")),
    routesTable(domain, forwards),
    forwards && latestForwards(domain, forwards)
  );
}
function domainCards({ domains, forwards }, thisNode) {
  if (domains.length === 0) return h("div", "card", empty(t("cardsNoMatch")));
  const ofDomain = ({ name: name2, home }) => home === thisNode && typeof forwards !== "string" ? forwards.routes.filter(({ domain }) => domain === name2) : null;
  return [
    typeof forwards === "string" ? notice("warn", t("cardsForwardsFailed", forwards)) : forwards.behind > 0 && notice("warn", t("cardsIndexing")),
    domains.map((domain) => domainCard(domain, ofDomain(domain), thisNode))
  ];
}
async function cards2(session) {
  const position2 = { search: "", offset: 0 };
  const fetchPage = async () => {
    const [list2, forwards] = await Promise.all([
      call("cards", position2),
      call("forwards", position2).catch(formatError)
    ]);
    return { ...list2, forwards };
  };
  const first = await fetchPage();
  if (first.matches === 0) return h("div", "card", empty(t("cardsNone"), withCode(t("cardsNoneAdvice"))));
  const list = new PagedList(position2, fetchPage, (page) => domainCards(page, session.node));
  return [
    h("p", "soft cards-intro", t("cardsIntro")),
    first.matches > first.page_size && list.form(t("cardsSearch")),
    list.show(first)
  ];
}

// src/fingerprint.ts
var PASSKEY_PREFIX = "passkey:";
var WORDS = 6;
var WORD_BITS = 11;
var ALGORITHMS2 = [
  { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
  { name: "Ed25519" },
  { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" }
];
var wordList;
async function wordsOf(digest) {
  wordList ??= (await (await fetch("/words.txt")).text()).split("\n");
  const bits = Array.from(digest, (byte) => byte.toString(2).padStart(8, "0")).join("");
  const index = (place) => Number.parseInt(bits.slice(place * WORD_BITS, (place + 1) * WORD_BITS), 2);
  return Array.from({ length: WORDS }, (_, place) => wordList?.[index(place)]).join(" ");
}
var spkiOf = (key) => key.startsWith(PASSKEY_PREFIX) ? fromHex(key.slice(PASSKEY_PREFIX.length)) : null;
function fromDer(der) {
  const endOfR = 4 + (der[3] ?? 0);
  const numbers = [der.slice(4, endOfR), der.slice(endOfR + 2)];
  return fromHex(numbers.map((number2) => toHex(number2).padStart(64, "0").slice(-64)).join(""));
}
async function isMadeBy(spki, [authenticatorData, clientData, signature]) {
  const signed = join([fromBase64(authenticatorData), await sha256(fromBase64(clientData))]);
  for (const algorithm of ALGORITHMS2) {
    const key = await crypto.subtle.importKey("spki", spki, algorithm, false, ["verify"]).catch(() => null);
    const bytes2 = fromBase64(signature);
    if (key) return crypto.subtle.verify(algorithm, key, algorithm.name === "ECDSA" ? fromDer(bytes2) : bytes2, signed);
  }
  return false;
}

// src/ceremony/record.ts
function roleOf({ role, node }) {
  const name2 = role === "administrator" || role === "witness" ? t(`ceremonyRole ${role}`) : role;
  return node ? t("roleOfNode", name2, node) : name2;
}
var renderDigest = async (digest) => [
  h("div", "", h("strong", "", await wordsOf(digest))),
  code(toHex(digest))
];
var renderName = ({ name: name2, full_name }) => [userText(full_name), " (", userText(name2), ")"];
async function renderKey({ key }) {
  const spki = spkiOf(key);
  return spki ? [t("passkeyFingerprint"), await renderDigest(await sha256(spki))] : code(key);
}
async function renderOpening({ time_ms, bundle: bundle2, nodes: nodes2, people, seats, console }) {
  const row3 = async (person) => [
    renderName(person),
    userText(formatList(seats.filter((seat) => seat.person === person.name).map(roleOf))),
    await renderKey(person)
  ];
  return [
    definitionList([
      [t("time"), formatTime(time_ms)],
      [t("shareHolders"), userText(formatList(nodes2))],
      [t("policyBundle"), code(bundle2)],
      [t("consolesNeeded"), String(console?.pages_needed)]
    ]),
    h("h3", "", t("participants")),
    table([t("name"), t("roles"), t("publicKey")], await Promise.all(people.map(row3)))
  ];
}
async function describeAction({ action }) {
  const change = (text) => [t("deviation"), h("strong", "", userText(text))];
  if (action === "abort") return [change(t("abortRun"))];
  if ("replace" in action) {
    const { person, with: newcomer } = action.replace;
    return [
      change(t("replacePerson", person, newcomer.name)),
      [t("newcomer"), renderName(newcomer)],
      [t("publicKey"), await renderKey(newcomer)]
    ];
  }
  const { step, seats } = "skip" in action ? action.skip : action.repeat;
  return [
    change("skip" in action ? t("skipStep", step) : t("repeatStep", step, action.repeat.sets_aside.length)),
    [t("participants"), bulletList(seats.map((seat) => [userText(seat.person), ": ", userText(roleOf(seat))]))]
  ];
}
var renderException = async (exception) => [
  h("h3", "", t("exceptionNumber", exception.number)),
  definitionList([
    ...await describeAction(exception),
    [t("givenReason"), userText(exception.reason)],
    [t("time"), formatTime(exception.time_ms)]
  ])
];
async function renderClosing(closing) {
  const { time_ms, aborted, key, exceptions, acceptances, checkpoints, files } = closing;
  const addresses = Object.entries(key?.addresses ?? {}).map(([chain, address2]) => [
    t("rootAddress", chain),
    code(address2)
  ]);
  const duties = acceptances.map(({ seat, recovery_key, recovery_share }) => [
    userText(seat.person),
    userText(roleOf(seat)),
    recovery_key && [t("shareOfRecoveryKey", recovery_share ?? "?"), " ", code(recovery_key)]
  ]);
  return [
    definitionList([
      [t("time"), formatTime(time_ms)],
      [t("filesCovered"), String(files.length)]
    ]),
    aborted && h("p", "bad", t("runAborted")),
    exceptions.length === 0 && h("p", "", t("noExceptions")),
    await Promise.all(exceptions.map(renderException)),
    key && [
      h("h3", "", t("ceremonyKey")),
      key.imported && h("p", "warn", t("keyWasImported")),
      definitionList([
        [t("name"), userText(key.name)],
        ...addresses,
        [t("publicKey"), code(key.public_key)],
        [t("keyIdentity"), code(key.identity)]
      ])
    ],
    duties.length > 0 && [h("h3", "", t("acceptedDuties")), table([t("name"), t("roles"), t("recoveryShare")], duties)],
    h("h3", "", t("logCheckpoints")),
    definitionList(checkpoints.map(({ node, size, root }) => [node, [t("logEntries", size), " ", code(root)]]))
  ];
}
function renderBody({ record }) {
  if (record.kind === "opening") return renderOpening(record.body);
  return record.kind === "exception" ? renderException(record.body) : renderClosing(record.body);
}
async function renderRecord(opened) {
  const { record, opening, isRehearsal } = opened;
  return [
    h("h2", "", t(`record ${record.kind}`)),
    isRehearsal ? h("p", "warn verdict", t("isRehearsal")) : h("p", "", h("strong", "", t("isRealRun"))),
    definitionList([
      [t("ceremonyTitle"), userText(opening.title)],
      [t("ceremonyKey"), userText(opening.key)],
      [t("ceremonyCluster"), userText(opening.cluster)],
      [t("ceremonyTenant"), userText(opening.tenant)],
      [t("runId"), code(opening.run)],
      [t("scriptDigest"), await renderDigest(opened.scriptDigest)],
      [t("record opening"), record.kind !== "opening" && await renderDigest(opened.openingDigest)]
    ]),
    await renderBody(opened),
    collapsible(t("showScript"), pre(opening.script)),
    collapsible(t("showRecord"), pre(JSON.stringify(record.body, null, 2))),
    h("h3", "", t("recordDigest")),
    h("p", "", t("compareRecord")),
    h("div", "verdict", await wordsOf(opened.digest)),
    h("p", "", code(toHex(opened.digest)))
  ];
}

// src/ceremony/signing-file.ts
var FORMAT = "tally-signing-file-1";
var FILE_MAX_BYTES = 3 * 1024 * 1024;
var SIGNABLE = /^application\/vnd\.tally\.(ceremony|rehearsal)\.(opening|exception|closing)\.v1\+json$/;
var Refusal = class extends Error {
};
var reveal = (_, value) => typeof value === "string" ? value.replace(/(?![\n\t])[\p{Cc}\p{Cf}]/gu, "�") : value;
async function decode({ payloadType, payload }) {
  const [type2, mode, kind] = SIGNABLE.exec(payloadType) ?? [];
  if (!type2) throw new Refusal(t("notCeremonyRecord"));
  const bytes2 = fromBase64(payload);
  const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes2);
  const record = { kind, body: JSON.parse(text, reveal) };
  return { mode, record, text, digest: await contentDigest(type2, bytes2) };
}
async function readText(blob) {
  const bytes2 = new Uint8Array(await blob.arrayBuffer());
  return new TextDecoder(bytes2[0] === 255 ? "utf-16le" : bytes2[0] === 254 ? "utf-16be" : "utf-8").decode(bytes2);
}
async function openSigningFile(blob) {
  const file = blob.size <= FILE_MAX_BYTES ? JSON.parse(await readText(blob)) : null;
  if (file?.format !== FORMAT) throw new Refusal(t("notSigningFile"));
  const { mode, record, digest } = await decode(file.record);
  const first = await decode(file.opening);
  const named2 = record.kind === "opening" ? toHex(digest) : record.body.opening;
  if (first.record.kind !== "opening" || first.mode !== mode || named2 !== toHex(first.digest))
    throw new Refusal(t("otherOpening"));
  if (file.assertions.some((assertion) => parseClientData(assertion).challenge !== toBase64(digest)))
    throw new Refusal(t("signedOtherRecord"));
  return {
    file,
    digest,
    record,
    opening: first.record.body,
    openingDigest: first.digest,
    scriptDigest: await sha256(utf8(JSON.parse(first.text).script)),
    isRehearsal: mode === "rehearsal"
  };
}
function peopleOf({ opening, record }) {
  const exceptions = record.kind === "closing" ? record.body.exceptions : record.kind === "exception" ? [record.body] : [];
  const newcomers = exceptions.flatMap(
    ({ action }) => action !== "abort" && "replace" in action ? [action.replace.with] : []
  );
  return [...opening.people, ...newcomers];
}

// src/ceremony/screen.ts
function newPasskey(nodeInfo) {
  const statusArea = new StatusArea();
  const result = h("div", "");
  const person = h("input", { required: "", pattern: "[A-Za-z0-9][A-Za-z0-9._\\-]{0,63}", autocapitalize: "none" });
  const submit2 = async () => {
    const passkey = await create(nodeInfo, `${person.value} (${t("ceremony")})`);
    await call("enrol", { ...passkey, person: person.value, label: "ceremony", admin: false });
    const spki = fromBase64(passkey.key);
    const entry = `name = "${person.value}"
key = "${PASSKEY_PREFIX}${toHex(spki)}"
`;
    const copy = statusArea.button(
      t("copy"),
      "",
      () => navigator.clipboard.writeText(entry).then(() => statusArea.show("good", t("copied")))
    );
    const words = h("p", "verdict", code(await wordsOf(await sha256(spki))));
    fill(result, h("p", "", t("sendCeremonyEntry")), pre(entry), copy, h("p", "", t("keepFingerprint")), words);
    statusArea.show("good", t("passkeyCreated"));
  };
  return [
    h("h2", "", t("beforeCeremony")),
    h("p", "", t("ceremonyPasskeyHelp")),
    statusArea.form([field(t("shortName"), person, "wide")], t("createPasskey"), "", submit2),
    statusArea.element,
    result
  ];
}
function consolesOf(nodeInfo, { opening: { cluster, console } }) {
  if (cluster !== nodeInfo.cluster) throw new Refusal(t("otherCluster", cluster, nodeInfo.cluster));
  if (console?.rp_id !== nodeInfo.rp_id || !Object.values(console.pages).includes(location.origin))
    throw new Refusal(t("consoleNotListed"));
  return console;
}
async function signerOf(opened) {
  const { file, record } = opened;
  for (const person of peopleOf(opened)) {
    const spki = spkiOf(person.key);
    const matches = spki && await Promise.all(file.assertions.map((assertion) => isMadeBy(spki, assertion)));
    if (matches?.every(Boolean)) return person;
  }
  if (record.kind === "exception" && record.body.number > 1) return null;
  throw new Refusal(t("notParticipant"));
}
function save({ record, file }, signer) {
  const label = record.kind === "exception" ? `exception-${record.body.number}` : record.kind;
  const name2 = `${label}.${signer?.name ?? "passkey"}.signed-${file.assertions.length}.json`;
  download(name2, "application/json", [`${JSON.stringify(file)}
`]);
}
async function renderActions(nodeInfo, opened, statusArea, onSigned) {
  const { file, record, digest } = opened;
  const { pages: pages2, pages_needed } = consolesOf(nodeInfo, opened);
  const origins = file.assertions.map((assertion) => parseClientData(assertion).origin);
  const signer = origins.length > 0 ? await signerOf(opened) : null;
  const signedBy = origins.length > 0 && (signer ? h("p", "", t("signedAs"), " ", userText(signer.full_name)) : h("p", "warn", t("signerUnknown")));
  const saveButton = statusArea.button(t("saveSigned"), "primary", async () => save(opened, signer));
  if (origins.length >= pages_needed) return [signedBy, h("p", "good", t("returnSignedFile")), saveButton];
  if (origins.includes(location.origin)) {
    const others = Object.values(pages2).filter((origin) => !origins.includes(origin));
    const advice = h("p", "warn", t("signAtOtherConsole", origins.length, pages_needed));
    return [signedBy, advice, others.map((origin) => h("p", "", code(`${origin}/#ceremony`))), saveButton];
  }
  const sign2 = async () => {
    const { credential, assertions } = await getAssertion(nodeInfo, digest, file.credential ? [file.credential] : []);
    await onSigned({ ...file, credential, assertions: [...file.assertions, ...assertions] });
  };
  return [
    signedBy,
    origins.length > 0 && h("p", "warn", t("readRecordAgain")),
    h("p", "", t(`meaning ${record.kind}`)),
    statusArea.button(t(opened.isRehearsal ? "signRehearsal" : "signRecord"), "primary", sign2)
  ];
}
async function renderFile(nodeInfo, opened) {
  const statusArea = new StatusArea();
  const actions = h("div", { tabindex: "-1" });
  const onSigned = async (file) => {
    fill(actions, await renderActions(nodeInfo, { ...opened, file }, statusArea, onSigned)).focus();
  };
  fill(actions, await renderActions(nodeInfo, opened, statusArea, onSigned));
  return h("article", { class: "card", tabindex: "-1" }, await renderRecord(opened), actions, statusArea.element);
}
function ceremony2(nodeInfo) {
  const statusArea = new StatusArea();
  const shown = h("div", "");
  const input = h("input", { type: "file" });
  const open = async (blob) => {
    fill(shown);
    try {
      const article = await renderFile(nodeInfo, await openSigningFile(blob));
      fill(shown, article);
      article.focus();
    } catch (error) {
      throw error instanceof Refusal ? error : new Refusal(t("notSigningFile"));
    }
  };
  input.onchange = () => {
    const blob = input.files?.[0];
    if (blob) void statusArea.run(() => open(blob));
  };
  input.onclick = () => {
    input.value = "";
  };
  return [
    h("p", "", t("ceremonyHelp")),
    h("section", "card", newPasskey(nodeInfo)),
    h("section", "card", h("h2", "", t("duringCeremony")), field(t("signingFile"), input, "wide"), statusArea.element),
    shown
  ];
}

// src/keys/balances.ts
var REPORT_AGE_MAX_MS = 15 * 6e4;
var BLOCK_AGE_MAX_MS = 3 * 60 * 6e4;
var LISTED_MAX2 = 3;
var isStale = (one) => now() - one.reported_at > REPORT_AGE_MAX_MS || one.amount !== null && now() - one.block_time > BLOCK_AGE_MAX_MS;
var staleBadge = (all) => all.some(isStale) && [" ", badge("warn", t("keysStale"))];
var figure = (one) => one.amount === null ? h("span", "soft", userText(t("keysAmountUnknown", one.asset))) : amount(one.amount, one.asset);
var byClient = (all) => [...new Set(all.map(({ client }) => client))].map((client) => all.filter((one) => one.client === client));
function balanceSummary({ balances, main: main2 }) {
  const [latest = []] = byClient(balances);
  const [first] = latest;
  if (!first) return main2 && h("span", "soft", t("keysNotReported"));
  const held = latest.filter((one) => one.amount === null || Number(one.amount) !== 0);
  const listed = (held.length > 0 ? held : latest).slice(0, LISTED_MAX2);
  const line = (one, index) => [
    h("div", "", figure(one)),
    one.chain !== listed[index + 1]?.chain && hint(userText(chainName(one.chain)))
  ];
  return [
    listed.map(line),
    held.length > LISTED_MAX2 && hint(t("keysMore", held.length - LISTED_MAX2)),
    hint(h("span", "nowrap", formatRelative(first.reported_at)), staleBadge(latest))
  ];
}
function report(balances) {
  const [first] = balances;
  const row3 = (one) => [
    h("strong", "", figure(one)),
    userText(chainName(one.chain)),
    one.amount !== null && groupDigits(String(one.addresses)),
    one.amount === null ? h("span", "soft", t("keysChainUnread")) : [groupDigits(String(one.block)), hint(formatRelative(one.block_time))]
  ];
  return first && h(
    "div",
    "balance-report",
    table(
      [t("keysBalance"), t("keysChain"), [t("keysAddressCount"), "number"], [t("keysBlock"), "number"]],
      balances.map(row3)
    ),
    hint(
      userText(t("keysReportedBy", first.client, formatRelative(first.reported_at))),
      " · ",
      time(first.reported_at),
      staleBadge(balances)
    ),
    balances.some(isStale) && hint(withCode(t("keysStaleAdvice")))
  );
}
function balancesCard({ balances, main: main2 }) {
  if (balances.length === 0)
    return main2 && card(t("keysBalances"), empty(t("keysNoBalances"), withCode(t("keysNoBalancesAdvice"))));
  const reports2 = byClient(balances);
  return card(t("keysBalances"), reports2.length > 1 && hint(t("keysSeveralReports")), reports2.map(report));
}

// node_modules/uqr/dist/index.mjs
var QrCodeDataType = /* @__PURE__ */ ((QrCodeDataType2) => {
  QrCodeDataType2[QrCodeDataType2["Border"] = -1] = "Border";
  QrCodeDataType2[QrCodeDataType2["Data"] = 0] = "Data";
  QrCodeDataType2[QrCodeDataType2["Function"] = 1] = "Function";
  QrCodeDataType2[QrCodeDataType2["Position"] = 2] = "Position";
  QrCodeDataType2[QrCodeDataType2["Timing"] = 3] = "Timing";
  QrCodeDataType2[QrCodeDataType2["Alignment"] = 4] = "Alignment";
  return QrCodeDataType2;
})(QrCodeDataType || {});
var LOW = [0, 1];
var MEDIUM = [1, 0];
var QUARTILE = [2, 3];
var HIGH = [3, 2];
var EccMap = {
  L: LOW,
  M: MEDIUM,
  Q: QUARTILE,
  H: HIGH
};
var NUMERIC_REGEX = /^\d*$/;
var ALPHANUMERIC_REGEX = /^[A-Z0-9 $%*+./:-]*$/;
var ALPHANUMERIC_CHARSET = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ $%*+-./:";
var MIN_VERSION = 1;
var MAX_VERSION = 40;
var PENALTY_N1 = 3;
var PENALTY_N2 = 3;
var PENALTY_N3 = 40;
var PENALTY_N4 = 10;
var ECC_CODEWORDS_PER_BLOCK = [
  // Version: (note that index 0 is for padding, and is set to an illegal value)
  // 0,  1,  2,  3,  4,  5,  6,  7,  8,  9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40    Error correction level
  [-1, 7, 10, 15, 20, 26, 18, 20, 24, 30, 18, 20, 24, 26, 30, 22, 24, 28, 30, 28, 28, 28, 28, 30, 30, 26, 28, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30],
  // Low
  [-1, 10, 16, 26, 18, 24, 16, 18, 22, 22, 26, 30, 22, 22, 24, 24, 28, 28, 26, 26, 26, 26, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28, 28],
  // Medium
  [-1, 13, 22, 18, 26, 18, 24, 18, 22, 20, 24, 28, 26, 24, 20, 30, 24, 28, 28, 26, 30, 28, 30, 30, 30, 30, 28, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30],
  // Quartile
  [-1, 17, 28, 22, 16, 22, 28, 26, 26, 24, 28, 24, 28, 22, 24, 24, 30, 28, 28, 26, 28, 30, 24, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30]
  // High
];
var NUM_ERROR_CORRECTION_BLOCKS = [
  // Version: (note that index 0 is for padding, and is set to an illegal value)
  // 0, 1, 2, 3, 4, 5, 6, 7, 8, 9,10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40    Error correction level
  [-1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 4, 4, 4, 4, 4, 6, 6, 6, 6, 7, 8, 8, 9, 9, 10, 12, 12, 12, 13, 14, 15, 16, 17, 18, 19, 19, 20, 21, 22, 24, 25],
  // Low
  [-1, 1, 1, 1, 2, 2, 4, 4, 4, 5, 5, 5, 8, 9, 9, 10, 10, 11, 13, 14, 16, 17, 17, 18, 20, 21, 23, 25, 26, 28, 29, 31, 33, 35, 37, 38, 40, 43, 45, 47, 49],
  // Medium
  [-1, 1, 1, 2, 2, 4, 4, 6, 6, 8, 8, 8, 10, 12, 16, 12, 17, 16, 18, 21, 20, 23, 23, 25, 27, 29, 34, 34, 35, 38, 40, 43, 45, 48, 51, 53, 56, 59, 62, 65, 68],
  // Quartile
  [-1, 1, 1, 2, 4, 4, 4, 5, 6, 8, 8, 11, 11, 16, 16, 18, 16, 19, 21, 25, 25, 25, 34, 30, 32, 35, 37, 40, 42, 45, 48, 51, 54, 57, 60, 63, 66, 70, 74, 77, 81]
  // High
];
var QrCode = class {
  /* -- Constructor (low level) and fields -- */
  // Creates a new QR Code with the given version number,
  // error correction level, data codeword bytes, and mask number.
  // This is a low-level API that most users should not use directly.
  // A mid-level API is the encodeSegments() function.
  constructor(version, ecc, dataCodewords, msk) {
    this.version = version;
    this.ecc = ecc;
    if (version < MIN_VERSION || version > MAX_VERSION)
      throw new RangeError("Version value out of range");
    if (msk < -1 || msk > 7)
      throw new RangeError("Mask value out of range");
    this.size = version * 4 + 17;
    const row3 = Array.from({ length: this.size }).fill(false);
    for (let i = 0; i < this.size; i++) {
      this.modules.push(row3.slice());
      this.types.push(row3.map(() => 0));
    }
    this.drawFunctionPatterns();
    const allCodewords = this.addEccAndInterleave(dataCodewords);
    this.drawCodewords(allCodewords);
    if (msk === -1) {
      let minPenalty = 1e9;
      for (let i = 0; i < 8; i++) {
        this.applyMask(i);
        this.drawFormatBits(i);
        const penalty = this.getPenaltyScore();
        if (penalty < minPenalty) {
          msk = i;
          minPenalty = penalty;
        }
        this.applyMask(i);
      }
    }
    this.mask = msk;
    this.applyMask(msk);
    this.drawFormatBits(msk);
  }
  /* -- Fields -- */
  // The width and height of this QR Code, measured in modules, between
  // 21 and 177 (inclusive). This is equal to version * 4 + 17.
  size;
  // The index of the mask pattern used in this QR Code, which is between 0 and 7 (inclusive).
  // Even if a QR Code is created with automatic masking requested (mask = -1),
  // the resulting object still has a mask value between 0 and 7.
  mask;
  // The modules of this QR Code (false = light, true = dark).
  // Immutable after constructor finishes. Accessed through getModule().
  modules = [];
  types = [];
  /* -- Accessor methods -- */
  // Returns the color of the module (pixel) at the given coordinates, which is false
  // for light or true for dark. The top left corner has the coordinates (x=0, y=0).
  // If the given coordinates are out of bounds, then false (light) is returned.
  getModule(x, y) {
    return x >= 0 && x < this.size && y >= 0 && y < this.size && this.modules[y][x];
  }
  /* -- Private helper methods for constructor: Drawing function modules -- */
  // Reads this object's version field, and draws and marks all function modules.
  drawFunctionPatterns() {
    for (let i = 0; i < this.size; i++) {
      this.setFunctionModule(6, i, i % 2 === 0, QrCodeDataType.Timing);
      this.setFunctionModule(i, 6, i % 2 === 0, QrCodeDataType.Timing);
    }
    this.drawFinderPattern(3, 3);
    this.drawFinderPattern(this.size - 4, 3);
    this.drawFinderPattern(3, this.size - 4);
    const alignPatPos = this.getAlignmentPatternPositions();
    const numAlign = alignPatPos.length;
    for (let i = 0; i < numAlign; i++) {
      for (let j = 0; j < numAlign; j++) {
        if (!(i === 0 && j === 0 || i === 0 && j === numAlign - 1 || i === numAlign - 1 && j === 0))
          this.drawAlignmentPattern(alignPatPos[i], alignPatPos[j]);
      }
    }
    this.drawFormatBits(0);
    this.drawVersion();
  }
  // Draws two copies of the format bits (with its own error correction code)
  // based on the given mask and this object's error correction level field.
  drawFormatBits(mask) {
    const data = this.ecc[1] << 3 | mask;
    let rem = data;
    for (let i = 0; i < 10; i++)
      rem = rem << 1 ^ (rem >>> 9) * 1335;
    const bits = (data << 10 | rem) ^ 21522;
    for (let i = 0; i <= 5; i++)
      this.setFunctionModule(8, i, getBit(bits, i));
    this.setFunctionModule(8, 7, getBit(bits, 6));
    this.setFunctionModule(8, 8, getBit(bits, 7));
    this.setFunctionModule(7, 8, getBit(bits, 8));
    for (let i = 9; i < 15; i++)
      this.setFunctionModule(14 - i, 8, getBit(bits, i));
    for (let i = 0; i < 8; i++)
      this.setFunctionModule(this.size - 1 - i, 8, getBit(bits, i));
    for (let i = 8; i < 15; i++)
      this.setFunctionModule(8, this.size - 15 + i, getBit(bits, i));
    this.setFunctionModule(8, this.size - 8, true);
  }
  // Draws two copies of the version bits (with its own error correction code),
  // based on this object's version field, iff 7 <= version <= 40.
  drawVersion() {
    if (this.version < 7)
      return;
    let rem = this.version;
    for (let i = 0; i < 12; i++)
      rem = rem << 1 ^ (rem >>> 11) * 7973;
    const bits = this.version << 12 | rem;
    for (let i = 0; i < 18; i++) {
      const color = getBit(bits, i);
      const a = this.size - 11 + i % 3;
      const b = Math.floor(i / 3);
      this.setFunctionModule(a, b, color);
      this.setFunctionModule(b, a, color);
    }
  }
  // Draws a 9*9 finder pattern including the border separator,
  // with the center module at (x, y). Modules can be out of bounds.
  drawFinderPattern(x, y) {
    for (let dy = -4; dy <= 4; dy++) {
      for (let dx = -4; dx <= 4; dx++) {
        const dist = Math.max(Math.abs(dx), Math.abs(dy));
        const xx = x + dx;
        const yy = y + dy;
        if (xx >= 0 && xx < this.size && yy >= 0 && yy < this.size)
          this.setFunctionModule(xx, yy, dist !== 2 && dist !== 4, QrCodeDataType.Position);
      }
    }
  }
  // Draws a 5*5 alignment pattern, with the center module
  // at (x, y). All modules must be in bounds.
  drawAlignmentPattern(x, y) {
    for (let dy = -2; dy <= 2; dy++) {
      for (let dx = -2; dx <= 2; dx++) {
        this.setFunctionModule(
          x + dx,
          y + dy,
          Math.max(Math.abs(dx), Math.abs(dy)) !== 1,
          QrCodeDataType.Alignment
        );
      }
    }
  }
  // Sets the color of a module and marks it as a function module.
  // Only used by the constructor. Coordinates must be in bounds.
  setFunctionModule(x, y, isDark, type2 = QrCodeDataType.Function) {
    this.modules[y][x] = isDark;
    this.types[y][x] = type2;
  }
  /* -- Private helper methods for constructor: Codewords and masking -- */
  // Returns a new byte string representing the given data with the appropriate error correction
  // codewords appended to it, based on this object's version and error correction level.
  addEccAndInterleave(data) {
    const ver = this.version;
    const ecl = this.ecc;
    if (data.length !== getNumDataCodewords(ver, ecl))
      throw new RangeError("Invalid argument");
    const numBlocks = NUM_ERROR_CORRECTION_BLOCKS[ecl[0]][ver];
    const blockEccLen = ECC_CODEWORDS_PER_BLOCK[ecl[0]][ver];
    const rawCodewords = Math.floor(getNumRawDataModules(ver) / 8);
    const numShortBlocks = numBlocks - rawCodewords % numBlocks;
    const shortBlockLen = Math.floor(rawCodewords / numBlocks);
    const blocks = [];
    const rsDiv = reedSolomonComputeDivisor(blockEccLen);
    for (let i = 0, k = 0; i < numBlocks; i++) {
      const dat = data.slice(k, k + shortBlockLen - blockEccLen + (i < numShortBlocks ? 0 : 1));
      k += dat.length;
      const ecc = reedSolomonComputeRemainder(dat, rsDiv);
      if (i < numShortBlocks)
        dat.push(0);
      blocks.push(dat.concat(ecc));
    }
    const result = [];
    for (let i = 0; i < blocks[0].length; i++) {
      blocks.forEach((block, j) => {
        if (i !== shortBlockLen - blockEccLen || j >= numShortBlocks)
          result.push(block[i]);
      });
    }
    return result;
  }
  // Draws the given sequence of 8-bit codewords (data and error correction) onto the entire
  // data area of this QR Code. Function modules need to be marked off before this is called.
  drawCodewords(data) {
    if (data.length !== Math.floor(getNumRawDataModules(this.version) / 8))
      throw new RangeError("Invalid argument");
    let i = 0;
    for (let right = this.size - 1; right >= 1; right -= 2) {
      if (right === 6)
        right = 5;
      for (let vert = 0; vert < this.size; vert++) {
        for (let j = 0; j < 2; j++) {
          const x = right - j;
          const upward = (right + 1 & 2) === 0;
          const y = upward ? this.size - 1 - vert : vert;
          if (!this.types[y][x] && i < data.length * 8) {
            this.modules[y][x] = getBit(data[i >>> 3], 7 - (i & 7));
            i++;
          }
        }
      }
    }
  }
  // XORs the codeword modules in this QR Code with the given mask pattern.
  // The function modules must be marked and the codeword bits must be drawn
  // before masking. Due to the arithmetic of XOR, calling applyMask() with
  // the same mask value a second time will undo the mask. A final well-formed
  // QR Code needs exactly one (not zero, two, etc.) mask applied.
  applyMask(mask) {
    if (mask < 0 || mask > 7)
      throw new RangeError("Mask value out of range");
    for (let y = 0; y < this.size; y++) {
      for (let x = 0; x < this.size; x++) {
        let invert;
        switch (mask) {
          case 0:
            invert = (x + y) % 2 === 0;
            break;
          case 1:
            invert = y % 2 === 0;
            break;
          case 2:
            invert = x % 3 === 0;
            break;
          case 3:
            invert = (x + y) % 3 === 0;
            break;
          case 4:
            invert = (Math.floor(x / 3) + Math.floor(y / 2)) % 2 === 0;
            break;
          case 5:
            invert = x * y % 2 + x * y % 3 === 0;
            break;
          case 6:
            invert = (x * y % 2 + x * y % 3) % 2 === 0;
            break;
          case 7:
            invert = ((x + y) % 2 + x * y % 3) % 2 === 0;
            break;
          default:
            throw new Error("Unreachable");
        }
        if (!this.types[y][x] && invert)
          this.modules[y][x] = !this.modules[y][x];
      }
    }
  }
  // Calculates and returns the penalty score based on state of this QR Code's current modules.
  // This is used by the automatic mask choice algorithm to find the mask pattern that yields the lowest score.
  getPenaltyScore() {
    let result = 0;
    for (let y = 0; y < this.size; y++) {
      let runColor = false;
      let runX = 0;
      const runHistory = [0, 0, 0, 0, 0, 0, 0];
      for (let x = 0; x < this.size; x++) {
        if (this.modules[y][x] === runColor) {
          runX++;
          if (runX === 5)
            result += PENALTY_N1;
          else if (runX > 5)
            result++;
        } else {
          this.finderPenaltyAddHistory(runX, runHistory);
          if (!runColor)
            result += this.finderPenaltyCountPatterns(runHistory) * PENALTY_N3;
          runColor = this.modules[y][x];
          runX = 1;
        }
      }
      result += this.finderPenaltyTerminateAndCount(runColor, runX, runHistory) * PENALTY_N3;
    }
    for (let x = 0; x < this.size; x++) {
      let runColor = false;
      let runY = 0;
      const runHistory = [0, 0, 0, 0, 0, 0, 0];
      for (let y = 0; y < this.size; y++) {
        if (this.modules[y][x] === runColor) {
          runY++;
          if (runY === 5)
            result += PENALTY_N1;
          else if (runY > 5)
            result++;
        } else {
          this.finderPenaltyAddHistory(runY, runHistory);
          if (!runColor)
            result += this.finderPenaltyCountPatterns(runHistory) * PENALTY_N3;
          runColor = this.modules[y][x];
          runY = 1;
        }
      }
      result += this.finderPenaltyTerminateAndCount(runColor, runY, runHistory) * PENALTY_N3;
    }
    for (let y = 0; y < this.size - 1; y++) {
      for (let x = 0; x < this.size - 1; x++) {
        const color = this.modules[y][x];
        if (color === this.modules[y][x + 1] && color === this.modules[y + 1][x] && color === this.modules[y + 1][x + 1]) {
          result += PENALTY_N2;
        }
      }
    }
    let dark = 0;
    for (const row3 of this.modules)
      dark = row3.reduce((sum3, color) => sum3 + (color ? 1 : 0), dark);
    const total = this.size * this.size;
    const k = Math.ceil(Math.abs(dark * 20 - total * 10) / total) - 1;
    result += k * PENALTY_N4;
    return result;
  }
  /* -- Private helper functions -- */
  // Returns an ascending list of positions of alignment patterns for this version number.
  // Each position is in the range [0,177), and are used on both the x and y axes.
  // This could be implemented as lookup table of 40 variable-length lists of integers.
  getAlignmentPatternPositions() {
    if (this.version === 1) {
      return [];
    } else {
      const numAlign = Math.floor(this.version / 7) + 2;
      const step = this.version === 32 ? 26 : Math.ceil((this.version * 4 + 4) / (numAlign * 2 - 2)) * 2;
      const result = [6];
      for (let pos = this.size - 7; result.length < numAlign; pos -= step)
        result.splice(1, 0, pos);
      return result;
    }
  }
  // Can only be called immediately after a light run is added, and
  // returns either 0, 1, or 2. A helper function for getPenaltyScore().
  finderPenaltyCountPatterns(runHistory) {
    const n = runHistory[1];
    const core = n > 0 && runHistory[2] === n && runHistory[3] === n * 3 && runHistory[4] === n && runHistory[5] === n;
    return (core && runHistory[0] >= n * 4 && runHistory[6] >= n ? 1 : 0) + (core && runHistory[6] >= n * 4 && runHistory[0] >= n ? 1 : 0);
  }
  // Must be called at the end of a line (row or column) of modules. A helper function for getPenaltyScore().
  finderPenaltyTerminateAndCount(currentRunColor, currentRunLength, runHistory) {
    if (currentRunColor) {
      this.finderPenaltyAddHistory(currentRunLength, runHistory);
      currentRunLength = 0;
    }
    currentRunLength += this.size;
    this.finderPenaltyAddHistory(currentRunLength, runHistory);
    return this.finderPenaltyCountPatterns(runHistory);
  }
  // Pushes the given value to the front and drops the last value. A helper function for getPenaltyScore().
  finderPenaltyAddHistory(currentRunLength, runHistory) {
    if (runHistory[0] === 0)
      currentRunLength += this.size;
    runHistory.pop();
    runHistory.unshift(currentRunLength);
  }
};
function appendBits(val, len, bb) {
  if (len < 0 || len > 31 || val >>> len !== 0)
    throw new RangeError("Value out of range");
  for (let i = len - 1; i >= 0; i--)
    bb.push(val >>> i & 1);
}
function getBit(x, i) {
  return (x >>> i & 1) !== 0;
}
var QrSegment = class {
  // Creates a new QR Code segment with the given attributes and data.
  // The character count (numChars) must agree with the mode and the bit buffer length,
  // but the constraint isn't checked. The given bit buffer is cloned and stored.
  constructor(mode, numChars, bitData) {
    this.mode = mode;
    this.numChars = numChars;
    this.bitData = bitData;
    if (numChars < 0)
      throw new RangeError("Invalid argument");
    this.bitData = bitData.slice();
  }
  /* -- Methods -- */
  // Returns a new copy of the data bits of this segment.
  getData() {
    return this.bitData.slice();
  }
};
var MODE_NUMERIC = [1, 10, 12, 14];
var MODE_ALPHANUMERIC = [2, 9, 11, 13];
var MODE_BYTE = [4, 8, 16, 16];
function numCharCountBits(mode, ver) {
  return mode[Math.floor((ver + 7) / 17) + 1];
}
function makeBytes(data) {
  const bb = [];
  for (const b of data)
    appendBits(b, 8, bb);
  return new QrSegment(MODE_BYTE, data.length, bb);
}
function makeNumeric(digits) {
  if (!isNumeric(digits))
    throw new RangeError("String contains non-numeric characters");
  const bb = [];
  for (let i = 0; i < digits.length; ) {
    const n = Math.min(digits.length - i, 3);
    appendBits(Number.parseInt(digits.substring(i, i + n), 10), n * 3 + 1, bb);
    i += n;
  }
  return new QrSegment(MODE_NUMERIC, digits.length, bb);
}
function makeAlphanumeric(text) {
  if (!isAlphanumeric(text))
    throw new RangeError("String contains unencodable characters in alphanumeric mode");
  const bb = [];
  let i;
  for (i = 0; i + 2 <= text.length; i += 2) {
    let temp = ALPHANUMERIC_CHARSET.indexOf(text.charAt(i)) * 45;
    temp += ALPHANUMERIC_CHARSET.indexOf(text.charAt(i + 1));
    appendBits(temp, 11, bb);
  }
  if (i < text.length)
    appendBits(ALPHANUMERIC_CHARSET.indexOf(text.charAt(i)), 6, bb);
  return new QrSegment(MODE_ALPHANUMERIC, text.length, bb);
}
function makeSegments(text) {
  if (text === "")
    return [];
  else if (isNumeric(text))
    return [makeNumeric(text)];
  else if (isAlphanumeric(text))
    return [makeAlphanumeric(text)];
  else
    return [makeBytes(toUtf8ByteArray(text))];
}
function isNumeric(text) {
  return NUMERIC_REGEX.test(text);
}
function isAlphanumeric(text) {
  return ALPHANUMERIC_REGEX.test(text);
}
function getTotalBits(segs, version) {
  let result = 0;
  for (const seg of segs) {
    const ccbits = numCharCountBits(seg.mode, version);
    if (seg.numChars >= 1 << ccbits)
      return Number.POSITIVE_INFINITY;
    result += 4 + ccbits + seg.bitData.length;
  }
  return result;
}
function toUtf8ByteArray(str) {
  str = encodeURI(str);
  const result = [];
  for (let i = 0; i < str.length; i++) {
    if (str.charAt(i) !== "%") {
      result.push(str.charCodeAt(i));
    } else {
      result.push(Number.parseInt(str.substring(i + 1, i + 3), 16));
      i += 2;
    }
  }
  return result;
}
function getNumRawDataModules(ver) {
  if (ver < MIN_VERSION || ver > MAX_VERSION)
    throw new RangeError("Version number out of range");
  let result = (16 * ver + 128) * ver + 64;
  if (ver >= 2) {
    const numAlign = Math.floor(ver / 7) + 2;
    result -= (25 * numAlign - 10) * numAlign - 55;
    if (ver >= 7)
      result -= 36;
  }
  return result;
}
function getNumDataCodewords(ver, ecl) {
  return Math.floor(getNumRawDataModules(ver) / 8) - ECC_CODEWORDS_PER_BLOCK[ecl[0]][ver] * NUM_ERROR_CORRECTION_BLOCKS[ecl[0]][ver];
}
function reedSolomonComputeDivisor(degree) {
  if (degree < 1 || degree > 255)
    throw new RangeError("Degree out of range");
  const result = [];
  for (let i = 0; i < degree - 1; i++)
    result.push(0);
  result.push(1);
  let root = 1;
  for (let i = 0; i < degree; i++) {
    for (let j = 0; j < result.length; j++) {
      result[j] = reedSolomonMultiply(result[j], root);
      if (j + 1 < result.length)
        result[j] ^= result[j + 1];
    }
    root = reedSolomonMultiply(root, 2);
  }
  return result;
}
function reedSolomonComputeRemainder(data, divisor) {
  const result = divisor.map((_) => 0);
  for (const b of data) {
    const factor = b ^ result.shift();
    result.push(0);
    divisor.forEach((coef, i) => result[i] ^= reedSolomonMultiply(coef, factor));
  }
  return result;
}
function reedSolomonMultiply(x, y) {
  if (x >>> 8 !== 0 || y >>> 8 !== 0)
    throw new RangeError("Byte out of range");
  let z = 0;
  for (let i = 7; i >= 0; i--) {
    z = z << 1 ^ (z >>> 7) * 285;
    z ^= (y >>> i & 1) * x;
  }
  return z;
}
function encodeSegments(segs, ecl, minVersion = 1, maxVersion = 40, mask = -1, boostEcl = true) {
  if (!(MIN_VERSION <= minVersion && minVersion <= maxVersion && maxVersion <= MAX_VERSION) || mask < -1 || mask > 7) {
    throw new RangeError("Invalid value");
  }
  let version;
  let dataUsedBits;
  for (version = minVersion; ; version++) {
    const dataCapacityBits2 = getNumDataCodewords(version, ecl) * 8;
    const usedBits = getTotalBits(segs, version);
    if (usedBits <= dataCapacityBits2) {
      dataUsedBits = usedBits;
      break;
    }
    if (version >= maxVersion)
      throw new RangeError("Data too long");
  }
  for (const newEcl of [MEDIUM, QUARTILE, HIGH]) {
    if (boostEcl && dataUsedBits <= getNumDataCodewords(version, newEcl) * 8)
      ecl = newEcl;
  }
  const bb = [];
  for (const seg of segs) {
    appendBits(seg.mode[0], 4, bb);
    appendBits(seg.numChars, numCharCountBits(seg.mode, version), bb);
    for (const b of seg.getData())
      bb.push(b);
  }
  const dataCapacityBits = getNumDataCodewords(version, ecl) * 8;
  appendBits(0, Math.min(4, dataCapacityBits - bb.length), bb);
  appendBits(0, (8 - bb.length % 8) % 8, bb);
  for (let padByte = 236; bb.length < dataCapacityBits; padByte ^= 236 ^ 17)
    appendBits(padByte, 8, bb);
  const dataCodewords = Array.from({ length: Math.ceil(bb.length / 8) }, () => 0);
  bb.forEach((b, i) => dataCodewords[i >>> 3] |= b << 7 - (i & 7));
  return new QrCode(version, ecl, dataCodewords, mask);
}
function encode(data, options) {
  const {
    ecc = "L",
    boostEcc = false,
    minVersion = 1,
    maxVersion = 40,
    maskPattern = -1,
    border = 1
  } = options || {};
  const segment = typeof data === "string" ? makeSegments(data) : Array.isArray(data) ? [makeBytes(data)] : void 0;
  if (!segment)
    throw new Error(`uqr only supports encoding string and binary data, but got: ${typeof data}`);
  const qr = encodeSegments(
    segment,
    EccMap[ecc],
    minVersion,
    maxVersion,
    maskPattern,
    boostEcc
  );
  const result = addBorder({
    version: qr.version,
    maskPattern: qr.mask,
    size: qr.size,
    data: qr.modules,
    types: qr.types
  }, border);
  if (options?.invert)
    result.data = result.data.map((row3) => row3.map((mod) => !mod));
  options?.onEncoded?.(result);
  return result;
}
function addBorder(input, border = 1) {
  if (!border)
    return input;
  const { size } = input;
  const newSize = size + border * 2;
  input.size = newSize;
  input.data.forEach((row3) => {
    for (let i = 0; i < border; i++) {
      row3.unshift(false);
      row3.push(false);
    }
  });
  for (let i = 0; i < border; i++) {
    input.data.unshift(Array.from({ length: newSize }, (_) => false));
    input.data.push(Array.from({ length: newSize }, (_) => false));
  }
  const b = QrCodeDataType.Border;
  input.types.forEach((row3) => {
    for (let i = 0; i < border; i++) {
      row3.unshift(b);
      row3.push(b);
    }
  });
  for (let i = 0; i < border; i++) {
    input.types.unshift(Array.from({ length: newSize }, (_) => b));
    input.types.push(Array.from({ length: newSize }, (_) => b));
  }
  return input;
}

// src/keys/qr.ts
var QUIET_ZONE = 4;
function qrCode(text, label) {
  const { size, data } = encode(text, { ecc: "M", border: QUIET_ZONE });
  const modules = data.flatMap((row3, y) => row3.map((isDark, x) => isDark ? `M${x} ${y}h1v1h-1z` : "")).join("");
  return svg(
    "svg",
    { class: "qr", viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": label, "shape-rendering": "crispEdges" },
    svg("rect", { width: size, height: size, fill: "#fff" }),
    svg("path", { d: modules, fill: "#000" })
  );
}

// src/keys/addresses.ts
var PATH = /^m(\/(0|[1-9]\d*))*$/;
var QrCodes = class {
  close = () => {
  };
  /** Returns the button that shows an address's QR code, and the place where it appears. */
  toggle(address2, isOpen) {
    const label = t("keysQrOf", address2);
    const button2 = h("button", { type: "button", class: "icon-button", "aria-label": label }, icon("qr"));
    const place = h("div", "qr-place");
    const set = (isShown) => {
      button2.ariaExpanded = String(isShown);
      fill(place, isShown && qrCode(address2, label));
    };
    const open = () => {
      this.close();
      this.close = () => set(false);
      set(true);
    };
    button2.onclick = () => button2.ariaExpanded === "true" ? set(false) : open();
    set(false);
    if (isOpen) open();
    return [button2, place];
  }
};
function addressRow(one, qrCodes, isOpen) {
  const [button2, place] = qrCodes?.toggle(one.address, isOpen) ?? [];
  return h(
    "div",
    "address-row",
    hint(networkName(one), one.kind && ` · ${t(`keyAddress ${one.kind}`)}`),
    h("div", "address-line", copyable(one.address), button2),
    one.unwatched && hint(t("keysUnwatched")),
    place
  );
}
function pathSection({ path, role, addresses }, qrCodes, showsQr) {
  const isUsual = ({ kind, unwatched }) => (!unwatched || role === "treasury") && kind !== "p2pkh" && kind !== "p2sh-p2wpkh";
  const usual = addresses.filter(isUsual);
  const others = addresses.filter((one) => !isUsual(one)).map((one) => addressRow(one, qrCodes, false));
  const isWatched = addresses.every(({ unwatched }) => !unwatched);
  const title3 = h(
    "h3",
    "",
    t(path === "m" ? "keysRootPath" : "keysPath"),
    " ",
    code(path),
    role !== "other" && [" ", badge(role === "treasury" ? "info" : "plain", t(`keyPath ${role}`))]
  );
  return h(
    "div",
    "key-path",
    title3,
    usual.map((one, index) => addressRow(one, qrCodes, showsQr && index === 0)),
    others.length > 0 && collapsible(t(isWatched ? "keysOtherBitcoin" : "keysUnwatchedBitcoin"), others)
  );
}
function deriveForm(name2, qrCodes) {
  const input = h("input", { placeholder: "m/0/7", required: "", autocapitalize: "off", spellcheck: "false" });
  const status = new StatusArea();
  const result = h("div", { "aria-live": "polite" });
  const form = status.form([field(t("keysDerivePath"), input)], t("keysDerive"), "", async () => {
    fill(result);
    const path = input.value.trim();
    if (!PATH.test(path)) return status.show("bad", t("keysBadPath"));
    fill(result, pathSection(await call("derive", { name: name2, path }), qrCodes, true));
  });
  return h("div", "key-path", form, status.element, result);
}
function addressesCard({ key, paths, has_children, treasury, network: network2 }, node) {
  if (paths.length === 0) return null;
  const qrCodes = mayBeFunded(key) ? new QrCodes() : null;
  const hasMoreTreasury = treasury.some((pattern2) => !paths.some(({ path }) => path === pattern2));
  const notes = [
    hasMoreTreasury && hint(t("keysTreasuryPaths", formatList(treasury))),
    qrCodes && hint(withCode(t("keysConfirmAddress", node, key.name)))
  ];
  return card(
    t("keysAddresses"),
    !qrCodes && notice("bad", h("strong", "", t("keysDoNotFund"))),
    qrCodes && network2 === null && notice("info", withCode(t("keysUnbound"))),
    paths.map((path, index) => pathSection(path, qrCodes, index === 0)),
    has_children && deriveForm(key.name, qrCodes),
    notes.some(Boolean) && h("div", "key-notes", notes)
  );
}

// src/keys/detail.ts
var hasLostShare = ({ share }) => share !== "" && share !== "opens";
var isAvailable = (holder) => holder.barred === "" && !hasLostShare(holder);
function holderState({ share, barred }) {
  const lost = share !== "" && share !== "opens" && badge("bad", t(`keyShare ${share}`));
  const excluded = barred !== "" && badge(barred === "bundle" ? "warn" : "bad", t(`keyHolder ${barred}`));
  return lost || excluded ? [excluded, " ", lost] : badge("good", t("keysReachable"));
}
function holdersCard({ key, holders }, thisNode) {
  if (key.backup === null) return null;
  const needed = key.threshold?.[0] ?? 1;
  const available = holders.filter(isAvailable).length;
  const row3 = (holder) => {
    const { node, url, backup } = holder;
    const isOld = backup === "backed_up" && holder.barred === "away";
    return [
      [h("span", "nowrap", node), node === thisNode && hint(t("keysThisNode"))],
      holderState(holder),
      backup && [
        backupBadge(backup),
        backupAdvice(backup, node, node === thisNode ? null : url, `keys/${key.name}`),
        isOld && hint(t("keysLastReported"))
      ]
    ];
  };
  return card(
    t("keysHolders"),
    hint(key.threshold ? t("keysNeeds", ...key.threshold, available) : t("keysOnlyHome", key.home ?? "")),
    available < needed && notice("bad", t("keysTooFewHolders")),
    table([t("keysNode"), t("state"), t("keysBackup")], holders.map(row3))
  );
}
function factsCard({ key, details: { epoch, shares_since }, network: network2 }) {
  const isRefreshed = epoch !== void 0 && epoch > 1;
  const refresh = key.backup && shares_since && (isRefreshed ? timeWithAge(shares_since) : t("keysNeverRefreshed"));
  return card(
    t("keysDetails"),
    definitionList([
      [t("keysTenant"), userText(key.tenant)],
      [t("keysType"), typeName(key)],
      [t("keysAlgorithm"), schemeName(key)],
      [t("keysPurpose"), t(`keyPurpose ${key.purpose}`)],
      [t("keysNetwork"), network2 && chainName(network2)],
      [t("keysOrigin"), key.imported ? [t("keysImported"), hint(t("keysImportedRisk"))] : t("keysCreated")],
      [t("keysCeremony"), key.threshold && t(`keyCeremony ${key.ceremony ?? "none"}`)],
      [t("keysEpoch"), epoch !== void 0 && [String(epoch), hint(t("keysEpochHelp"))]],
      [t("keysLastRefresh"), refresh || null]
    ])
  );
}
function versionsCard({ details: { versions = [], version_count = 0 } }) {
  const rows = versions.map(({ number: number2, state: state2, created_at }) => [
    t("keysVersionNumber", number2),
    badge(state2 === "enabled" ? "good" : state2 === "pending-destruction" ? "warn" : "plain", t(`keyVersion ${state2}`)),
    time(created_at)
  ]);
  return rows.length > 0 && card(
    t("keysVersions"),
    table([t("keysVersion"), t("state"), t("keysCreatedAt")], rows),
    version_count > rows.length && hint(t("keysNewestVersions", rows.length, version_count))
  );
}
function heading({ key }) {
  const state2 = stateOf(key);
  const makesPayments = key.purpose === "transaction" || key.purpose === "raw";
  const activity3 = linkToActivity(makesPayments ? "payment" : "other", { key: key.name });
  return [
    h(
      "div",
      "key-head",
      h("h2", "", userText(key.name)),
      stateBadge(key),
      key.backup && backupBadge(key.backup),
      h("a", { class: "button small", href: activity3 }, t("keysActivity"))
    ),
    state2 !== "active" && notice(state2 === "frozen" ? "bad" : "warn", withCode(t(`keyStateHelp ${state2}`)))
  ];
}
async function keyDetail(session, name2) {
  const back = h("a", { class: "key-back", href: "#keys" }, t("keysBack"));
  const found = await call("key", { name: name2 }).catch((error) => {
    if (error instanceof ApiError && error.body.reason === "KEY_NOT_FOUND") return null;
    throw error;
  });
  if (!found) return [back, h("div", "card", empty(t("keysNotFound"), t("keysNotFoundAdvice")))];
  const addresses = addressesCard(found, session.node);
  const holders = holdersCard(found, session.node);
  const [first, second] = addresses ? [addresses, [balancesCard(found.key), holders, factsCard(found)]] : [factsCard(found), [balancesCard(found.key), holders, versionsCard(found)]];
  return [back, heading(found), columns(h("div", "", first), h("div", "", second))];
}

// src/keys/screen.ts
var position = { search: "", offset: 0, lacks_backup: false };
function mainAddress(key) {
  const all = key.main?.addresses ?? [];
  const hasBalance = (one) => key.balances.some(({ chain }) => chain.startsWith(one.chain));
  const main2 = all.find((one) => !one.unwatched && hasBalance(one)) ?? all[0];
  if (!key.main || !main2) return null;
  if (!mayBeFunded(key)) return h("span", "soft", t("keysDoNotFund"));
  const { path, role } = key.main;
  const labels = [networkName(main2), path !== "m" && path, role !== "other" && t(`keyPath ${role}`)];
  return [copyable(main2.address), hint(labels.filter(Boolean).join(" · "))];
}
function keyTable({ keys: all }) {
  if (all.length === 0) return empty(t("keysNoMatch"), t("keysNoMatchAdvice"));
  const hasSeveralTenants = new Set(all.map(({ tenant }) => tenant)).size > 1;
  const row3 = (key) => [
    [
      h("a", { href: `#keys/${key.name}`, "data-step": "" }, h("strong", "", userText(key.name))),
      hasSeveralTenants && h("span", "soft hint", " · ", userText(key.tenant)),
      hint(typeName(key), " · ", t(`keyPurpose ${key.purpose}`))
    ],
    h("div", "key-states", stateBadge(key), key.backup && backupBadge(key.backup)),
    mainAddress(key),
    balanceSummary(key)
  ];
  return table([t("keysKey"), t("state"), t("keysAddress"), [t("keysBalances"), "number"]], all.map(row3));
}
async function keys2(session, name2) {
  if (name2) return keyDetail(session, name2);
  const fetchPage = () => call("keys", position);
  const first = await fetchPage();
  if (first.visible === 0)
    return h(
      "div",
      "card",
      empty(t("keysNone"), withCode(t(first.backups.may_lack_keys ? "keysMayLack" : "keysNoneAdvice")))
    );
  const list = new PagedList(position, fetchPage, keyTable);
  const lacksBackup = checkbox();
  lacksBackup.checked = position.lacks_backup;
  lacksBackup.oninput = () => {
    position.lacks_backup = lacksBackup.checked;
  };
  const form = list.form(t("keysSearch"), checkboxField(t("keysLacksBackup"), lacksBackup));
  return [backupVerdict(first.backups), h("div", "card key-list", form, list.show(first))];
}

// src/login.ts
function login(nodeInfo) {
  const statusArea = new StatusArea();
  const logIn = async (trial) => {
    const { challenge } = await fetchNodeInfo();
    await call("login", {
      challenge,
      touch: await getAssertion(nodeInfo, await contentDigest(LOGIN, utf8(challenge)), [], trial)
    });
    if (!(await fetchNodeInfo()).me) throw new Error(t("loginLost"));
    redraw();
  };
  const isTrial = nodeInfo.trial.length > 0;
  const trials = nodeInfo.trial.map(
    (person, index) => statusArea.button(t("tryAs", person), index === 0 ? "primary" : "", () => logIn(person))
  );
  return h(
    "div",
    "card",
    isTrial && [h("p", "", t("trialHelp")), h("div", "row", trials)],
    h("p", "", t("loginHelp")),
    h(
      "div",
      "row",
      statusArea.button(t("loginWithPasskey"), isTrial ? "" : "primary", () => logIn())
    ),
    h("p", "", h("a", { href: "#enrol" }, t("enrol"))),
    h("p", "", h("a", { href: "#ceremony" }, t("ceremony"))),
    statusArea.element
  );
}
function enrol(nodeInfo) {
  const statusArea = new StatusArea();
  const result = h("div", "");
  const person = h("input", {
    required: "",
    pattern: "[A-Za-z0-9._\\-]{1,64}",
    autocapitalize: "none",
    value: nodeInfo.me?.person ?? ""
  });
  const label = h("input", { required: "", maxlength: "64" });
  const admin = checkbox();
  const submit2 = async () => {
    const passkey = {
      ...await create(nodeInfo, person.value),
      person: person.value,
      label: label.value,
      admin: admin.checked
    };
    const { entry, words } = await call("enrol", passkey);
    const copy = statusArea.button(
      t("copy"),
      "",
      () => navigator.clipboard.writeText(entry).then(() => statusArea.show("good", t("copied")))
    );
    fill(
      result,
      h("p", "", t("sendEntry")),
      pre(entry),
      copy,
      h("p", "", t("readFingerprint")),
      h("p", "verdict", code(words))
    );
    statusArea.show("good", t("passkeyCreated"));
  };
  const inputs = [
    field(t("yourName"), person, "wide"),
    field(t("deviceName"), label, "wide"),
    checkboxField(t("iAmAdmin"), admin)
  ];
  return h(
    "div",
    "card",
    h("p", "", t("enrolHelp")),
    statusArea.form(inputs, t("createPasskey"), "primary", submit2),
    statusArea.element,
    result
  );
}

// src/stop-form.ts
var withUnnotified = (notice2, nodes2) => nodes2.length > 0 ? `${notice2} ${t("notNotified", formatList(nodes2))}` : notice2;
function freezeOrVetoForm(session, inputs, label, notice2, intent2) {
  const { clients } = session.me;
  if (clients.length === 0) return h("p", "soft", t("operatorsOnly"));
  const statusArea = new StatusArea();
  const clientSelect = dropdown(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`]));
  const stop = async () => {
    const payloads = clients.filter(({ id }) => id === clientSelect.value).map(intent2);
    const { not_told } = await send("stop", payloads, await sign(session, INTENT, payloads));
    redraw(withUnnotified(notice2, not_told));
  };
  return [statusArea.form([inputs, field(t("onBehalfOf"), clientSelect)], label, "danger", stop), statusArea.element];
}

// src/policy/limits.ts
function limitQuantity({ decimals, scope }, units3) {
  const { asset = "", currency } = Object.fromEntries(scope);
  return decimals === null ? groupDigits(units3) : formatAmount(formatUnits(BigInt(units3), decimals), currency ?? asset);
}
var isForCards = (action) => verbOf(action ?? "")?.[0] === "cards";
function subject({ by }, { key, domain, action, route, asset, to, list }) {
  if (key) return say("s.limitKey", named(key));
  if (domain) return say("s.limitDomain", named(domain));
  const isForKeys = action || to || list || asset && !/^[A-Z]{3}$/.test(asset);
  const kind = route || isForCards(action) ? "domains" : isForKeys ? "keys" : "both";
  return say(by.includes("key") || by.includes("domain") ? `s.limitEach ${kind}` : `s.limitAll ${kind}`);
}
function budget(limit, { action, route, domain, currency }) {
  const quantity = named(limitQuantity(limit, limit.max));
  const max = currency ? say("s.equivalent", quantity) : quantity;
  const isCount = limit.decimals === null;
  const implied = route || domain && !isCount ? "forward" : "any";
  const key = `s.limit${isCount ? "Count" : "Amount"} ${action ?? implied}`;
  if (hasText(key)) return say(key, max);
  const verb = verbOf(action ?? "")?.[1];
  if (isCount && verb) return say(isForCards(action) ? "s.limitCards" : "s.limitTimes", max, verb);
  return say("s.limitOther", max, asCode(action ?? ""));
}
function limitSentence(limit) {
  const fields2 = Object.fromEntries(limit.scope);
  const { client, asset, to, list, route, currency, unless_approval_asked } = fields2;
  const filters = [
    client && say("s.only client", named(client)),
    asset && (limit.decimals === null || currency) && say("s.only asset", named(asset)),
    to && say("s.only to", asCode(checksummed(to))),
    list && say("s.only list", named(list)),
    route && say("s.only route", named(route)),
    unless_approval_asked && say("s.only unasked")
  ].filter((filter) => Array.isArray(filter));
  const groups = limit.by.filter((field2) => !fields2[field2]).map((field2) => `s.by ${field2}`);
  const by = groups.map((key) => hasText(key) ? say(key) : asCode(key));
  return [
    ...say("s.limit", subject(limit, fields2), budget(limit, fields2), duration(limit.window)),
    ...by.length > 0 ? say(by.length > 1 ? "s.byAll" : "s.byOne", series(by, "s.and")) : [],
    ...filters.length > 0 ? say("s.only", joined(filters, t("s.onlyAnd"))) : [],
    t("s.stop")
  ];
}

// src/policy/content.ts
function renderRule({ head: head3, conditions, approvals: approvals3, whenMissing }) {
  const end = conditions.length === 0 ? "s.always" : conditions.length === 1 ? "s.if" : "s.ifAll";
  return [
    h("div", "", renderPhrase(say(end, head3))),
    bulletList(conditions.map(renderPhrase)),
    [approvals3, ...whenMissing].map((remark) => remark && h("div", "", renderPhrase(remark)))
  ];
}
var renderContent = (content5) => "limit" in content5 ? renderPhrase(limitSentence(content5.limit)) : renderRule(ruleWords(content5.rule, content5.vocabulary));

// src/policy/node-words.ts
var SUMMARY_MAX_CHARS = 512;
var SIGN_REQUEST = "client - asks to sign with key -";
var withChecksums = (text) => text.replace(/\b0x[0-9a-f]{40}\b/g, checksummed);
var checksummedText = (text) => ({
  code: text.code,
  english: withChecksums(text.english),
  values: text.values.map(([name2, value]) => [name2, checksummedText(value)])
});
var changeWords = (text) => renderText(checksummedText(text));
var caseOutcome = (text) => text && (language === "zh" ? renderText(text) : h("code", { lang: "en" }, text.english));
function replayedOutcome(codes) {
  if (language !== "zh") return h("code", { lang: "en" }, codes);
  const [verdict2 = "", reason] = codes.split(" ");
  return [RENDERERS.term(verdict2), reason && ["：", RENDERERS.reason(reason)]];
}
var renderPayment = (payment) => [
  renderLine(readAmount(payment.amount)),
  " → ",
  code(checksummed(payment.address)),
  payeeName(payment),
  payment.token && hint(t("approvalToken"), " ", code(checksummed(payment.token.contract))),
  payment.remarks.map((remark) => hint(renderLine(remark)))
];
function loggedSummary(summary) {
  if (language !== "zh" || [...summary].length >= SUMMARY_MAX_CHARS) return english2(summary);
  const isWhole = summary.startsWith("client ");
  const text = parseApprovalText(isWhole ? summary : `${SIGN_REQUEST}
${summary.replaceAll("; ", "\n  ")}`);
  const line = (one) => [
    one.kind === "fee" && `${t("approvalFee")} `,
    one.kind === "note" && `${t("note")} `,
    one.kind === "text" ? english2(one.text) : renderLine(one)
  ];
  return [
    isWhole && [text.client, text.key].filter(Boolean).join(" · "),
    line(text.headline),
    ...text.payments.map(renderPayment),
    ...text.lines.map(line)
  ].map((row3) => h("div", "", row3));
}

// src/policy/changes.ts
var addressWarnings = (changes3, remark) => changes3.map(
  ({ payee: payee3 }) => payee3 && notice(
    "bad",
    h("strong", "", userText(payee3.name), t(payee3.from ? "addressChanges" : "addressAdded")),
    definitionList([
      [t("oldAddress"), payee3.from && code(withChecksums(payee3.from))],
      [t("newAddress"), code(withChecksums(payee3.to))]
    ]),
    remark && h("p", "", remark),
    t("confirmAddress")
  )
);
function subject2({ file, item: item2 }) {
  if (file === "lists") return t("payees");
  const kind = { "policy.cedar": "rule", "limits.toml": "limit" };
  const key = file.startsWith("lists/") ? "list" : kind[file];
  return [key ? t(key) : userText(file), " ", userText(item2)];
}
function renderChange(change) {
  const { looser, file, item: item2, words, was, is } = change;
  return h(
    "li",
    "",
    h(
      "div",
      "policy-line",
      badge(looser ? "warn" : "good", t(looser ? "permissive" : "restrictive")),
      h("strong", "", subject2(change))
    ),
    h("div", "", changeWords(words)),
    (was || is) && definitionList([
      [t("before"), was && renderContent(was)],
      [t("after"), is && renderContent(is)]
    ]),
    file === "bundle.toml" && item2 === "ecdsa_engine" && notice("warn", t("engineSwitch"))
  );
}
function renderChanges(all) {
  const others = all.filter(({ payee: payee3 }) => !payee3);
  if (all.length === 0) return hint(t("noChange"));
  return [addressWarnings(all), others.length > 0 && h("ul", "policy-list", others.map(renderChange))];
}

// src/policy/proposals.ts
function renderHidden({ count: count3, permissive, addresses, revokes }) {
  const facts4 = [
    t("hiddenPermissive", permissive),
    addresses > 0 && t("hiddenAddresses", addresses),
    revokes && t("hiddenRevokes")
  ];
  return notice(
    permissive > 0 ? "warn" : "info",
    h("strong", "", t("hiddenChanges", count3)),
    facts4.map((fact2) => fact2 && h("p", "", fact2)),
    t("hiddenAdvice")
  );
}
function renderProposal(session, proposal) {
  const { version, due, state: state2, changes: changes3, hidden } = proposal;
  const isTimed = state2 === "waiting" || state2 === "scheduled";
  const title3 = isTimed ? t("proposal", version, formatTime(due)) : t("proposalOverdue", version);
  const form = freezeOrVetoForm(session, [], t("veto"), t("youVetoed"), (client) => veto(session, client, proposal));
  return card(
    [title3, isTimed && badge("info", formatRelative(due))],
    (changes3.length > 0 || hidden.count === 0) && renderChanges(changes3),
    hidden.count > 0 && renderHidden(hidden),
    h("div", "policy-actions", hint(t("vetoHelp")), form)
  );
}
var renderProposals = (session, all) => all.map((proposal) => renderProposal(session, proposal));

// src/operations/dialog.ts
var usableClients = ({ clients, by_passkey }) => clients.filter(({ mine }) => mine && by_passkey).sort((a, b) => a.approvals.length - b.approvals.length);
var formatQuorums = (all) => formatList(all.map(({ group, persons }) => t("quorum", persons, group)));
function whoCan(session, { clients, by_passkey }, action) {
  const own = session.me.clients.map(({ id }) => id);
  const reason = own.length > 0 ? t(`opsMayNot${action}`, formatList(own)) : t(`opsNoClientTo${action}`);
  const describe2 = ({ id, operators }) => operators.length > 0 && by_passkey ? t("opsOperatedBy", formatList(operators), id) : t("opsByCommand", id);
  return [
    h("p", "", by_passkey ? reason : t("opsNeedsEdition")),
    h("p", "", t(clients.length > 0 ? "opsWhoCan" : "opsNobodyCan")),
    bulletList(clients.map(describe2))
  ];
}
function openDialog(title3) {
  const main2 = document.getElementById("main");
  const close = h("button", { type: "button", class: "small" }, t("opsClose"));
  const body = h("div", "");
  const heading2 = h("h2", { id: "dialog-title" }, title3);
  const dialog = h(
    "dialog",
    { class: "card", "aria-labelledby": heading2.id },
    h("div", "card-head", heading2, close),
    body
  );
  close.onclick = () => dialog.close();
  dialog.onclose = () => {
    dialog.remove();
    main2.removeAttribute("data-in-use");
  };
  main2.setAttribute("data-in-use", "");
  main2.append(dialog);
  dialog.showModal();
  return body;
}
var IntentFields = class {
  constructor(session, clients) {
    this.clients = clients;
    this.clientSelect = dropdown(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`]));
    this.noteInput.oninput = () => {
      const fits2 = utf8(noteOf(session.me.person, this.note)).length <= NOTE_MAX_BYTES;
      this.noteInput.setCustomValidity(fits2 ? "" : t("opsNoteTooLong"));
    };
  }
  clients;
  clientSelect;
  noteInput = h("input", { autocomplete: "off" });
  get client() {
    return this.clients[this.clientSelect.selectedIndex] ?? this.clients[0];
  }
  /** Nodes refuse a note with control characters, such as a pasted tab. */
  get note() {
    return this.noteInput.value.replace(/\p{Cc}/gu, " ").trim();
  }
  render() {
    return [
      field(t("opsNoteField"), this.noteInput, "wide"),
      this.clients.length > 1 ? field(t("onBehalfOf"), this.clientSelect, "wide") : h("p", "soft whole", t("opsSignsFor", this.client.id))
    ];
  }
};
var signingForm = (status, ...form) => [
  status.form(...form),
  status.element
];

// src/operations/health.ts
var FROZEN_NAMED_MAX = 5;
var fetchHealth = (idle) => call("nodes", {}, idle);
var formatAge = (ms) => formatRelative(Math.min(ms, now()));
var isCritical = ({ severity: severity2 }) => severity2 !== "warning";
var nodeWord = (value) => tryTranslate(`node ${value}`) ?? value;
var scopeName = (key) => key ? t("opsKeyScope", key) : t("opsWholeCluster");
var expiryTitle = ({ what, name: name2 }) => tryTranslate(`end ${what}`, name2) ?? what;
function findingTitle({ kind, subject: subject4, date_ms }) {
  const title3 = tryTranslate(`finding ${kind}`) ?? t("finding other");
  const details2 = [subject4, date_ms && formatTime(date_ms)].filter(Boolean);
  return details2.length > 0 ? t("opsWithDetails", title3, details2.join(t("comma"))) : title3;
}
function outages({ freezes: freezes2, nodes: nodes2 }) {
  const scopes = [...new Set(freezes2.map(({ key }) => key))].sort();
  const named2 = scopes.slice(0, FROZEN_NAMED_MAX).map(scopeName).join(t("comma"));
  const rest = scopes.length - FROZEN_NAMED_MAX;
  return [
    ...scopes.length > 0 ? [rest > 0 ? t("opsFrozenAndMore", named2, rest) : t("opsFrozen", named2)] : [],
    ...nodes2.filter(({ state: state2 }) => state2 !== "well").map(({ name: name2, state: state2 }) => t("opsNodeIs", name2, nodeWord(state2)))
  ];
}
var problems2 = (health) => [
  ...outages(health),
  ...health.findings.filter(isCritical).map(findingTitle)
];
var verdict = (health) => problems2(health).length > 0 ? "bad" : health.findings.length > 0 ? "warn" : "good";

// src/operations/freeze.ts
var SEARCH_DELAY_MS = 150;
function warnings({ names, has_hidden, complete }) {
  const usable = has_hidden ? [...names, t("opsHiddenKeys")] : names;
  return [
    ...usable.length > 0 ? [t("opsNotStopped", formatList(usable))] : [],
    ...complete ? [] : [t("opsStopNotKnown")]
  ];
}
function confirmation(session, key, authority) {
  const [first, ...others] = usableClients(authority);
  if (!first) return whoCan(session, authority, "Freeze");
  const fields2 = new IntentFields(session, [first, ...others]);
  const status = new StatusArea();
  const submit2 = async () => {
    const payloads = [freeze(session, fields2.client, key, fields2.note)];
    const { not_told, unstopped } = await send("stop", payloads, await sign(session, INTENT, payloads));
    const problems3 = warnings(unstopped);
    if (problems3.length > 0) status.show("bad", withUnnotified(problems3.join(t("sentenceGap")), not_told));
    else redraw(withUnnotified(t("youFroze"), not_told));
  };
  return [
    notice("warn", key ? t("opsFreezeKeyEffect", key) : t("opsFreezeAllEffect")),
    h("p", "", t("opsFreezeAfter")),
    signingForm(status, [fields2.render()], t("opsFreezeScope", scopeName(key)), "danger", submit2)
  ];
}
function openFreezeDialog(session) {
  const body = openDialog(t("opsFreezeTitle"));
  const status = new StatusArea();
  const results = h("div", { class: "key-choices", "aria-live": "polite" });
  const search = h("input", { type: "search", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
  const choose = async (key) => {
    const authority = await call("freezers", { key });
    const heading2 = h("h3", { tabindex: "-1" }, t("opsFreezeQuestion", scopeName(key)));
    fill(body, heading2, confirmation(session, key, authority));
    heading2.focus();
  };
  const choice2 = ({ name: name2, tenant }) => {
    const button2 = status.button(name2, "", () => choose(name2));
    button2.append(h("span", "soft hint", tenant));
    return button2;
  };
  const isExact = (name2) => Number(name2.toLowerCase() === search.value.trim().toLowerCase());
  const exactMatchFirst = (a, b) => isExact(b.name) - isExact(a.name) || a.name.localeCompare(b.name);
  const render2 = ({ keys: keys3, count: count3 }) => [
    [...keys3].sort(exactMatchFirst).map(choice2),
    count3 === 0 && hint(t("opsNoKeyMatches")),
    count3 > keys3.length && hint(t("opsMoreKeys", count3 - keys3.length))
  ];
  const find2 = async () => {
    const text = search.value;
    const found = await call("freezable", { text }).then(render2, (error) => notice("bad", formatError(error)));
    if (text === search.value) fill(results, found);
  };
  let timer2 = 0;
  search.oninput = () => {
    clearTimeout(timer2);
    timer2 = setTimeout(find2, SEARCH_DELAY_MS);
  };
  const wholeCluster = status.button(t("opsChooseCluster"), "", () => choose(""));
  fill(body, field(t("opsFindKey"), search), results, h("div", "row", wholeCluster), status.element);
  search.focus();
  void find2();
}

// src/operations/machine.ts
var FOLLOWER_SILENCE_MS = 1e4;
var KEY_ID_DIGITS = 16;
var count2 = (value) => groupDigits(String(value));
var word2 = (group, value) => tryTranslate(`ops ${group} ${value}`) ?? value;
var lag = (entries) => entries > 0 ? t("opsEntriesBehind", count2(entries)) : t("opsUpToDate");
var askAuditor = (command) => [t("opsAuditorRuns"), code(command)];
function hsms(all) {
  const describe2 = ({ ok, breaker, sessions, queued, hung, signed_ms_ago }, index) => [
    h(
      "h3",
      "",
      t(index === 0 ? "opsPrimary" : "opsStandby"),
      " ",
      badge(ok ? "good" : "bad", t(ok ? "opsWorking" : "opsFailing"))
    ),
    definitionList([
      [t("opsBreaker"), word2("breaker", breaker)],
      [t("opsLoad"), [t("opsHsmLoad", sessions, queued), hung > 0 && [" ", badge("bad", t("opsHsmHung", hung))]]],
      [t("opsLastSigned"), signed_ms_ago === null ? t("opsNever") : formatRelative(now() - signed_ms_ago)]
    ])
  ];
  return card(
    t("opsHsms"),
    all.length === 0 && notice("bad", t("opsHsmSilent")),
    all.map(describe2),
    all.length === 1 && hint(t("opsNoStandby")),
    (all.length === 0 || all.some(({ ok }) => !ok)) && hint(askAuditor("tally hsm status"))
  );
}
function replicas(status) {
  if (!status) return card(t("opsReplicas"), empty(t("opsNoReplicas"), t("opsNoReplicasAdvice")));
  const state2 = ({ silent_ms, too_old }) => {
    if (silent_ms >= FOLLOWER_SILENCE_MS)
      return [badge("bad", t("opsSilent")), hint(formatRelative(now() - silent_ms))];
    return too_old ? badge("warn", t("opsTooOld")) : badge("good", t("opsFollowing"));
  };
  const rows = status.followers.map((one, index) => [
    [t("opsFollower", index + 1), hint(t("opsVersionOf", one.version))],
    state2(one),
    lag(one.behind)
  ]);
  return card(
    t("opsReplicas"),
    status.at_risk && notice("bad", t("opsDatabaseAtRisk")),
    table(
      [t("opsReplica"), t("state"), t("opsLag")],
      [[[t("opsOwner"), hint(t("opsOwnerHint"))], badge("good", t("opsServing")), ""], ...rows]
    ),
    rows.length === 0 && notice("warn", t("opsNoFollower"))
  );
}
function backups(status) {
  const { recovery_key, same_key_peers, has_fault, total, missing, not_exportable, lacking, obsolete } = status;
  const heading2 = [t("opsBackups"), h("a", { href: "#keys" }, t("opsBackupsByKey"))];
  if (!recovery_key)
    return card(
      heading2,
      notice("warn", h("strong", "", t("opsNoRecoveryKey")), t("sentenceGap"), t("opsNoRecoveryKeyAdvice"))
    );
  const lackingCount = missing + not_exportable;
  const item2 = ({ kind, name: name2, state: state2 }) => [
    h("a", { href: kind === "domain" || kind === "cards" ? "#cards" : `#keys/${name2}` }, name2),
    ` · ${word2("backup", state2)}`
  ];
  const summary = t("opsBackedUpOf", count2(total - lackingCount), count2(total));
  return card(
    heading2,
    has_fault && notice("bad", t("opsBackupFault")),
    same_key_peers.length > 0 && notice("warn", t("opsSameRecoveryKey", formatList(same_key_peers))),
    definitionList([
      [
        t("opsBackedUp"),
        total > 0 ? [badge(lackingCount > 0 ? "warn" : "good", summary), hint(t("opsBackupUnits"))] : t("opsNothingToBackUp")
      ],
      [
        t("opsNotBackedUp"),
        [
          bulletList(lacking.map(item2)),
          lackingCount > lacking.length && hint(t("opsAndMore", lackingCount - lacking.length))
        ]
      ],
      [t("opsObsolete"), obsolete > 0 ? [count2(obsolete), hint(t("opsObsoleteHint"))] : t("opsNone")],
      [
        t("opsRecoveryKey"),
        h(
          "span",
          "copyable",
          code(`${recovery_key.slice(0, KEY_ID_DIGITS)}…`),
          copyButton(recovery_key, t("opsRecoveryKey"))
        )
      ]
    ]),
    hint(t("opsBackupScope")),
    (has_fault || lackingCount > 0 || obsolete > 0) && hint(t("opsForDetails"), code("tally recovery status"))
  );
}
function drill({ drill: { result, started, due } }) {
  const command = code("tally recovery drill");
  if (!started) return card(t("opsDrill"), empty(t("opsNoDrill"), t("opsNoDrillAdvice"), command));
  return card(
    t("opsDrill"),
    definitionList([
      [
        t("opsLastResult"),
        badge(result === "passed" ? "good" : result === "failed" ? "bad" : "warn", word2("drill", result))
      ],
      [t("opsLastDrill"), timeWithAge(started)],
      [
        t("opsNextDrill"),
        due === null ? t("opsDrillNow") : [due < now() && [badge("warn", t("opsOverdue")), " "], timeWithAge(due)]
      ]
    ]),
    hint(t("opsNoDrillAdvice"), command)
  );
}
function archive(status) {
  if (!status) return card(t("opsArchive"), empty(t("opsNoArchive"), t("opsNoArchiveAdvice")));
  if (!status.progress) return card(t("opsArchive"), notice("bad", t("opsArchiveUnknown")));
  const { entries, archived, dropped, retention_ms, holds, faults } = status.progress;
  return card(
    t("opsArchive"),
    definitionList([
      [t("state"), faults > 0 ? badge("bad", t("opsFailing")) : badge("good", t("opsNoFaults"))],
      [
        t("opsArchived"),
        [
          t("opsEntriesOf", count2(archived), count2(entries)),
          faults === 0 && archived < entries && hint(t("opsArchivedHint"))
        ]
      ],
      [t("opsRetention"), retention_ms === null ? t("opsKeepsAll") : formatDuration(retention_ms)],
      [t("opsOnlyArchived"), count2(dropped)],
      [t("opsHeldBy"), bulletList(holds.map((hold) => word2("hold", hold)))]
    ]),
    (faults > 0 || holds.length > 0) && hint(askAuditor("tally archive status"))
  );
}
function sinks(all) {
  if (all.length === 0) return card(t("opsSinks"), empty(t("opsNoSinks"), t("opsNoSinksAdvice")));
  const state2 = ({ paused, failing_since, next_try }) => {
    if (paused) return [badge("bad", t("opsPaused")), hint(t("opsPausedHint"))];
    if (!failing_since) return badge("good", t("opsDelivering"));
    return [
      badge("warn", t("opsFailing")),
      hint(t("opsFailingSince", formatAge(failing_since))),
      next_try !== null && next_try > now() && hint(t("opsNextTry", formatRelative(next_try)))
    ];
  };
  const rows = all.map((sink, index) => [
    [sink.name ?? t("opsSinkNumber", index + 1), hint(word2("sink", sink.kind))],
    state2(sink),
    [lag(sink.behind), sink.oldest !== null && hint(t("opsOldestEvent", formatAge(sink.oldest)))]
  ]);
  return card(
    t("opsSinks"),
    table([t("opsSink"), t("state"), t("opsLag")], rows),
    all.some(({ failing_since }) => failing_since) && hint(askAuditor("tally node status"))
  );
}
var machineCards = (machine2) => [
  columns(hsms(machine2.hsms), replicas(machine2.replicas)),
  columns(backups(machine2.backups), drill(machine2.backups)),
  columns(archive(machine2.archive), sinks(machine2.sinks))
];

// src/operations/origin.ts
var RECONCILER_PREFIX = "reconcile: ";
function byRequest(all) {
  const requests = /* @__PURE__ */ new Map();
  for (const { freeze: freeze2, origin } of all) {
    const known = requests.get(freeze2.id);
    const nodes2 = [...known?.nodes ?? [], freeze2.by];
    requests.set(freeze2.id, { first: known?.first ?? freeze2, nodes: nodes2, origin: known?.origin ?? origin });
  }
  return [...requests.values()];
}
var isFromReconciler = ({ origin }) => origin?.note?.startsWith(RECONCILER_PREFIX) ?? false;
function precaution(all) {
  const requests = byRequest(all);
  if (requests.some(isFromReconciler)) return t("opsConfirmReconciler");
  return requests.some(({ origin }) => origin?.note === void 0) ? t("opsConfirmUnknown") : null;
}
var consoleLink2 = (session, node, label) => Object.hasOwn(session.me.pages, node) && h("a", { href: `${session.me.pages[node]}/#nodes` }, label);
function noteText(note2, person) {
  const added = noteOf(person ?? "");
  return person && note2.startsWith(added) ? note2.slice(added.length).replace(/^: /, "") : note2;
}
function unknownOrigin(session, { nodes: nodes2, origin }) {
  if (origin?.hidden) return notice("warn", t("opsOriginHidden"));
  if (nodes2.includes(session.node)) return notice("warn", t("opsOriginLost"));
  const links = nodes2.map((node) => [" ", consoleLink2(session, node, t("opsOpenConsoleOf", node))]);
  return notice("warn", t("opsOriginElsewhere", formatList(nodes2)), links);
}
function describe(session, request3) {
  const { client, person, note: note2 } = request3.origin ?? {};
  const text = noteText(note2 ?? "", person);
  return h(
    "div",
    "freeze-request",
    isFromReconciler(request3) && notice("bad", h("strong", "", t("opsReconcilerTitle")), " ", t("opsReconcilerAdvice")),
    note2 === void 0 && unknownOrigin(session, request3),
    definitionList([
      [t("requestedBy"), client && (person ? t("opsOperatedBy", person, client) : t("opsClient", client))],
      [t("note"), text && userText(text)],
      [t("opsSince"), [time(request3.first.at), h("span", "soft", ` · ${formatAge(request3.first.at)}`)]],
      [t("opsImposedBy"), formatList(request3.nodes)],
      [t("opsFreezeId"), code(request3.first.id)]
    ])
  );
}
var describeFreezes = (session, all) => byRequest(all).map((request3) => describe(session, request3));

// src/operations/unfreeze.ts
var title2 = (key) => t("opsUnfreezeQuestion", scopeName(key));
var effect = (key) => h("p", "", key ? t("opsUnfreezeKeyEffect", key) : t("opsUnfreezeAllEffect"));
var approvalNotice = ({ approvals: approvals3, validity_ms }) => approvals3.length > 0 && notice("info", t("opsNeedsApproval", formatQuorums(approvals3), formatDuration(validity_ms)));
var namedIn = ({ lifts }, all) => all.filter(({ freeze: freeze2 }) => lifts.some(({ by, id }) => by === freeze2.by && id === freeze2.id));
function precautionField(freezes2) {
  const label = precaution(freezes2);
  const box = checkbox();
  box.required = true;
  return label && h("div", "whole", checkboxField(label, box));
}
async function submit(payloads, proof) {
  const { pending, not_told } = await send("unfreeze", payloads, proof);
  history.replaceState(null, "", "#nodes");
  redraw(pending ? t("opsUnfreezeRequested") : withUnnotified(t("opsUnfrozen"), not_told));
}
async function signHere(session, order, status, earlier) {
  const payloads = [unfreeze(session, order)];
  const touch = await sign(session, INTENT, payloads, earlier && [earlier.credential]);
  touch.assertions.unshift(...earlier?.assertions ?? []);
  if (touch.assertions.length >= session.me.pages_needed) return submit(payloads, touch);
  const handover = toBase64(utf8(JSON.stringify({ order, touch })));
  const links = Object.entries(session.me.pages).filter(([, origin]) => !touch.assertions.some((assertion) => parseClientData(assertion).origin === origin)).map(
    ([node, origin]) => h("a", { class: "button", href: `${origin}/#nodes/${handover}` }, t("opsConfirmAt", node))
  );
  status.show("warn", t("opsConfirmElsewhere"), h("div", "row", links));
}
function openUnfreezeDialog(session, { key, freezes: freezes2 }, clients) {
  const fields2 = new IntentFields(session, clients);
  const status = new StatusArea();
  const approvals3 = h("div", "");
  const showApprovals = () => fill(approvals3, approvalNotice(fields2.client));
  fields2.clientSelect.onchange = showApprovals;
  const lifts = freezes2.map(({ freeze: { by, id } }) => ({ by, id }));
  const order = () => ({ ...newHeader(session, fields2.client, fields2.note, fields2.client.validity_ms), key, lifts });
  const inputs = [fields2.render(), precautionField(freezes2)];
  fill(
    openDialog(title2(key)),
    effect(key),
    describeFreezes(session, freezes2),
    showApprovals(),
    signingForm(
      status,
      inputs,
      t("opsUnfreezeScope", scopeName(key)),
      "primary",
      () => signHere(session, order(), status)
    )
  );
}
var orderDetails = (order) => [
  h("h3", "", t("opsUnfreezeRequest")),
  definitionList([
    [t("requestedBy"), t("opsClient", order.client)],
    [t("note"), order.note && userText(order.note)],
    [t("until"), time(order.until)]
  ])
];
function openCompletionDialog(session, { key, freezes: freezes2 }, order) {
  const payloads = [unfreeze(session, order)];
  const named2 = namedIn(order, freezes2);
  const complete = async () => submit(payloads, await sign(session, INTENT, payloads));
  fill(
    openDialog(title2(key)),
    effect(key),
    describeFreezes(session, named2),
    orderDetails(order),
    signingForm(new StatusArea(), [precautionField(named2)], t("opsUnfreezeScope", scopeName(key)), "primary", complete)
  );
}
function button(label, style, onClick) {
  const element = h("button", { type: "button", class: style }, label);
  element.onclick = onClick;
  return element;
}
function pendingNotice(session, scope, { order, state: state2, missing, expires }) {
  const link2 = h("a", { href: `#request/${order.tenant}/${order.id}` }, t("opsViewRequest"));
  if (state2 === "waiting")
    return notice("info", t("opsAwaitsApproval", formatQuorums(missing), formatTime(expires)), " ", link2);
  const isMine = session.me.clients.some(({ id }) => id === order.client);
  const complete = button(t("opsComplete"), "primary", () => openCompletionDialog(session, scope, order));
  return [
    notice("info", t("opsApproved", order.client, formatTime(expires)), " ", link2),
    isMine && h("div", "row", complete)
  ];
}
function frozenCard(session, scope, allPending) {
  const { key, freezes: freezes2, authority } = scope;
  const pending = allPending.filter(({ order, state: state2 }) => order.key === key && ["waiting", "approved"].includes(state2));
  const [first, ...others] = usableClients(authority);
  const isRequested = pending.some(
    ({ order }) => order.client === first?.id && namedIn(order, freezes2).length === freezes2.length
  );
  const open = () => first && openUnfreezeDialog(session, scope, [first, ...others]);
  const element = card(
    [
      [badge("bad", t("opsFrozenBadge")), " ", key || t("opsChooseCluster")],
      first && !isRequested && button(t("opsUnfreeze"), "", open)
    ],
    describeFreezes(session, freezes2),
    pending.map((request3) => pendingNotice(session, scope, request3)),
    !first && h("div", "who-can soft", whoCan(session, authority, "Unfreeze"))
  );
  element.classList.add("frozen");
  return element;
}
function readHandover(text) {
  try {
    const { order, touch } = JSON.parse(new TextDecoder().decode(fromBase64(text)));
    const isValid = [order.id, order.note, touch.credential].every((value) => typeof value === "string") && [order.from, order.until, order.min_bundle].every((value) => value >= 0 && Number.isSafeInteger(value)) && order.lifts.every(({ by, id }) => by && id) && formatTime(order.until) && touch.assertions.map(parseClientData).length > 0;
    return isValid ? { order, touch } : null;
  } catch {
    return null;
  }
}
async function confirmHandover(session, all, text) {
  const back = h("a", { class: "button", href: "#nodes" }, t("opsBack"));
  const refuse = (message) => [h("div", { class: "notice bad", role: "alert" }, message), back];
  const handover = readHandover(text);
  if (!handover) return refuse(t("opsLinkDamaged"));
  const { order, touch } = handover;
  const scope = all.find(({ key }) => key === order.key);
  const named2 = namedIn(order, scope?.freezes ?? []);
  if (!scope || named2.length === 0 || named2.length !== order.lifts.length) return refuse(t("opsLinkOutdated"));
  const client = usableClients(scope.authority).find(
    ({ id, tenant }) => id === order.client && tenant === order.tenant
  );
  if (!client) return [card(title2(scope.key), whoCan(session, scope.authority, "Unfreeze")), back];
  const challenge = toBase64(await challengeOf(INTENT, [unfreeze(session, order)]));
  const earlier = touch.assertions.map(parseClientData);
  if (earlier.some((data) => data.challenge !== challenge)) return refuse(t("opsLinkForged"));
  if (earlier.some(({ origin }) => origin === location.origin)) return refuse(t("opsLinkSameConsole"));
  const status = new StatusArea();
  const label = t("opsUnfreezeScope", scopeName(scope.key));
  return card(
    title2(scope.key),
    notice("info", t("opsConfirmHere", session.node)),
    effect(scope.key),
    describeFreezes(session, named2),
    orderDetails(order),
    approvalNotice(client),
    signingForm(status, [precautionField(named2)], label, "primary", () => signHere(session, order, status, touch))
  );
}

// src/operations/screen.ts
var CLOCK_NOISE_MS = 500;
var CLOCK_WARNING_MS = 2e3;
var renderFinding = (finding) => [
  h("strong", "", findingTitle(finding)),
  h("div", "", tryTranslate(`remedy ${finding.kind}`) ?? t("remedy other")),
  finding.text && collapsible(t("opsNodeMessage"), h("div", { lang: "en" }, finding.text))
];
function verdictNotices(health) {
  const problems3 = [...outages(health), ...health.findings.filter(isCritical).map(renderFinding)];
  const warnings2 = health.findings.filter((finding) => !isCritical(finding)).map(renderFinding);
  const isHealthy = verdict(health) !== "bad";
  return [
    notice(
      isHealthy ? "good" : "bad",
      h("div", "verdict", t(isHealthy ? "healthy" : "attention")),
      bulletList(problems3)
    ),
    warnings2.length > 0 && notice("warn", bulletList(warnings2))
  ];
}
function freezeCard(session, { health, frozen }) {
  const isOperator = session.me.clients.length > 0;
  const button2 = h(
    "button",
    { type: "button", class: isOperator ? "danger" : "" },
    t(isOperator ? "opsFreezeOpen" : "opsWhoCanFreeze")
  );
  button2.onclick = () => openFreezeDialog(session);
  const unlisted = new Set(health.freezes.map(({ key }) => key)).size - frozen.length;
  return card(
    [t("opsEmergencyStop"), button2],
    h(
      "p",
      "soft",
      frozen.length === 0 && [t("opsNothingFrozen"), t("sentenceGap")],
      t(isOperator ? "opsFreezeHelp" : "opsNoClientToFreeze")
    ),
    unlisted > 0 && notice("warn", t("opsMoreFrozen", unlisted))
  );
}
function clock(offsetMs) {
  if (typeof offsetMs !== "number") return t("opsUnknown");
  const size = Math.abs(offsetMs);
  if (size < CLOCK_NOISE_MS) return t("opsInSync");
  const text = t(offsetMs > 0 ? "opsClockAhead" : "opsClockBehind", (size / 1e3).toFixed(1));
  return size < CLOCK_WARNING_MS ? text : badge("warn", text);
}
function nodeRow(session, node) {
  const isThis = node.name === session.node;
  const isKnown = isThis || typeof node.edition === "number";
  return [
    [
      h("strong", "", !isThis && consoleLink2(session, node.name, node.name) || node.name),
      hint(nodeWord(node.role), isThis && ` · ${t("opsThisNode")}`)
    ],
    badge(node.state === "well" ? "good" : "bad", nodeWord(node.state)),
    node.version ?? (isKnown ? [h("span", "soft", t("opsVersionElsewhere")), hint(t("opsSupportsEdition", node.edition ?? ""))] : t("opsUnknown")),
    node.started ? h("span", "soft", t("opsStarted", formatAge(node.started))) : node.heard ? formatAge(node.heard) : t("opsNoContact"),
    node.bundle === null ? t(isKnown ? "opsOtherBundle" : "opsUnknown") : t("opsVersionOf", node.bundle),
    isThis ? h("span", "soft", t("opsReference")) : clock(node.clock_ms)
  ];
}
var nodesCard = (session, { nodes: nodes2 }) => card(
  t("opsNodes"),
  h(
    "div",
    "node-list",
    table(
      [t("opsNode"), t("state"), t("opsSoftware"), t("opsLastContact"), t("rules"), t("opsClock")],
      nodes2.map((node) => nodeRow(session, node))
    )
  ),
  hint(t("opsSeenFrom", session.node))
);
var expiriesCard = ({ ends }) => ends.length > 0 && card(
  t("opsExpiring"),
  table(
    [t("opsItem"), [t("opsDue"), "number"]],
    ends.map((end) => [expiryTitle(end), timeWithAge(end.at)]),
    true
  )
);
function machineHeading(session) {
  const others = Object.keys(session.me.pages).filter((node) => node !== session.node);
  const links = others.map((node, index) => [index > 0 && t("comma"), consoleLink2(session, node, node)]);
  return [
    h("h2", "", t("opsMachine", session.node)),
    h(
      "p",
      "soft machine-scope",
      t("opsMachineScope"),
      others.length > 0 && [t("sentenceGap"), t("opsOtherConsoles"), links]
    )
  ];
}
async function nodes(session, handover, idle) {
  const status = await call("operations", {}, idle);
  if (handover) return confirmHandover(session, status.frozen, handover);
  return [
    verdictNotices(status.health),
    status.frozen.map((scope) => frozenCard(session, scope, status.unfreezes)),
    freezeCard(session, status),
    renderProposals(session, status.proposals),
    nodesCard(session, status.health),
    expiriesCard(status.health),
    machineHeading(session),
    machineCards(status)
  ];
}

// src/overview/parts.ts
var REUSE_MS = 15e3;
var WAIT_MS = 600;
var settle = (answer) => answer.then(
  (value) => ({ value }),
  (error) => ({ error: formatError(error) })
);
var failure = (error) => notice("bad", t("overviewFailed", error));
var Recent = class {
  last;
  /** `question` must differ whenever the answer could be to another question, or for another user. */
  async get(question, idle, ask, isFinal = (_) => true) {
    const { last: last2 } = this;
    if (idle && last2?.question === question && performance.now() - last2.at < REUSE_MS) return last2.value;
    this.last = void 0;
    const value = await ask();
    if (isFinal(value)) this.last = { question, at: performance.now(), value };
    return value;
  }
};
var Slots = class {
  filled = [];
  add(answer, render2) {
    const slot = h("div", "slot", h("div", "card loading", h("span", "soft", t("loading"))));
    const content5 = answer.then(render2).catch((error) => failure(formatError(error)));
    this.filled.push(content5.then((child) => fill(slot, child)));
    return slot;
  }
  /** A background refresh waits for every part, so that no placeholder replaces what is on the screen. */
  ready(idle) {
    const all = Promise.all(this.filled);
    return idle ? all : Promise.race([all, new Promise((resolve) => setTimeout(resolve, WAIT_MS))]);
  }
};

// src/overview/actions.ts
var REQUESTS_SHOWN = 5;
function approvalStat({ value }) {
  const label = t("overviewApprovals");
  if (!value) return stat("#waiting", label, t("overviewUnknown"), t("overviewNoAnswer"));
  const [first] = value.requests;
  if (!first || value.mine === 0) return stat("#waiting", label, t("overviewNone"), t("overviewNoApprovals"));
  const count3 = t(value.mine === 1 ? "overviewOneRequest" : "overviewRequests", groupDigits(String(value.mine)));
  const expiry = t(value.mine === 1 ? "overviewExpires" : "overviewFirstExpires", formatRelative(first.expires));
  return stat("#waiting", label, count3, expiry, "warn");
}
function item(href, action, title3, detail, mark = null) {
  const link2 = h("a", { class: "button small", href, "data-step": "", "aria-label": `${action}: ${title3}` }, action);
  return h("li", "todo", h("div", "", h("strong", "", userText(title3)), mark, hint(detail)), link2);
}
function request2(pending) {
  const detail = [
    userText(t("overview key", pending.key)),
    pending.approved.length > 0 && [" · ", userText(t("overviewApprovedBy", formatList(pending.approved)))],
    ` · ${t("overviewExpires", formatRelative(pending.expires))}`
  ];
  const tone = severity(pending);
  const warning = tone && [" ", badge(tone, markLabel(pending, t("overviewWarning")))];
  return item(linkTo(pending), t("overviewReview"), summarize(pending), detail, warning);
}
function approvals2({ me }, { requests, mine, drafts: drafts2 }) {
  const shown = requests.slice(0, Math.min(mine, REQUESTS_SHOWN));
  const more = h("a", { href: "#waiting" }, t("overviewAllRequests", groupDigits(String(mine))));
  const draft = ({ version, signed_by }) => {
    const signers = userText(t("overviewSignedBy", formatList(signed_by)));
    return item("#rules", t("overviewReview"), t("overviewDraft", version), signers);
  };
  return [
    ...shown.map(request2),
    ...mine > shown.length ? [h("li", "", more)] : [],
    ...drafts2.filter(({ signed_by }) => !signed_by.includes(me.person)).map(draft)
  ];
}
function renewal({ me, expiry, renews_at, time: time2 }) {
  if (!me.admin || !expiry || renews_at !== null && time2 < renews_at && renews_at <= expiry.date_ms) return [];
  const detail = t(expiry.date_ms <= time2 ? "overviewExpired" : "overviewExpires", formatRelative(expiry.date_ms));
  return [item("#rules", t("overviewRenew"), t("overviewRenewalDue"), detail)];
}
function proposals({ me, time: time2 }, summary) {
  const proposal = ({ version, due }) => {
    const detail = due > time2 ? t("overviewVetoUntil", formatTime(due)) : t("overviewVetoDue");
    return item(me.rules ? "#rules" : "#nodes", t("overviewReview"), t("overviewProposal", version), detail);
  };
  return summary.proposals.filter(({ state: state2 }) => state2 !== "scheduled").map(proposal);
}
function freezes(health) {
  const byKey = new Map(health.freezes.map(({ key, at }) => [key, at]));
  const first = [...byKey].sort(([a], [b]) => a.localeCompare(b)).slice(0, REQUESTS_SHOWN);
  const freeze2 = ([key, at]) => {
    const title3 = key ? t("overviewKeyFrozen", key) : t("overviewClusterFrozen");
    return item("#nodes", t("overviewReview"), title3, t("overviewSince", formatTime(at)));
  };
  const more = h("a", { href: "#nodes" }, t("overviewAllFreezes", groupDigits(String(byKey.size))));
  return [...first.map(freeze2), ...byKey.size > first.length ? [h("li", "", more)] : []];
}
function actionsCard(session, waiting2, summary, health) {
  const [vetoable, frozen] = session.me.clients.length > 0 ? [summary, health] : [];
  const items = [
    ...renewal(session),
    ...frozen?.value ? freezes(frozen.value) : [],
    ...waiting2.value ? approvals2(session, waiting2.value) : [],
    ...vetoable?.value ? proposals(session, vetoable.value) : []
  ];
  const error = waiting2.error ?? vetoable?.error ?? frozen?.error;
  const nothing = error === void 0 && h("div", "soft", t("overviewNothingToDo"));
  const list = items.length > 0 ? h("ul", "items", items) : nothing;
  return card(t("overviewActions"), error !== void 0 && failure(error), list);
}

// src/overview/limits.ts
var recent = new Recent();
var fetchLimitUse = ({ me }, idle) => settle(recent.get(me.person, idle, () => call("limit_use", {}, idle)));
var percentUsed = ({ used, max }) => BigInt(used) >= BigInt(max) ? 100 : Number(100n * BigInt(used) / BigInt(max));
function bucketMeter(bucket) {
  const { decimals, fields: fields2, window } = bucket;
  const [used = "", max = ""] = [bucket.used, bucket.max].map((n) => groupDigits(formatUnits(BigInt(n), decimals)));
  const unit = decimals === null ? t("overviewOperations") : fields2.currency ?? fields2.asset ?? "";
  const figures2 = userText(t("overviewUsed", used, max, unit, formatDuration(window)));
  return [meter(percentUsed(bucket) / 100), h("div", "number hint", figures2)];
}
function subject3({ fields: fields2, payee: payee3 }) {
  const named2 = ["key", "domain", "client", "list", "route"].flatMap(
    (field2) => fields2[field2] ? t(`overview ${field2}`, fields2[field2]) : []
  );
  const card2 = "token" in fields2 ? [t("overviewOneCard")] : [];
  const who = [...named2, ...card2, ...payee3 ? [t("overviewTo", payee3)] : []].join(" · ") || t("overviewAllKeys");
  const only2 = [fields2.currency && fields2.asset, fields2.unless_approval_asked && t("overviewUnasked")];
  return [who, ...only2].filter(Boolean).join(" · ");
}
function row2(bucket) {
  const percent2 = percentUsed(bucket);
  const { to } = bucket.fields;
  const state2 = percent2 === 100 ? badge("bad", t("overviewUsedUp")) : h("span", "soft number", `${percent2 || "<1"}%`);
  return h(
    "li",
    "",
    h(
      "div",
      "split",
      h("span", "", h("strong", "", userText(bucket.limit)), " ", hint(userText(subject3(bucket)))),
      state2
    ),
    to && !bucket.payee && hint(code(checksummed(to))),
    bucketMeter(bucket)
  );
}
function limitsCard({ me }, { value, error }) {
  const heading2 = [t("overviewLimits"), me.rules && h("a", { href: "#rules" }, t("rules"))];
  if (!value) return card(heading2, failure(error));
  const { buckets, in_use, complete } = value;
  if (buckets.length === 0 && complete) return card(heading2, empty(t("overviewNoLimits"), t("overviewNoLimitsHelp")));
  const notes = [
    in_use > buckets.length && t("overviewFullest", buckets.length, groupDigits(String(in_use))),
    !complete && t("overviewLimitsPartial"),
    t("overviewLimitsHelp")
  ];
  return card(heading2, h("ul", "items", buckets.map(row2)), hint(notes.filter(Boolean).join(t("sentenceGap"))));
}

// src/overview/totals.ts
var DAY_FORMAT = new Intl.DateTimeFormat(locale, { month: "short", day: "numeric" });
var ZONE_FORMAT = new Intl.DateTimeFormat(locale, { timeZoneName: "short" });
var formatDay = (ms) => DAY_FORMAT.format(ms);
var formatDays = (days) => DAY_FORMAT.formatRange(days[0] ?? 0, days.at(-1) ?? 0);
var zoneName = () => ZONE_FORMAT.formatToParts(now()).find(({ type: type2 }) => type2 === "timeZoneName")?.value ?? "";
function midnights(days) {
  const today = new Date(now());
  const midnight = (offset) => new Date(today.getFullYear(), today.getMonth(), today.getDate() + offset);
  return Array.from({ length: days + 1 }, (_, index) => midnight(index + 1 - days).getTime());
}
function activityLink(days, asset) {
  const date = (ms = 0) => new Date(ms - new Date(ms).getTimezoneOffset() * 6e4).toISOString().slice(0, 10);
  const filter = { ...asset ? { asset } : {}, dates: "signature", since: date(days[0]), until: date(days.at(-1)) };
  return `#activity/${new URLSearchParams(filter)}`;
}
function sum2(amounts2) {
  const parts2 = amounts2.map((amount2) => amount2.split("."));
  const decimals = Math.max(0, ...parts2.map(([, fraction = ""]) => fraction.length));
  const units3 = parts2.map(([whole2, fraction = ""]) => BigInt(`${whole2}${fraction.padEnd(decimals, "0")}`));
  return formatUnits(
    units3.reduce((total, next) => total + next, 0n),
    decimals
  );
}
function minorDigits(currency) {
  if (!/^[A-Z]{3}$/.test(currency)) return 0;
  return new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions().minimumFractionDigits ?? 0;
}
function totalOf(buckets, digits) {
  const pad = (amount2) => {
    const [whole2, fraction = ""] = amount2.split(".");
    return digits > 0 ? `${whole2}.${fraction.padEnd(digits, "0")}` : amount2;
  };
  const confirmed = sum2(buckets.map((bucket) => bucket.confirmed));
  const unconfirmed = sum2(buckets.map((bucket) => bucket.unconfirmed));
  const count3 = buckets.reduce((total, bucket) => total + bucket.count, 0);
  return {
    confirmed: pad(confirmed),
    unconfirmed: pad(unconfirmed),
    amount: pad(sum2([confirmed, unconfirmed])),
    count: count3,
    funding: pad(sum2(buckets.map((bucket) => bucket.funding)))
  };
}
function totalsByAsset(series2, days) {
  const inPeriod = series2.map((one) => ({ ...one, buckets: one.buckets.filter(({ start }) => days.includes(start)) })).filter(({ buckets }) => buckets.length > 0);
  const totals3 = [...new Set(inPeriod.map(({ asset }) => asset))].map((asset) => {
    const chains2 = inPeriod.filter((one) => one.asset === asset);
    const buckets = chains2.flatMap((one) => one.buckets);
    const digits = chains2.every(({ chain }) => chain === "") ? minorDigits(asset) : 0;
    return {
      asset,
      total: totalOf(buckets, digits),
      chains: chains2.map((one) => ({ chain: one.chain, total: totalOf(one.buckets, digits) })),
      days: days.map((start) => ({
        start,
        total: totalOf(
          buckets.filter((bucket) => bucket.start === start),
          digits
        )
      }))
    };
  });
  return totals3.sort((a, b) => b.total.count - a.total.count || a.asset.localeCompare(b.asset));
}

// src/overview/chart.ts
var VALUE_STEPS_MAX = 4;
var DATE_STEPS = 3;
var BAR_WIDTH = 0.6;
var BAR_HEIGHT_MIN = 1;
var AXIS_FORMAT = new Intl.NumberFormat(locale, { notation: "compact", maximumSignificantDigits: 3 });
var TINY_FORMAT = new Intl.NumberFormat(locale, { notation: "scientific", maximumSignificantDigits: 3 });
var percent = (value) => `${value}%`;
var paymentCount = (count3) => t(count3 === 1 ? "overviewOnePayment" : "overviewPayments", groupDigits(String(count3)));
function ticks(highest) {
  const least = (highest || 1) / VALUE_STEPS_MAX;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = power * ([1, 2, 2.5, 5].find((factor) => factor * power >= least) ?? 10);
  return Array.from({ length: Math.ceil((highest || 1) / step) + 1 }, (_, index) => index * step);
}
function valueAxis(values, top) {
  return values.map((value) => {
    const y = percent(100 - 100 * value / top);
    const label = (value > 0 && top < 0.01 ? TINY_FORMAT : AXIS_FORMAT).format(value);
    return [
      svg("line", { x1: 0, x2: "100%", y1: y, y2: y, class: value === 0 ? "base" : "" }),
      svg("text", { x: -8, y, dy: "0.35em", "text-anchor": "end" }, label)
    ];
  });
}
function dateAxis(days) {
  const every2 = Math.floor(days.length / DATE_STEPS);
  return days.map(({ start }, index) => {
    const isMain = (days.length - 1 - index) % every2 === 0;
    const isAtEdge = every2 > 2 && index === days.length - 1;
    const x = percent(isAtEdge ? 100 : 100 * (index + 0.5) / days.length);
    const place = { x, y: "100%", dy: "1.5em", "text-anchor": isAtEdge ? "end" : "middle" };
    return (isMain || every2 <= 2) && svg("text", { ...place, class: isMain ? "" : "minor" }, formatDay(start));
  });
}
function column({ total }, left, width, top) {
  const heightOf = (amount2) => Number(amount2) && Math.max(BAR_HEIGHT_MIN, 100 * Number(amount2) / top) || 0;
  const confirmed = heightOf(total.confirmed);
  const unconfirmed = heightOf(total.unconfirmed);
  const place = { x: percent(left + width * (1 - BAR_WIDTH) / 2), width: percent(width * BAR_WIDTH) };
  const bar = (style, base, height) => height > 0 && svg("rect", { ...place, class: style, y: percent(100 - base - height), height: percent(height) });
  const area = svg("rect", { class: "day", x: percent(left), width: percent(width), y: 0, height: "100%" });
  return svg("g", {}, area, bar("unconfirmed", confirmed, unconfirmed), bar("confirmed", 0, confirmed));
}
function figures(period, total, asset) {
  const entry = (style, label) => h("span", "", h("span", `swatch ${style}`), `${label} `, h("strong", "number", groupDigits(total[style])));
  return [
    h(
      "div",
      "",
      h("strong", "number", userText(formatAmount(total.amount, assetName(asset)))),
      h("span", "soft", ` · ${period} · ${paymentCount(total.count)}`)
    ),
    h(
      "div",
      "legend hint",
      entry("confirmed", t("overviewConfirmed")),
      " ",
      entry("unconfirmed", t("overviewSigned")),
      Number(total.funding) > 0 && [
        " ",
        h("span", "", `${t("funding")} `, h("strong", "number", groupDigits(total.funding)))
      ]
    )
  ];
}
function dayTable({ asset, days }) {
  const row3 = ({ start, total }) => [
    h("a", { href: activityLink([start], asset) }, formatDate(start)),
    ...[String(total.count), total.confirmed, total.unconfirmed].map(groupDigits),
    userText(formatAmount(total.amount, assetName(asset))),
    groupDigits(total.funding)
  ];
  const numbers = [t("overviewCount"), t("overviewConfirmed"), t("overviewSigned"), t("overviewTotal"), t("funding")];
  const rows = days.filter(({ total }) => total.count > 0 || Number(total.funding) > 0).map(row3);
  return table([t("overviewDay"), ...numbers.map((name2) => [name2, "number"])], rows.reverse());
}
function chart(totals3, period) {
  const { asset, days } = totals3;
  const values = ticks(Math.max(...days.map(({ total }) => Number(total.amount))));
  const top = values.at(-1) ?? 1;
  const width = 100 / days.length;
  const columns2 = days.map((day, index) => column(day, index * width, width, top));
  const image = svg("svg", { "aria-hidden": "true" }, valueAxis(values, top), dateAxis(days), columns2);
  const plot = h("div", { class: "plot", tabindex: "0", role: "application" }, image);
  plot.ariaLabel = t("overviewChart", assetName(asset));
  const readout = h("div", { class: "readout", "aria-live": "polite" }, figures(period, totals3.total, asset));
  let chosen = -1;
  const choose = (index) => {
    const day = days[index];
    columns2[chosen]?.classList.remove("chosen");
    columns2[index]?.classList.add("chosen");
    chosen = index;
    fill(readout, figures(day ? formatDate(day.start) : period, day?.total ?? totals3.total, asset));
    plot.closest("main")?.toggleAttribute("data-in-use", day !== void 0);
  };
  const open = () => chosen >= 0 && location.assign(activityLink([days[chosen]?.start ?? 0], asset));
  for (const [index, element] of columns2.entries()) {
    element.onpointerenter = () => choose(index);
    element.onpointerup = (event) => event.pointerType === "mouse" && event.button === 0 && open();
  }
  plot.onpointerleave = (event) => event.pointerType === "mouse" && choose(-1);
  plot.onfocus = () => chosen < 0 && choose(days.length - 1);
  plot.onblur = () => choose(-1);
  plot.onkeydown = (event) => {
    const moves = { ArrowLeft: chosen - 1, ArrowRight: chosen + 1, Home: 0, End: days.length };
    const next = moves[event.key];
    if (event.key === "Enter") open();
    if (next === void 0 || event.altKey) return;
    event.preventDefault();
    choose(Math.min(days.length - 1, Math.max(0, next)));
  };
  return [readout, plot, collapsible(t("overviewAsTable"), dayTable(totals3))];
}

// src/overview/outflow.ts
var WEEK_DAYS = 7;
var PERIODS = [WEEK_DAYS, 30, 90];
var choice = { days: WEEK_DAYS, asset: "" };
var recent2 = new Recent();
async function fetchOutflow({ me }, idle) {
  const boundaries = midnights(choice.days);
  const ask = () => call("outflow", { boundaries }, idle);
  const reply = recent2.get(`${me.person} ${boundaries}`, idle, ask, ({ behind }) => behind === 0);
  return { ...await settle(reply), days: boundaries.slice(0, -1) };
}
function completeTotals(reply, days) {
  const isComplete = (reply?.outflow?.incomplete_before ?? 0) <= (days[0] ?? 0);
  return reply?.outflow && isComplete ? totalsByAsset(reply.outflow.series, days) : void 0;
}
var outflows = (totals3) => totals3.map(({ asset, total }) => ({ asset, amount: total.amount }));
var fundings = (totals3) => totals3.map(({ asset, total }) => ({ asset, amount: total.funding })).filter(({ amount: amount2 }) => Number(amount2) > 0);
function caveats(reply, totals3, week) {
  const [first] = totals3;
  const { confirmed = "0", unconfirmed = "0" } = first?.total ?? {};
  const open = Number(confirmed) > 0 ? t("overviewPartConfirmed", formatAmount(unconfirmed, assetName(first?.asset ?? ""))) : t("overviewNoneConfirmed");
  const funded = fundings(totals3).map((one) => formatAmount(one.amount, assetName(one.asset)));
  const lines = [
    gaps(reply.coverage, week[0]).length > 0 && t("overviewIncomplete"),
    funded.length > 0 && t("overviewFunded", formatList(funded)),
    Number(unconfirmed) > 0 && open
  ];
  return lines.filter((line) => line !== false).map((line) => h("div", "soft hint caveat", userText(line)));
}
function weekStat({ value, days }) {
  if (value?.has_view === false) return null;
  const week = days.slice(-WEEK_DAYS);
  const totals3 = completeTotals(value, week);
  const label = t("overviewWeek");
  const dates = formatDays(week);
  if (!value || !totals3)
    return stat(activityLink(week), label, t(value ? "overviewCounting" : "overviewUnknown"), dates);
  const [first, ...others] = totals3.filter(({ total }) => total.count > 0);
  const more = others.length > 2 ? t("overviewOtherAssets", others.length) : formatList(others.map((one) => assetName(one.asset)));
  const detail = [dates, more && [" · ", userText(t("overviewAlso", more))]];
  const figure2 = first ? amount(first.total.amount, assetName(first.asset)) : t("overviewNoOutflow");
  const tile = stat(activityLink(week, first?.asset), label, figure2, detail);
  tile.firstElementChild?.after(...caveats(value, totals3, week));
  return tile;
}
function option(change, isChosen, choose, ...content5) {
  const name2 = JSON.stringify(change);
  const button2 = h("button", { type: "button", name: name2, "aria-pressed": String(isChosen) }, content5);
  button2.onclick = (event) => choose(change, event.detail === 0 ? name2 : null);
  return button2;
}
function assetSummary({ asset, total, chains: chains2 }, prices) {
  const chain = ({ chain: chain2, total: total2 }) => h(
    "span",
    "split soft hint",
    h("span", "", chain2 ? chainName(chain2) : t("bank")),
    " ",
    chains2.length > 1 && h("span", "number", groupDigits(total2.amount))
  );
  const line = (label, figure2) => h("span", "split soft hint", h("span", "", label), " ", h("span", "number", figure2));
  const value = worth([{ asset, amount: total.amount }], prices);
  return [
    h("strong", "number", userText(formatAmount(total.amount, assetName(asset)))),
    " ",
    chains2.map(chain),
    value && line(t("value"), value),
    Number(total.funding) > 0 && line(t("funding"), groupDigits(total.funding))
  ];
}
function totalValue(totals3, prices) {
  const outflow = worth(outflows(totals3), prices);
  const funding = worth(fundings(totals3), prices);
  if (!prices || !outflow) return null;
  const figures2 = [t("overviewTotalValue", outflow), funding && t("overviewFunded", funding)].filter(Boolean).join(" · ");
  return h("p", "total-value", h("strong", "", figures2), " ", h("span", "soft", t("pricesOf", prices.date)));
}
function content3({ value, error, days }, choose) {
  if (!value) return failure(error);
  if (!value.outflow) return notice("info", t("overviewIndexing", groupDigits(String(value.behind))));
  const totals3 = completeTotals(value, days);
  if (!totals3) return notice("info", t("overviewArchive", formatDate(value.outflow.incomplete_before ?? 0)));
  const shown = totals3.find(({ asset }) => asset === choice.asset) ?? totals3[0];
  const missing = gapNotice(gaps(value.coverage, days[0]));
  if (!shown)
    return [
      missing,
      empty(t("overviewNoPayments", formatDays(days)), t("overviewNoPaymentsHelp"), t("sentenceGap"), t("oneLog"))
    ];
  const assets = totals3.map(
    (one) => option({ asset: one.asset }, one === shown, choose, assetSummary(one, value.prices))
  );
  const link2 = h(
    "a",
    { href: activityLink(days, shown.asset) },
    userText(t("overviewShowPayments", assetName(shown.asset)))
  );
  return [
    missing,
    totalValue(totals3, value.prices),
    h(
      "div",
      "outflow",
      h("div", { class: "assets", role: "group", "aria-label": t("overviewAsset") }, assets),
      h("div", "chart", chart(shown, formatDays(days)))
    ),
    h("div", "split foot", hint(t("overviewOutflowHelp", zoneName()), t("sentenceGap"), t("oneLog")), link2)
  ];
}
function outflowCard(session, first) {
  if (first.value?.has_view === false) return card(t("overviewOutflow"), hint(t("overviewNoView")));
  const holder = h("div", "slot");
  let shown = first;
  const choose = async (change, focus) => {
    Object.assign(choice, change);
    const outflow = change.days ? await fetchOutflow(session, false) : shown;
    if (outflow.days.length !== choice.days) return;
    shown = outflow;
    draw();
    [...holder.querySelectorAll("button")].find(({ name: name2 }) => name2 === focus)?.focus();
  };
  const draw = () => {
    const periods = PERIODS.map((days) => option({ days }, days === shown.days.length, choose, t("days", days)));
    const group = h("div", { class: "periods", role: "group", "aria-label": t("overviewPeriod") }, periods);
    return fill(holder, card([t("overviewOutflow"), group], content3(shown, choose)));
  };
  return draw();
}

// src/overview/status.ts
var LINES_SHOWN = 4;
var SOON_MS = 8 * 864e5;
var fetchSummary = (idle) => call("overview", {}, idle);
var operationsLink = () => h("a", { href: "#nodes" }, t("nodes"));
function backupStat({ value }) {
  const show = (figure2, detail2, tone) => stat("#keys", t("overviewBackups"), figure2, detail2, tone);
  if (!value) return show(t("overviewUnknown"), t("overviewNoAnswer"));
  const { backed_up, not_backed_up, unknown, may_lack_keys } = value.backups;
  const all = backed_up + not_backed_up + unknown;
  if (all === 0) return null;
  const count3 = (keys3) => groupDigits(String(keys3));
  const detail = t("overviewKeysBackedUp", count3(backed_up), count3(all));
  if (not_backed_up > 0) return show(t("overviewNotBackedUp", count3(not_backed_up)), detail, "bad");
  if (unknown > 0) return show(t("overviewBackupsUnknown", count3(unknown)), detail, "warn");
  if (may_lack_keys) return show(t("overviewUnknown"), t("overviewMayLackKeys"), "warn");
  return show(t("overviewAllBackedUp"), detail, "good");
}
function healthStat({ value }) {
  if (!value) return stat("#nodes", t("overviewHealth"), t("overviewUnknown"), t("overviewNoAnswer"), "warn");
  const tone = verdict(value);
  const ready = value.nodes.filter(({ state: state2 }) => state2 === "well").length;
  const detail = t("overviewNodesReady", ready, value.nodes.length);
  return stat("#nodes", t("overviewHealth"), t(`overview ${tone}`), detail, tone);
}
function healthCard({ node }, { value, error }) {
  const heading2 = [t("overviewHealth"), operationsLink()];
  if (!value) return card(heading2, failure(error));
  const line = (tone, label) => (text) => h("li", "split", userText(text), " ", badge(tone, label));
  const warnings2 = value.findings.filter(({ severity: severity2 }) => severity2 !== "critical").map(findingTitle);
  const lines = [
    ...[...new Set(problems2(value))].map(line("bad", t("overviewProblem"))),
    ...[...new Set(warnings2)].map(line("warn", t("overviewWarning")))
  ];
  const more = lines.length > LINES_SHOWN && h("li", "soft", t("overviewMore", lines.length - LINES_SHOWN));
  const nodes2 = value.nodes.map(({ name: name2, state: state2 }) => h("li", "", badge(state2 === "well" ? "good" : "bad", name2)));
  return card(
    heading2,
    lines.length > 0 && h("ul", "items", lines.slice(0, LINES_SHOWN), more),
    hint(t(lines.length > 0 ? "overviewSeenBy" : "overviewNoProblems", node)),
    h("ul", "nodes", nodes2)
  );
}
function expiriesCard2(session, summary, health) {
  const line = (title3, at) => {
    const tone = at <= session.time ? "bad" : at < session.time + SOON_MS ? "warn" : "plain";
    return h("li", "split", h("div", "", userText(title3), h("div", "soft", time(at))), badge(tone, formatRelative(at)));
  };
  const others = (health?.value?.ends ?? []).filter(({ what }) => what !== "bundle");
  const dates = others.slice(0, LINES_SHOWN).map((end) => ({ title: expiryTitle(end), at: end.at }));
  const { value } = summary;
  if (value?.until) dates.push({ title: t("overviewBundle", value.version), at: value.until });
  const lines = dates.sort((a, b) => a.at - b.at).map(({ title: title3, at }) => line(title3, at));
  const more = others.length > LINES_SHOWN && h("li", "soft", t("overviewMore", others.length - LINES_SHOWN));
  const error = summary.error ?? health?.error;
  return card(
    t("overviewExpiries"),
    error !== void 0 && failure(error),
    lines.length > 0 && h("ul", "items", lines, more),
    value?.until === null && hint(t("overviewNoExpiry")),
    health?.value && others.length === 0 && hint(t("overviewNoOtherDates"))
  );
}

// src/overview/screen.ts
async function overview2(session, idle) {
  const waiting2 = settle(fetchWaiting(idle, REQUESTS_SHOWN));
  const summary = settle(fetchSummary(idle));
  const health = session.me.nodes ? settle(fetchHealth(idle)) : null;
  const outflow = fetchOutflow(session, idle);
  const limitUse = fetchLimitUse(session, idle);
  const slots = new Slots();
  const content5 = [
    stats(
      slots.add(waiting2, approvalStat),
      slots.add(outflow, weekStat),
      health && slots.add(health, healthStat),
      slots.add(summary, backupStat)
    ),
    slots.add(Promise.all([waiting2, summary, health]), (parts2) => actionsCard(session, ...parts2)),
    slots.add(outflow, (part) => outflowCard(session, part)),
    columns(
      slots.add(limitUse, (part) => limitsCard(session, part)),
      h(
        "div",
        "stack",
        health && slots.add(health, (part) => healthCard(session, part)),
        slots.add(Promise.all([summary, health]), (parts2) => expiriesCard2(session, ...parts2))
      )
    )
  ];
  await slots.ready(idle);
  return content5;
}

// src/policy/split.ts
var delayedChanges = (delayed) => delayed.length > 0 && notice("warn", t("delayedChanges"), bulletList(delayed.map(changeWords)));
var betweenBundles = (interruptions) => [
  h("h3", "", t("betweenBundles")),
  interruptions.length > 0 ? notice("warn", t("interruptions"), bulletList(interruptions.map(changeWords))) : h("p", "", t("noInterruption"))
];
function remainingChanges(all, first) {
  const identity2 = ({ looser, file, item: item2, words, payee: payee3, is }) => JSON.stringify([looser, file, item2, words, payee3, is && ("limit" in is ? is.limit : is.rule.source)]);
  const made = new Set(first.map(identity2));
  return all.filter((change) => !made.has(identity2(change)));
}

// src/policy/draft.ts
var fetchActiveFiles = async () => (await call("policy_files")).files;
var failedCases = ({ changed_cases }) => changed_cases.filter(({ expected }) => expected !== null).length;
var failsReview = ({ checked, first }) => Boolean(checked?.review_failed || first?.checked.nobody_can_unfreeze);
function difference(before, after) {
  const parts2 = [.../* @__PURE__ */ new Set([...Object.keys(before), ...Object.keys(after)])].filter((path) => before[path] !== after[path]).map((path) => {
    const [old = [], fresh = []] = [before, after].map((files) => files[path]?.split("\n"));
    let head3 = 0;
    let tail = 0;
    const shorter = Math.min(old.length, fresh.length);
    while (head3 < shorter && old[head3] === fresh[head3]) head3++;
    while (head3 + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
    const marked = (mark, lines) => lines.slice(head3, lines.length - tail).map((line) => `${mark} ${line}`);
    return [`${path}:${head3 + 1}`, ...marked("-", old), ...marked("+", fresh)].join("\n");
  });
  return parts2.join("\n\n").replace(/[\p{Cf}\r]/gu, (c) => c === "\r" ? "" : "�");
}
var Draft = class {
  /** `reveal` brings the draft's elements onto the screen. */
  constructor(session, activeDigest, reveal2) {
    this.session = session;
    this.reveal = reveal2;
    this.storageKey = `draft ${session.me.person} ${activeDigest}`;
    if (sessionStorage.getItem(this.storageKey)) void this.statusArea.run(() => this.recheck());
  }
  session;
  reveal;
  statusArea = new StatusArea();
  element = h("div", "");
  editor = h("div", "");
  activeFiles = {};
  files = {};
  loading;
  /** The draft's key in `sessionStorage`, where it survives a reload or an expired session. */
  storageKey;
  /** Fetches the active files once, and restores a saved draft. */
  load() {
    const restore = (active) => {
      const saved = sessionStorage.getItem(this.storageKey);
      const texts = saved ? JSON.parse(saved) : active;
      this.activeFiles = active;
      this.files = Object.fromEntries(Object.keys(texts).map((path) => [path, texts[path] ?? active[path] ?? ""]));
      this.renderEditor("policy.cedar");
    };
    this.loading ??= fetchActiveFiles().then(restore, (error) => {
      this.loading = void 0;
      throw error;
    });
    return this.loading;
  }
  async edit(edits) {
    this.reveal();
    await this.recheck(await edits);
  }
  async open(source2) {
    this.reveal();
    await this.load();
    this.applyResponse(await call("draft", source2));
  }
  async recheck(edits = []) {
    await this.load();
    this.applyResponse(await call("draft", { files: [this.files, edits] }));
  }
  /** Browsers store only about 5 MB, so unchanged files are saved as null. A larger draft does not survive a reload. */
  save() {
    const omitUnchanged = (path, text) => text === this.activeFiles[path] ? null : text;
    try {
      sessionStorage.setItem(this.storageKey, JSON.stringify(this.files, omitUnchanged));
    } catch {
      sessionStorage.removeItem(this.storageKey);
    }
  }
  applyResponse(response) {
    const { files, problem, checked } = response;
    this.files = files;
    this.save();
    this.renderEditor(this.editor.querySelector("select")?.value ?? "policy.cedar");
    const discard = this.statusArea.button(t("discard"), "", async () => {
      sessionStorage.removeItem(this.storageKey);
      redraw();
    });
    const recheck = !checked && this.statusArea.button(t("check"), "", () => this.recheck());
    const summary = checked && this.renderSummary({ ...response, checked }, discard);
    fill(this.element, summary ? card(t("draftReview"), summary) : h("div", "row", recheck, discard));
    if (problem) this.statusArea.show("bad", h("div", "", t("draftInvalid")), renderText(problem));
    else if (checked && (checked.changes.some(({ payee: payee3 }) => payee3) || failsReview(response))) {
      fill(this.statusArea.element);
      this.element.querySelector(".policy-actions")?.before(hint(t("draftValid")));
      this.element.querySelector(".notice")?.scrollIntoView({ block: "center" });
    } else this.statusArea.show("good", t("draftValid"));
  }
  renderEditor(path) {
    const file = dropdown(Object.keys(this.files).map((name2) => [name2, name2]));
    const text = h("textarea", { rows: "16", spellcheck: "false" });
    file.value = path;
    text.value = this.files[path] ?? "";
    file.onchange = () => {
      text.value = this.files[file.value] ?? "";
    };
    text.oninput = () => {
      this.files = { ...this.files, [file.value]: text.value };
      this.save();
      fill(this.element);
    };
    fill(
      this.editor,
      this.statusArea.form(
        [field(t("file"), file), field(t("text"), text, "wide")],
        t("check"),
        "",
        () => this.recheck()
      )
    );
  }
  /** Shows one bundle: its changes, when it takes effect, its test cases and its signatures. */
  renderBundle(title3, { files, checked }, changes3) {
    const untimed = checked.not_before > Date.now() ? t("startsOn", formatTime(checked.not_before)) : t("immediate");
    const cases = checked.changed_cases.map(
      ({ name: name2, was, is, expected }) => [userText(name2), [was, is, expected].map(caseOutcome)].flat()
    );
    const caseCount = checked.cases > 0 ? t("casesChanged", cases.length, checked.cases) : t("noCases");
    return [
      h("h3", "", title3),
      changes3,
      notice(
        checked.wait === null ? "good" : "warn",
        checked.wait === null ? untimed : t("timeLocked", duration(checked.wait))
      ),
      checked.too_old && notice("bad", formatApiError(checked.too_old)),
      checked.doubts.length > 0 && notice("warn", bulletList(checked.doubts.map((text) => renderText(text)))),
      collapsible(t("difference"), pre(difference(this.activeFiles, files))),
      definitionList([
        [t("newExpiry"), formatTime(checked.not_after)],
        [t("cases"), checked.cases_error ? t("casesUnreadable") : caseCount],
        [t("signedBy"), formatList(checked.signed_by)]
      ]),
      checked.cases_error && notice("warn", renderText(checked.cases_error)),
      failedCases(checked) > 0 && notice("warn", t("casesFail", failedCases(checked))),
      cases.length > 0 && table([t("name"), t("before"), t("after"), t("expected")], cases)
    ];
  }
  renderSummary(draft, discard) {
    const { me } = this.session;
    const { checked, first, separable, delayed = [] } = draft;
    const statusArea = new StatusArea();
    const replayed = h("div", "");
    const bundles = first ? [first, draft] : [draft];
    const saveButton = ({ checked: { version, file } }) => statusArea.button(
      first ? t("saveVersion", version) : t("saveFile"),
      "",
      async () => download(`${version}.bundle`, "application/octet-stream", [fromBase64(file)])
    );
    const maySign = me.admin && !checked.too_old;
    const ignoreReview = failsReview(draft) && checkbox();
    const signIfConfirmed = async () => ignoreReview && !ignoreReview.checked ? statusArea.show("bad", t("reviewFailed")) : this.sign(bundles);
    const remaining = remainingChanges(checked.changes, first?.checked.changes ?? []);
    const replaced = remaining.filter(({ payee: payee3 }) => payee3?.from);
    return [
      first && [
        this.renderBundle(t("firstBundle", first.checked.version), first, [
          addressWarnings(replaced, t("addressInSecond")),
          renderChanges(first.checked.changes)
        ]),
        betweenBundles(first.interruptions)
      ],
      this.renderBundle(t(first ? "secondBundle" : "draft", checked.version), draft, renderChanges(remaining)),
      separable && notice("warn", t("splitOffer")),
      delayedChanges(delayed),
      first && maySign && hint(t("signTwice")),
      replayed,
      maySign && ignoreReview && checkboxField(t("ignoreReview"), ignoreReview),
      !me.admin && hint(t("adminsOnly")),
      h(
        "div",
        "row policy-actions",
        statusArea.button(t("replay"), "", () => this.replay(checked, replayed)),
        separable && statusArea.button(t("splitDraft"), "primary", () => this.open({ split: checked.file })),
        maySign && statusArea.button(t(first ? "signBoth" : "signDraft"), separable ? "" : "primary", signIfConfirmed),
        first && statusArea.button(t("joinDraft"), "", () => this.recheck()),
        bundles.map(saveButton),
        discard
      ),
      statusArea.element
    ];
  }
  async replay({ file }, container) {
    const { requests, changed, tightened, loosened, shown } = await call("replay", { file });
    const rows = shown.map((item2) => [
      formatTime(item2.time),
      loggedSummary(item2.summary),
      replayedOutcome(item2.was),
      replayedOutcome(item2.is)
    ]);
    fill(
      container,
      h("p", { role: "status" }, t("replayed", requests, changed, tightened, loosened)),
      rows.length > 0 && table([t("time"), t("request"), t("before"), t("after")], rows)
    );
  }
  /** Signs bundles that the console encodes itself from the displayed files. */
  async sign(bundles) {
    const { me } = this.session;
    const ids = me.passkeys.filter(({ admin }) => admin).map(({ id }) => id);
    const signed = [];
    for (const { files, checked } of bundles) {
      signed.push({ checked, touch: await sign(this.session, BUNDLE, [bundle(this.session, checked, files)], ids) });
    }
    const notices = [];
    let last2;
    for (const { checked, touch } of signed) {
      last2 = await call("sign", { file: checked.file, touch }).catch((error) => {
        if (notices.length > 0) this.statusArea.show("warn", notices.join(t("sentenceGap")));
        throw error;
      });
      if (last2.proposed) notices.push(t(last2.proposed === "active" ? "nowActive" : "nowProposed", checked.version));
      else if (notices.length > 0) notices.push(t("secondNotProposed", checked.version));
    }
    if (last2 && notices.length === 0) this.applyResponse(last2);
    sessionStorage.removeItem(this.storageKey);
    if (notices.length > 0) return redraw(notices.join(t("sentenceGap")));
    const signatureCounts = (last2?.first ?? last2)?.checked?.signed_by.includes(me.person);
    this.statusArea.show(signatureCounts ? "good" : "warn", t(signatureCounts ? "youSigned" : "signElsewhere"));
  }
};

// src/policy/forms.ts
function changeTab(summary, draft) {
  const { statusArea } = draft;
  const onList = dropdown(summary.lists.map((item2) => [item2.name, item2.name]));
  const address2 = h("input", { required: "" });
  const name2 = h("input", "");
  const limit = dropdown(summary.limits.map((one) => [one.id, `${one.id} (${limitQuantity(one, one.max)})`]));
  const max = h("input", { required: "", inputmode: "decimal" });
  const entry = h("textarea", { required: "", rows: "5" });
  const groups = summary.groups.map((group) => [group, checkbox()]);
  const groupBoxes = groups.map(([group, box]) => checkboxField(t("addToGroup", group), box));
  const file = h("input", { type: "file", multiple: "" });
  file.onchange = () => statusArea.run(async () => {
    const chosen = await Promise.all(Array.from(file.files ?? [], async (one) => toBase64(await one.arrayBuffer())));
    if (chosen.length > 0) await draft.open(chosen.length === 1 ? { file: chosen[0] } : { pair: chosen });
  });
  const form = (title3, inputs, edit) => collapsible(
    t(title3),
    statusArea.form(inputs, t("addToDraft"), "", () => draft.edit([edit()]))
  );
  const editor = collapsible(t("editAsText"), draft.editor);
  editor.addEventListener("toggle", () => draft.load().catch((error) => statusArea.show("bad", formatError(error))));
  const tools = [
    form(
      "addPayee",
      [field(t("list"), onList), field(t("address"), address2, "policy-long"), field(t("name"), name2)],
      () => ({
        edit: "add_payee",
        list: onList.value,
        address: address2.value,
        name: name2.value
      })
    ),
    form("changeLimit", [field(t("limit"), limit, "policy-long"), field(t("newMax"), max)], () => ({
      edit: "set_limit",
      id: limit.value,
      max: max.value
    })),
    form(
      "addUser",
      [field(t("pasteEntry"), entry, "wide"), groupBoxes.length > 0 && h("div", "row whole", groupBoxes)],
      () => ({
        edit: "enrol",
        entry: entry.value,
        groups: groups.filter(([, box]) => box.checked).map(([group]) => group)
      })
    ),
    editor,
    collapsible(t("openFile"), field(t("bundleFile"), file))
  ];
  return [card(t("change"), hint(t("changeHelp")), h("div", "policy-tools", tools), statusArea.element), draft.element];
}

// src/policy/people.ts
var searchLists = async (text) => (await call("payees", { text })).lists;
function removeButton(draft, item2, edit, label = t("remove")) {
  const button2 = draft?.statusArea.button(label, "small", () => draft.edit([edit]));
  button2?.setAttribute("aria-label", `${label} ${item2}`);
  return button2;
}
async function addressEdits(name2, from, to) {
  const lists = await searchLists(from);
  const holding = lists.filter(({ denies, payees }) => !denies && payees.some((one) => one.address === from));
  return holding.flatMap(({ name: list }) => [
    { edit: "remove_payee", list, address: from },
    { edit: "add_payee", list, address: to, name: name2 }
  ]);
}
function changeAddressButton(draft, name2, from, container) {
  const button2 = h("button", { class: "small", "aria-label": `${t("changeAddress")} ${name2}` }, t("changeAddress"));
  button2.onclick = () => {
    const input = h("input", { required: "", spellcheck: "false" });
    const submit2 = () => draft.edit(addressEdits(name2, from, input.value));
    const form = draft.statusArea.form([field(t("newAddress"), input, "wide")], t("addToDraft"), "primary", submit2);
    fill(container, notice("warn", t("confirmAddress")), form);
    input.focus();
  };
  return button2;
}
function listCard({ name: list, denies, count: count3, payees, more }, draft) {
  const rows = payees.map(({ address: entry, name: name2 }) => {
    const form = h("div", "");
    const actions = [
      draft && name2 && !denies && changeAddressButton(draft, name2, entry, form),
      removeButton(draft, checksummed(entry), { edit: "remove_payee", list, address: entry })
    ];
    const label = name2 ? h("strong", "", userText(name2)) : h("span", "soft", t("payeeUnnamed"));
    return h("li", "policy-payee", label, h("div", "", address(entry), form), h("div", "policy-line", actions));
  });
  return card(
    [[userText(list), ` (${groupDigits(String(count3))})`], denies && badge("bad", t("denyList"))],
    rows.length > 0 ? h("ul", "policy-list", rows) : hint(t("listEmpty")),
    more && hint(t("listMore", payees.length))
  );
}
function payeesTab(lists, draft) {
  if (lists.length === 0) return card(t("payees"), empty(t("noLists"), t("noListsAdvice")));
  const statusArea = new StatusArea();
  const search = h("input", { type: "search", spellcheck: "false" });
  const cards3 = (all) => all.map((list) => listCard(list, draft));
  const results = h("div", "", cards3(lists));
  const form = statusArea.form([field(t("payeeSearch"), search)], t("payeeFind"), "", async () => {
    const found = (await searchLists(search.value)).filter(({ payees }) => payees.length > 0 || !search.value);
    fill(results, cards3(found));
    if (found.length === 0) statusArea.show("soft", t("payeeNotFound"));
  });
  return [form, statusArea.element, results];
}
function usersTab({ persons, admins }, draft) {
  if (persons.length === 0) return card(t("users"), empty(t("noUsers")));
  const rows = persons.map(({ name: name2, groups, clients, passkeys }) => [
    h("div", "policy-line", h("strong", "", userText(name2)), admins.includes(name2) && badge("info", t("policyAdmin"))),
    formatList(groups),
    formatList(clients),
    passkeys.map(
      ({ id, label, words }) => h(
        "div",
        "policy-line",
        userText(label),
        code(words),
        removeButton(draft, `${name2} ${label}`, { edit: "remove_passkey", id })
      )
    ),
    removeButton(draft, name2, { edit: "remove_person", name: name2 }, t("removeUser"))
  ]);
  const columns2 = [t("name"), t("groups"), t("operates"), t("passkeys"), t("userActions")];
  return card(t("users"), h("div", "policy-users", table(columns2, rows)));
}

// src/policy/renewal.ts
var URGENT_MS = 7 * 864e5;
var VERSION = /^(\s*["']?version["']?\s*=\s*)[^\s#]+/m;
function renewalForm(session, activeDigest, expires) {
  const { me } = session;
  if (!me.admin) return hint(t("renewalByAdmins"));
  const statusArea = new StatusArea();
  const start = h("input", { type: "date" });
  const renew = async () => {
    const prepared = await call("renewal", { start: start.value ? start.valueAsNumber : null });
    if ("pending" in prepared) return statusArea.show("warn", t("renewalPending", prepared.pending));
    const { version, file, not_before, not_after } = prepared;
    const active = await fetchActiveFiles();
    const settings = (active["bundle.toml"] ?? "").replace(VERSION, (_, key) => `${key}${version}`);
    const files = { ...active, "bundle.toml": settings };
    const payload = bundle(session, { ...prepared, previous: activeDigest }, files);
    const period = t("renewalPeriod", formatTime(not_before), formatTime(not_after));
    statusArea.show("soft", period);
    const ids = me.passkeys.filter(({ admin }) => admin).map(({ id }) => id);
    const touch = await sign(session, BUNDLE, [payload], ids);
    const { proposed, checked } = await call("sign", { file, touch });
    if (proposed === "ready") return statusArea.show("warn", t("renewalLacksVotes", version));
    const unfinished = checked?.signed_by.includes(me.person) ? "youSigned" : "signElsewhere";
    const finished = proposed === "active" ? "nowActive" : "nowProposed";
    redraw(`${t(proposed ? finished : unfinished, version)}${t("sentenceGap")}${period}`);
  };
  const form = statusArea.form(
    [field(t("renewalStart"), start)],
    t("renewButton"),
    expires - now() < URGENT_MS ? "primary" : "",
    renew
  );
  return h("div", "", form, hint(t("renewalHelp")), statusArea.element);
}

// src/policy/rules.ts
var RULES_SHOWN = 50;
function ruleRow({ id, forbids, description, source: source2 }, words) {
  const effect2 = forbids ? badge("bad", t("ruleForbids")) : badge(words.approvals ? "warn" : "good", t(words.approvals ? "ruleNeedsApproval" : "rulePermits"));
  return h(
    "li",
    "policy-rule",
    h("div", "policy-line", h("strong", "", userText(id)), effect2),
    h(
      "div",
      "",
      renderRule(words),
      description && hint(t("ruleDescription"), userText(description)),
      collapsible(t("ruleSource"), pre(source2.replace(/[\p{Cf}]/gu, "�")))
    )
  );
}
function rulesTab(rules2, vocabulary) {
  if (rules2.length === 0) return card(t("permissions"), empty(t("noRules"), t("noRulesAdvice")));
  const all = [...rules2.filter((rule2) => rule2.forbids), ...rules2.filter((rule2) => !rule2.forbids)].map((rule2) => {
    const words = ruleWords(rule2, vocabulary);
    const text = [rule2.source, ...[words.head, ...words.conditions].map(plainText)].join("\n").toLowerCase();
    return { rule: rule2, words, text };
  });
  const search = h("input", { type: "search" });
  const list = h("ul", "policy-list");
  const count3 = h("span", { class: "soft", "aria-live": "polite" });
  const more = h("button", "small", t("rulesMore"));
  const show = (max) => {
    const terms = search.value.toLowerCase().split(/\s+/);
    const found = all.filter(({ text }) => terms.every((term) => text.includes(term)));
    fill(
      list,
      found.slice(0, max).map(({ rule: rule2, words }) => ruleRow(rule2, words))
    );
    fill(count3, t("rulesShown", Math.min(max, found.length), all.length));
    more.hidden = found.length <= max;
    more.onclick = () => show(max + RULES_SHOWN);
  };
  search.oninput = () => show(RULES_SHOWN);
  show(RULES_SHOWN);
  const controls = h("div", "row", field(t("rulesSearch"), search));
  return card(t("permissions"), hint(t("elseDenied")), controls, list, h("div", "row", count3, more));
}
function currentUse({ by }, bucket) {
  if (!bucket) return hint(t("limitUnused"));
  const name2 = (field2) => {
    const value = bucket.fields[field2] ?? "";
    return field2 !== "to" ? userText(value) : bucket.payee ? userText(bucket.payee) : code(checksummed(value));
  };
  const names = by.filter((field2) => bucket.fields[field2]).map((field2, index) => [index > 0 && t("comma"), name2(field2)]);
  return [bucketMeter(bucket), names.length > 0 && hint(t("limitFullest"), names)];
}
function pricesCard({ currency, as_of, listed, unpriced }) {
  const age = t("pricesAge", new Date(as_of).toISOString().slice(0, 10), formatRelative(as_of));
  const rows = listed.map(([symbol, price]) => [userText(symbol), formatAmount(price, currency)]);
  const missing = unpriced.length > 0 && hint(userText(t("pricesMissing", formatList(unpriced))));
  return card(t("prices"), hint(age), table([t("pricesAsset"), t("pricesOfUnit")], rows), missing);
}
function limitsTab(limits) {
  if (limits.length === 0) return card(t("limits"), empty(t("noLimits"), t("noLimitsAdvice")));
  const cells = limits.map((limit) => ({ limit, use: h("div", "policy-use") }));
  const remark = hint(loading());
  call("limit_use").then(
    ({ per_limit, complete }) => {
      for (const { limit, use } of cells)
        fill(
          use,
          currentUse(
            limit,
            per_limit.find((bucket) => bucket.limit === limit.id)
          )
        );
      fill(remark, t(complete ? "limitUseHelp" : "limitUsePartial"));
    },
    (error) => fill(remark, formatError(error))
  );
  const rows = cells.map(({ limit, use }) => [h("strong", "", userText(limit.id)), renderContent({ limit }), use]);
  const list = h("div", "policy-limits", table([t("name"), t("limit"), t("limitUse")], rows, true));
  return card(t("limits"), hint(t("limitsHelp")), list, remark);
}

// src/policy/screen.ts
function switcher(all) {
  const bar = h("div", "");
  const panel = h("div", "");
  const built = /* @__PURE__ */ new Map();
  const show = (name2) => {
    const current = all.find((tab) => tab.name === name2) ?? all[0];
    if (!current) return;
    const href = `#rules/${current.name}`;
    if (name2 === current.name) history.replaceState(null, "", href);
    if (bar.querySelector("[aria-current]")?.getAttribute("href") === href) return;
    fill(bar, tabs(all.map((tab) => ({ href: `#rules/${tab.name}`, label: tab.label, isCurrent: tab === current }))));
    built.set(current, built.get(current) ?? current.content());
    fill(panel, built.get(current));
    bar.querySelector("[aria-current]")?.focus();
  };
  bar.onclick = (event) => {
    const name2 = event.target.closest("a")?.hash.split("/")[1];
    if (!name2 || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    show(name2);
  };
  return { element: h("div", "", bar, panel), show };
}
function statusCard(session, { version, digest, until, time_lock, words }) {
  const facts4 = definitionList([
    [t("until"), until ? t("timeWithDistance", formatTime(until), formatRelative(until)) : null],
    [t("admins"), words.admins_needed ? t("adminsNeeded", words.admins_needed, formatList(words.admins)) : null],
    [t("timeLock"), t("timeLockFor", duration(time_lock))]
  ]);
  return card(
    t("activeVersion", version),
    h("div", "policy-status", facts4, until !== null && renewalForm(session, digest, until))
  );
}
var storedDrafts = ({ drafts: drafts2 }, draft) => drafts2.map(
  ({ digest, version, first, signed_by }) => notice(
    "info",
    h(
      "div",
      "policy-line",
      t(first ? "storedPair" : "storedDraft", version, formatList(signed_by) || "–", first ?? ""),
      draft.statusArea.button(t("open"), "small", () => draft.open({ kept: digest }))
    )
  )
);
async function proposalsOnly(session) {
  const { proposals: proposals2 } = await call("proposals");
  return proposals2.length > 0 ? renderProposals(session, proposals2) : empty(t("noProposals"), t("noProposalsAdvice"));
}
async function rules(session, tab = "") {
  if (!session.me.rules) return proposalsOnly(session);
  const active = await call("rules");
  const { words } = active;
  const draft = active.until === null ? null : new Draft(session, active.digest, () => show("change"));
  const { element, show } = switcher([
    { name: "rules", label: t("permissions"), content: () => rulesTab(words.rules, active.vocabulary) },
    {
      name: "limits",
      label: t("limits"),
      content: () => [limitsTab(words.limits), words.prices && pricesCard(words.prices)]
    },
    { name: "payees", label: t("payees"), content: () => payeesTab(words.lists, draft) },
    { name: "users", label: t("users"), content: () => usersTab(words, draft) },
    ...draft ? [{ name: "change", label: t("changeTab"), content: () => changeTab(words, draft) }] : []
  ]);
  show(tab);
  return [
    renderProposals(session, active.proposals),
    draft && storedDrafts(active, draft),
    statusCard(session, active),
    element
  ];
}

// src/shell.ts
var MENU = ["overview", "waiting", "activity", "reports", "keys", "cards", "rules", "nodes"];
function menu({ me }, current) {
  const link2 = (name2) => h("a", { href: `#${name2}`, ...name2 === current ? { "aria-current": "page" } : {} }, icon(name2), t(name2));
  const isVisible = (name2) => name2 === "rules" || name2 === "nodes" ? me?.[name2] : true;
  return me && h("nav", { "aria-label": t("mainMenu") }, MENU.filter(isVisible).map(link2));
}
function account({ me }) {
  const statusArea = new StatusArea();
  const languageButton = statusArea.button(language === "zh" ? "English" : "中文", "small", async () => {
    localStorage.setItem("language", language === "zh" ? "en" : "zh");
    location.reload();
  });
  languageButton.lang = language === "zh" ? "en" : "zh-Hans";
  const logoutButton = me && statusArea.button(t("logout"), "small", () => call("logout").then(() => redraw()));
  return h(
    "div",
    "account",
    me && h("div", "row", h("strong", "", me.person), me.trial && badge("warn", t("trial"))),
    h("div", "row", languageButton, logoutButton),
    statusArea.element
  );
}
function header(nodeInfo, current) {
  const toggle = h(
    "button",
    { type: "button", class: "menu-button", "aria-expanded": "false", "aria-controls": "drawer" },
    icon("menu"),
    t("menu")
  );
  const drawer = h("div", { id: "drawer" }, menu(nodeInfo, current), account(nodeInfo));
  toggle.onclick = () => toggle.setAttribute("aria-expanded", String(toggle.ariaExpanded !== "true"));
  drawer.onclick = (event) => event.target.closest("a") && toggle.setAttribute("aria-expanded", "false");
  const skip = h("button", { type: "button", class: "skip" }, t("skipToContent"));
  skip.onclick = () => document.getElementById("main")?.focus();
  const place = h("span", "soft", `${nodeInfo.cluster} · ${nodeInfo.node}`);
  const brand = h("div", "brand", h("img", { src: "/icon.svg", alt: "" }), h("strong", "", "Tigertally"), place);
  return [nodeInfo.me && skip, brand, nodeInfo.me && toggle, drawer];
}
function expiryBanner({ expiry, renews_at, time: time2 }) {
  if (!expiry) return null;
  const end = formatTime(expiry.date_ms);
  if (expiry.severity === "critical") return notice("bad", t("bundleExpired", end));
  const isScheduled = renews_at !== null && time2 < renews_at && renews_at <= expiry.date_ms;
  return notice("warn", isScheduled ? t("bundleRenews", end, formatTime(renews_at)) : t("bundleExpires", end));
}

// src/main.ts
var SCREENS = [...MENU, "request", "confirm", "enrol", "ceremony"];
var WITHOUT_LOGIN = ["enrol", "ceremony"];
var AUTO_REFRESHED = ["overview", "waiting", "request", "nodes"];
var REFRESH_MS = 3e3;
var PLACEHOLDER_AFTER_MS = 300;
var [head2, main] = ["head", "main"].map((id) => document.getElementById(id));
var latestRender = 0;
var timer = 0;
var renderedText = "";
var renderedHash = "never";
function content4(screen, nodeInfo, [first = "", second = ""], idle) {
  const session = nodeInfo;
  return {
    login: () => login(nodeInfo),
    enrol: () => enrol(nodeInfo),
    ceremony: () => ceremony2(nodeInfo),
    overview: () => overview2(session, idle),
    waiting: () => waiting(session, main, first, idle),
    confirm: () => confirm(session, first),
    request: () => request(session, first, second, idle),
    activity: () => activity2(first),
    reports,
    keys: () => keys2(session, first),
    cards: () => cards2(session),
    rules: () => rules(session, first),
    nodes: () => nodes(session, first, idle)
  }[screen]();
}
function failure2(error) {
  const message = h("div", { class: "notice bad", role: "alert" }, h("strong", "", t("loadFailed")));
  message.append(h("div", "", formatError(error)));
  return [message, new StatusArea().button(t("tryAgain"), "", () => render(false))];
}
function isInUse() {
  const inUse = "details[open], [role=status]:not(:empty):not(.done), :is(a, button, input, select):focus, button:hover";
  return main.hasAttribute("data-in-use") || document.body.ariaBusy === "true" || main.querySelector(inUse) !== null;
}
async function render(idle, notice2) {
  const renderId = ++latestRender;
  clearTimeout(timer);
  const { hash } = location;
  const [name2, ...rest] = hash.slice(1).split("/");
  const requested = SCREENS.find((item2) => item2 === name2) ?? "overview";
  let [screen, body, top, expiry] = [requested, null, null, null];
  const showPlaceholder = () => renderId === latestRender && hash !== renderedHash && fill(main, h("div", "screen", h("h1", "", t(requested)), loading()));
  const placeholder = setTimeout(showPlaceholder, PLACEHOLDER_AFTER_MS);
  try {
    const nodeInfo = await fetchNodeInfo(idle);
    screen = nodeInfo.me || WITHOUT_LOGIN.includes(requested) ? requested : "login";
    top = header(nodeInfo, screen);
    expiry = expiryBanner(nodeInfo);
    body = await content4(screen, nodeInfo, rest, idle);
  } catch (error) {
    body = failure2(error);
  }
  clearTimeout(placeholder);
  if (renderId !== latestRender) return;
  const refresh = () => document.hidden || isInUse() ? scheduleRefresh() : void render(true, notice2);
  const scheduleRefresh = () => {
    timer = setTimeout(refresh, REFRESH_MS);
  };
  if (AUTO_REFRESHED.includes(screen)) scheduleRefresh();
  const banner = notice2 && screen !== "login" && h("p", { class: "good done", role: "status" }, notice2);
  const view = h("div", `screen ${screen}-screen`, expiry, h("h1", "", t(screen)), banner, body);
  const wouldMove = screen === "waiting" && main.querySelector("article") !== null;
  if (idle && (view.textContent === renderedText || isInUse())) return;
  if (idle && wouldMove) {
    main.querySelector("h1")?.after(new StatusArea().button(t("listChanged"), "news", () => render(false)));
    return clearTimeout(timer);
  }
  [renderedText, renderedHash] = [view.textContent ?? "", hash];
  document.title = `${t(screen)} · Tigertally`;
  main.removeAttribute("data-in-use");
  if (top && (!idle || screen === "login")) fill(head2, top);
  fill(main, view);
  if (idle) return;
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
}
function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, textarea, select"))
    return;
  const steps = Array.from(main.querySelectorAll("[data-step]"));
  const focused = steps.indexOf(document.activeElement);
  const targets = {
    j: steps[focused + 1],
    k: steps[focused - 1],
    "/": main.querySelector("[type=search]")
  };
  if (event.key === "?") alert(t("shortcuts"));
  if (targets[event.key]) event.preventDefault();
  targets[event.key]?.focus();
}
document.documentElement.lang = locale;
main.addEventListener("keydown", onKey);
addEventListener("hashchange", () => render(false));
addEventListener("redraw", (event) => render(false, event.detail ?? void 0));
void render(false);
