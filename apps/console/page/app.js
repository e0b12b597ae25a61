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
async function call(name, body = {}, idle = false) {
  const headers = { "content-type": "application/json", ...idle ? { "tally-idle": "1" } : {} };
  const response = await fetch(`/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) }).catch(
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
async function callWhenIndexed(name, body, onProgress) {
  for (; ; ) {
    const response = await call(name, body);
    if (response.behind === 0) return response;
    onProgress(response.behind);
  }
}

// src/bytes.ts
var utf8 = (text) => new TextEncoder().encode(text);
var fromHex = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
var toHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
var fromBase64 = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
function toBase64(bytes) {
  const text = Array.from(new Uint8Array(bytes), (byte) => String.fromCharCode(byte)).join("");
  return btoa(text).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
var random = (length) => crypto.getRandomValues(new Uint8Array(length));
function join(parts) {
  const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}
var sha256 = async (bytes) => new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
function taggedHash(tag, fields) {
  const framed = (field2) => [fromHex(field2.length.toString(16).padStart(16, "0")), field2];
  return sha256(join([utf8(tag), ...fields].flatMap(framed)));
}
var contentDigest = (type2, payload) => sha256(join([utf8(`DSSEv1 ${type2.length} ${type2} ${payload.length} `), payload]));
function varint(number) {
  const bytes = [];
  let rest = number;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push(rest % 128 + 128);
  return Uint8Array.from([...bytes, rest]);
}
function encodeMessage(fields) {
  const encode = (number, value) => {
    if (typeof value === "number") return value === 0 ? [] : [varint(number * 8), varint(value)];
    if (typeof value === "string") return encode(number, utf8(value));
    if (Array.isArray(value)) return value.flatMap((item) => encode(number, item));
    return value.length === 0 ? [] : [varint(number * 8 + 2), varint(value.length), value];
  };
  return join(Object.entries(fields).flatMap(([number, value]) => encode(Number(number), value)));
}

// src/text/activity.ts
var activity = {
  reject: ["Reject", "驳回"],
  rejectIsFinal: [
    "A rejection is final and overrides any approvals. Your reason is recorded in every node's audit log.",
    "驳回不可撤销，其他人的批准也将无效。原因会写入每个节点的日志。"
  ],
  reason: ["Reason", "原因"],
  reasonTooLong: ["The reason is too long.", "原因过长。"],
  rejectNow: ["Confirm rejection", "确认驳回"],
  youRejected: ["You rejected this request.", "你已驳回。"],
  cancel: ["Cancel request", "撤回"],
  cancelIsFinal: ["A cancelled request can never be signed.", "撤回后将无法再签名。"],
  cancelNow: ["Confirm cancellation", "确认撤回"],
  youCancelled: ["You cancelled this request.", "你已撤回。"],
  youOperate: [
    "You operate the requesting client, so you cannot approve this request.",
    "你是请求方客户端的操作员，因此由其他人决定。"
  ],
  notApprover: ["You are not an approver for this request.", "该规则不需要你批准。"],
  approvedNotSigned: [
    "This request has all required approvals but has not been signed yet.",
    "已获全部批准，尚未签名。"
  ],
  payments: ["{0} payments", "{0} 笔付款"],
  moreInCsv: [
    "{0} more payments are listed in the CSV download on the Activity screen.",
    "另有 {0} 笔见“记录”页的 CSV。"
  ],
  transaction: ["Transaction", "交易"],
  history: ["Request history", "经过"],
  event: ["Event", "事项"],
  logEntry: ["Audit log entry", "日志条目"],
  "state asked": ["Submitted", "已提交"],
  "state permitted": ["Permitted", "已许可"],
  "state permitted only": ["No signature recorded at this node", "据本节点所知，尚未签名"],
  "state waiting": ["Pending approval", "等待批准"],
  "state refused": ["Denied", "已拒绝"],
  "state failed": ["Failed", "失败"],
  "state rejected": ["Rejected", "已驳回"],
  "state cancelled": ["Cancelled", "已撤回"],
  "state expired": ["Expired", "已过期"],
  "state signed": ["Signed", "已签名"],
  "state signed only": ["Signed, not reported as sent", "已签名，未确认发送"],
  "state sent": ["Sent", "已发送"],
  "state final": ["Paid", "已支付"],
  "state unpaid": ["Signed, not paid", "已签名，未支付"],
  "progress sent": ["sent", "已发送"],
  "progress final": ["paid", "已支付"],
  "progress failed": ["not paid", "未支付"],
  "request.asked": ["Submitted by {0}", "{0} 提交请求"],
  "request.permitted": ["Permitted by rule {0}", "规则 {0} 许可"],
  "request.waiting": ["Pending approval", "等待人员批准"],
  "request.approved": ["Approved by {0}", "{0} 批准"],
  "request.rejected": ["Rejected by {0}: {1}", "{0} 驳回：{1}"],
  "request.cancelled": ["Cancelled", "已撤回"],
  "request.expired": ["Expired", "已过期"],
  "request.refused": ["Denied: {1} {0}", "已拒绝：{1} {0}"],
  "request.failed": ["Attempt failed: {1}", "一次尝试失败：{1}"],
  "request.signed": ["Signed", "已签名"],
  "request.reported": ["Reported by {0}: {1}", "{0} 报告：{1}"],
  "forward.sent": ["Sent through the route {1}", "已通过路由 {1} 发送"],
  "forward.answered": ["The processor responded with HTTP status {1}", "支付处理方返回 HTTP 状态 {1}"],
  "forward.in_doubt": ["The outcome is unknown: {1}", "结果未知：{1}"],
  "export.started": ["Export to {1} started", "已开始向 {1} 导出"],
  "export.finished": ["Export finished with {1} cards", "导出完成，共 {1} 张卡"],
  "limit.nearly_used": ["Limit {0} is {1}% used", "限额 {0} 已用 {1}%"],
  "limit.reached": ["Limit {0} has insufficient budget", "限额 {0} 不足"],
  "find text": ["Payee, address, note or ID", "收款方、地址、备注或编号"],
  "find least": ["Minimum amount", "最小金额"],
  "find most": ["Maximum amount", "最大金额"],
  "find since": ["Start date", "开始日期"],
  "find until": ["End date", "结束日期"],
  "find state": ["State", "状态"],
  any: ["Any", "全部"],
  search: ["Search", "搜索"],
  csv: ["Download CSV", "下载 CSV"],
  more: ["Show more", "显示更多"],
  found: ["Found: {0}", "找到 {0} 项"],
  foundMore: ["Showing the latest {0}", "最新的 {0} 项"],
  nothingFound: ["No matches among the requests you have access to.", "在你有权查看的请求中没有找到结果。"],
  completeSince: [
    "Searches and CSV exports are complete from {0}. Older requests are archived.",
    "搜索和 CSV 导出涵盖 {0} 起的全部请求。更早的请求已归档。"
  ],
  indexing: ["The node is indexing its audit log. Entries remaining: {0}.", "节点正在为日志建立索引：还剩 {0} 条。"],
  fromUtc: ["Start date (UTC)", "开始日期（UTC）"],
  toUtc: ["End date (UTC)", "结束日期（UTC）"],
  show: ["Show", "查看"],
  print: ["Print", "打印"],
  saveReport: ["Save as a file", "保存为文件"]
};

// src/text/approvals.ts
var approvals = {
  or: [" or ", "或"],
  nothingPending: ["No requests are pending your approval.", "没有待你批准的请求。"],
  waitsForOthers: ["Approved by you, waiting for others", "你已批准，等待其他人"],
  rejectOrMore: ["View details or reject", "驳回或查看详情"],
  reviewInFull: ["Review the full request", "查看全文并决定"],
  selectForBatch: ["Select for batch approval", "与其他请求一起批准"],
  approveSelected: ["Approve {0} selected {1}", "一次批准 {0} 项 {1}"],
  batchMax: ["You can approve at most {0} requests at a time.", "一次最多批准 {0} 项。"],
  approvedOf: ["You approved {0} of {1} requests.", "你已批准 {1} 项中的 {0} 项。"],
  youApproved: ["You approved this request.", "你已批准。"],
  confirmElsewhere: [
    "Your approval does not count yet. The policy requires you to confirm it in another node's console, so that one compromised console cannot deceive you.",
    "批准尚未生效。规则要求你在另一个节点再次核对，以免被单个页面欺骗。"
  ],
  confirmAt: ["Confirm at {0}", "前往 {0} 确认"],
  readAgain: [
    "This is this node's own copy of the request. Approve it only if it matches what you saw in the previous console.",
    "请再次核对：以下是本节点记录的内容。只有与刚才所见一致时才批准。"
  ],
  consolesDiffer: [
    "Do not continue. The content you signed in the other console differs from this node's copy, or the policy has just changed. Nothing was approved. Contact an operator.",
    "请停止操作。你的通行密钥在另一页面签署的内容与本节点显示的不同，或规则刚刚变更。未批准任何请求。请告知运维人员。"
  ],
  unnamed: ["Unnamed payee", "名单中没有名称"],
  terms: ["Details", "条款"],
  approvedBy: ["Approved by", "已批准"],
  missing: ["Still needed", "仍需批准"],
  budgetRemaining: ["At most {0} of {1} remains after this request ({2})", "此后至多剩余 {0}，共 {1}（{2}）"],
  budgetExceeded: [
    "Limit {0} has at most {1} remaining. After approval, the request will wait until enough budget is available.",
    "{0} 至多剩余 {1}。批准后需等待额度恢复。"
  ],
  firstPayment: ["This key has never paid this payee.", "此密钥从未向该收款方付款。"],
  firstPayments: ["Payees that this key has never paid: {0}.", "此密钥从未付款过的收款方：{0} 个。"],
  similarAddress: [
    "This address resembles another known address but is different. Compare every character.",
    "此地址与另一地址相似，但并不相同。请逐字核对。"
  ],
  payeeUnchecked: [
    "This node cannot yet check whether the payee is new or resembles another address.",
    "本节点暂时无法判断收款方是否为首次付款或与其他地址相似。"
  ],
  approveAgain: [
    "Your earlier approval no longer counts, because the policy has changed or the request needs a final approval.",
    "你之前批准过此请求，但规则此后已变更，或此请求还需要最终批准，请重新批准。"
  ],
  finalApproval: [
    "Yours is the final approval. The request then expires at {0} if it has not been signed.",
    "你的批准是最终批准。批准后，此请求若到 {0} 仍未签名即过期。"
  ],
  blocked: ["This request cannot be signed at present: {0}", "目前无法签名：{0}"],
  morePayments: [
    "{0} more payments are listed in the text below and included in the total above.",
    "另有 {0} 笔付款见下方文本，已计入上方总额。"
  ],
  signedText: ["Text to be signed", "你将签署的文本（英文原文）"],
  compareFingerprint: [
    "Every node's console should show the same fingerprint:",
    "每个节点的页面都会显示相同的核对词："
  ],
  nothingWhileExpired: [
    "No request can reach you while the policy bundle is expired.",
    "规则过期期间，你不会收到任何请求。"
  ]
};

// src/text/cards.ts
var cards = {};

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
    "j 和 k：下一项和上一项。Enter：打开。/：搜索。任何按键都不会批准请求。"
  ],
  comma: [", ", "、"],
  minutes: ["{0} min", "{0} 分钟"],
  hours: ["{0} h", "{0} 小时"],
  listChanged: ["The list has changed. Refresh", "列表已更新：点击查看"],
  loginHelp: [
    "Logging in gives read access only. You confirm approvals separately with your passkey.",
    "登录后只能查看。每次批准都需要单独验证通行密钥。"
  ],
  loginWithPasskey: ["Log in with a passkey", "使用通行密钥登录"],
  trialHelp: [
    "This is a development cluster. You do not need a passkey, because the node signs for the user you choose.",
    "这是开发用集群。无需设备：节点会代表所选人员签名。"
  ],
  tryAs: ["Try as {0}", "以 {0} 的身份试用"],
  enrolHelp: [
    "Create two passkeys on different devices, in case you lose one. Your device asks twice: to create the passkey, and to test it. A passkey works after the admins add it to the policy.",
    "请在不同设备上创建两个，以防丢失。设备会请求确认两次：先创建通行密钥，再进行测试。管理员将通行密钥写入规则后即可使用。"
  ],
  yourName: ["Your name in the policy (letters, digits, . _ -)", "你在规则中的名称（字母、数字、. _ -）"],
  deviceName: ["Device name", "这是哪台设备？"],
  iAmAdmin: ["I am an admin and will sign policy changes with this passkey", "我是管理员，用它签署规则"],
  createPasskey: ["Create passkey", "创建通行密钥"],
  passkeyCreated: ["The passkey was created.", "通行密钥已创建。"],
  sendEntry: [
    "Send this entry to an admin before you leave the page. It is not secret.",
    "离开本页前，请将以下内容发给管理员。内容无需保密。"
  ],
  readFingerprint: [
    "Read this fingerprint aloud to the admins. They should see the same words before they sign.",
    "请口头告知管理员以下单词。他们在签署前会看到相同的单词。"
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
  withKey: ["{0} (tenant {1}), using key {2}", "{1} 的 {0}，使用密钥 {2}"],
  note: ["Note", "备注"],
  rule: ["Rule", "规则"],
  quorum: ["{0} of {1}", "{1} 中的 {0} 人"],
  until: ["Expires", "截止"],
  limit: ["Limit", "限额"],
  state: ["State", "状态"],
  time: ["Time", "时间"],
  bundleExpires: [
    "The policy bundle expires on {0}. Signing stops then, unless the admins renew it.",
    "规则将于 {0} 到期。若管理员未续期，届时将停止签名。"
  ],
  bundleRenews: [
    "The policy bundle expires on {0}. Its renewal is scheduled for {1}.",
    "规则将于 {0} 到期。续期已预定于 {1} 生效。"
  ],
  bundleExpired: [
    "The policy bundle expired on {0}. Nothing can be approved, signed, unwrapped or revealed until the admins renew it.",
    "规则已于 {0} 过期。管理员续期之前，无法批准、签名、解密或查看卡号。"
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

// src/text/errors.ts
var errors = {
  "fact update_first": ["Nodes that need an upgrade", "版本过旧的节点"],
  "fact not_heard_of": ["Nodes that have not responded", "未响应的节点"],
  NO_ANSWER: [
    "The node is not responding. Try again, or use another node's console.",
    "节点无响应。请重试或使用其他节点的页面。"
  ],
  LOGGED_OUT: ["Your session has ended. Log in again.", "会话已结束，请重新登录。"],
  UNKNOWN_PASSKEY: [
    "This passkey is not in the active policy, or is not authorised for this action. Contact an admin.",
    "当前规则中没有此通行密钥，或它不能用于此操作。请联系管理员。"
  ],
  PASSKEY: ["The passkey signature was not accepted: {0}.", "通行密钥的签名被拒绝（{0}）。"],
  ACL: ["The policy does not give you access to this.", "规则不允许你查看此内容。"],
  REQUEST_NOT_FOUND: [
    "The request does not exist on this node, or you do not have access to it.",
    "本节点没有你有权查看的该请求。"
  ],
  NOT_WAITING: ["The request is no longer pending approval.", "该请求已不再等待批准。"],
  APPROVAL_MISMATCH: [
    "The request shown here does not match the node's copy. Nothing was approved. Reload the page, and contact an operator if this happens again.",
    "页面显示的内容与节点的记录不一致，未批准。请重新加载；若仍如此，请告知运维人员。"
  ],
  APPROVAL_EXPIRED: [
    "This page is out of date, and the approval was not accepted. Reload it and approve again.",
    "页面内容已过时，批准未被接受。请刷新页面后重新批准。"
  ],
  ALREADY_APPROVED: ["You have already approved this request.", "你已经批准过。"],
  ALREADY_SIGNED: ["The request has already been signed.", "已经签名。"],
  POLICY_DENIED: ["The policy does not permit this request.", "没有规则允许此操作。"],
  VELOCITY_LIMIT: ["The request would exceed a velocity limit.", "限额不足。"],
  FROZEN: ["The key is frozen.", "密钥已冻结。"],
  REJECTED: ["An approver rejected the request.", "已被驳回。"],
  CANCELLED: ["The request was cancelled.", "已被撤回。"],
  EXPIRED: ["The request has expired.", "已过期。"],
  OVERLOADED: ["The node is busy. Try again in a moment.", "节点繁忙，请稍后重试。"],
  PARAMETER_RANGE: ["The input is not valid.", "输入无效。"],
  BUNDLE_EDITION: [
    "Some nodes cannot read this bundle edition yet. Upgrade them before anyone signs.",
    "部分节点尚无法读取这些规则。请在签署前先升级。"
  ]
};

// src/text/keys.ts
var keys = {};

// src/text/operations.ts
var operations = {
  scope: ["Scope", "范围"],
  healthy: ["The cluster is healthy.", "一切正常。"],
  attention: ["These problems need attention:", "以下情况需要处理："],
  isFrozen: ["Frozen: {0}, by {1} since {2}", "已冻结：{0}（{1}，自 {2} 起）"],
  everything: ["everything", "全部"],
  expiring: ["Expiring within a month", "一个月内到期的事项"],
  nothingExpiring: ["Nothing.", "无。"],
  seenFrom: ["Node status as seen by {0}", "{0} 所见的节点状态"],
  node: ["Node", "节点"],
  role: ["Role", "角色"],
  "node signer": ["signer", "签名节点"],
  "node witness": ["witness", "见证节点"],
  "node well": ["healthy", "正常"],
  "node away": ["unreachable", "无法连接"],
  "node fenced": ["fenced after a restore from an older copy", "从旧副本恢复，已被隔离"],
  "node learning": ["syncing state, not voting yet", "新节点，尚未参与投票"],
  "node behind": ["on a different policy version", "规则版本不同"],
  "node token": ["HSM not responding", "HSM 无响应"],
  "node store": ["cannot use its store", "无法读写存储"],
  seeStatus: ["See: tally node status", "请查看：tally node status"],
  "finding bundle_expiry": ["The policy bundle needs renewal", "规则需要续期"],
  "finding renewal_void": ["A scheduled renewal is void", "预定的续期已失效"],
  "finding renewal_at_risk": ["The next policy bundle may not become active in time", "续期可能无法按时生效"],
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
  "finding bundles_differ": ["The nodes have different policy versions", "各节点的规则版本不同"],
  "finding key_signers": ["A node has lost a key share", "有节点丢失了密钥分片"],
  "finding voters": ["Too few nodes can vote on limits", "可对限额投票的节点不足"],
  "finding log_witness": ["A log witness has seen a different audit log", "日志见证方曾见过不同的审计日志"],
  "finding archive": ["The audit log's archive is unreachable or damaged", "审计日志归档无法访问或已损坏"],
  "finding retention": ["Old audit log entries cannot be dropped", "无法清理过期的审计日志条目"],
  "finding sink": ["Events are not reaching an event sink", "事件无法送达接收端"],
  "finding backup": ["A backup is missing or faulty", "备份缺失或有故障"],
  "finding drill": ["A recovery drill has failed or is due", "恢复演练失败或即将到期"],
  "finding other": ["Something else needs attention", "有其他问题需要处理"],
  "end bundle": ["the policy bundle (admins must renew it)", "规则到期；需管理员重新签署"],
  "end node": ["this node's TLS certificate", "本节点的证书"],
  "end authority": ["the CA certificate", "证书颁发机构的证书"],
  "end peer": ["the TLS certificate of {0}", "{0} 的证书"],
  "end client": ["the TLS certificate of {0}", "{0} 的证书"],
  "end drill": ["the quarterly recovery drill is due", "距上次恢复演练满一个季度"],
  freeze: ["Freeze", "冻结"],
  freezeHelp: [
    "One passkey confirmation freezes a key, or the whole cluster, on every node. Unfreezing requires a majority of nodes: tally unfreeze.",
    "验证一次即可在所有节点停用某个密钥或全部密钥。解除需要多数节点同意：tally unfreeze。"
  ],
  operatorsOnly: [
    "Only users who operate a client can do this. The Rules screen lists them.",
    "客户端的操作员可以执行此操作。"
  ],
  onBehalfOf: ["On behalf of", "代表"],
  youFroze: ["The freeze is in effect.", "已冻结。"],
  notNotified: ["Nodes not yet notified: {0}.", "尚未通知：{0}。"],
  proposal: ["Version {0} becomes active on {1}", "版本 {0} 将于 {1} 生效"],
  veto: ["Veto", "否决"],
  youVetoed: ["You vetoed the policy change.", "你已否决。"],
  permissive: ["permissive", "放宽"],
  restrictive: ["restrictive", "收紧"],
  engineSwitch: [
    "This switches threshold ECDSA to the native engine. It cannot be undone. Keys, addresses and backups stay valid.",
    "此变更将门限 ECDSA 切换到原生引擎，且无法撤销。密钥、地址和备份保持有效。"
  ]
};

// src/text/overview.ts
var overview = {};

// src/text/policy.ts
var policy = {
  effect: ["Effect", "事项"],
  version: ["Version", "版本"],
  admins: ["Admins", "管理员"],
  maximum: ["Maximum", "上限"],
  per: ["{0} per {1}", "每 {1} {0}"],
  appliesTo: ["Applies to", "适用于"],
  countedPer: ["Counted per", "分别计算"],
  payees: ["Payees", "收款方名单"],
  moreInFile: ["See the list's file for the remaining payees.", "更多内容见文件。"],
  users: ["Users", "人员"],
  groups: ["Groups", "组"],
  operates: ["Clients operated", "操作的客户端"],
  passkeys: ["Passkeys", "通行密钥"],
  permissions: ["Permissions", "权限"],
  elseDenied: [
    "Anything not permitted here is denied. A rule that forbids an action overrides any rule that permits it.",
    "其余一律拒绝，禁止规则优先。"
  ],
  conditions: ["Conditions", "条件"],
  approvals: ["Approvals", "所需批准"],
  may: ["{0} may {1}, with {2}", "{0} 可以{1}，使用 {2}"],
  mayNot: ["{0} may NOT {1}, with {2}", "禁止 {0} {1}，使用 {2}"],
  anybody: ["Anybody", "任何人"],
  anything: ["do anything", "执行任何操作"],
  anyKey: ["any key", "任何密钥"],
  "action sign": ["pay", "付款"],
  "action consolidate": ["sweep deposits to the treasury", "将充值归集到资金库"],
  "action fund_deposit": ["fund deposit addresses", "向充值地址转入资金"],
  "action delegate_resource": ["delegate Tron energy or bandwidth", "代理 Tron 能量或带宽"],
  "action sign_payment": ["sign payment files", "签署付款文件"],
  "action sign_message": ["sign messages", "签署消息"],
  "action create_key": ["create keys", "创建密钥"],
  "action forward": ["send cards to a processor", "向支付处理方发送卡片"],
  "action export": ["export all cards", "导出全部卡片"],
  "action update_card": ["update cards", "更新卡片"],
  "action freeze": ["freeze", "冻结"],
  "action unfreeze": ["unfreeze", "解除冻结"],
  "action veto_policy": ["veto policy changes", "否决规则"],
  atMost: ["at most {0}", "金额不超过 {0}"],
  feeAtMost: ["a fee of at most {0}", "手续费不超过 {0}"],
  assetIs: ["in {0}", "资产为 {0}"],
  methodIs: ["using method {0}", "方式为 {0}"],
  onList: ["to a payee on the list {0}", "收款方在名单 {0} 中"],
  "counts consolidate": ["sweeps to the treasury", "向资金库的归集"],
  "counts fund_deposit": ["funding of deposit addresses", "向充值地址的转入"],
  "counts delegate_resource": ["Tron delegations", "Tron 资源代理"],
  "counts fee": ["network fees", "网络手续费"],
  change: ["Change the rules", "修改规则"],
  addPayee: ["Add a payee", "添加收款方"],
  list: ["List", "名单"],
  address: ["Address or IBAN", "地址或 IBAN"],
  changeLimit: ["Change a limit", "修改限额"],
  newMax: ["New maximum", "新的上限"],
  addUser: ["Add a user or a passkey", "添加人员或通行密钥"],
  pasteEntry: ["Passkey entry from the user's “New passkey” screen", "该人员在“新建通行密钥”页获得的内容"],
  addToGroup: ["Add to group {0}", "加入 {0}"],
  addToDraft: ["Add to the draft", "加入草稿"],
  remove: ["Remove", "移除"],
  editAsText: ["Edit the policy files as text", "以文本编辑其他内容"],
  check: ["Check", "检查"],
  openFile: ["Open a draft from a file", "打开草稿文件"],
  bundleFile: ["Bundle file saved by the console or by tally policy sign", "由本页面或 tally policy sign 生成的文件"],
  open: ["Open", "打开"],
  draft: ["Draft of version {0}", "版本 {0} 的草稿"],
  draftValid: ["The draft is valid. Nothing changes until the admins sign it.", "草稿有效。管理员签署前不会生效。"],
  noChange: [
    "This draft does not affect any decision. It only renews the policy.",
    "没有实质变更：仅延长规则的有效期。"
  ],
  immediate: ["This change takes effect immediately.", "将立即生效。"],
  timeLocked: [
    "This change is permissive, so it is time-locked for {0} and can be vetoed during that time.",
    "含有放宽项，需等待 {0}，期间可被否决。"
  ],
  difference: ["File changes to be signed", "你将签署的文件变更"],
  cases: ["Test cases", "测试用例"],
  casesChanged: ["{0} of {1} changed or failed", "{1} 个中有 {0} 个变化或失败"],
  signedBy: ["Signed by", "已签署"],
  before: ["Before", "变更前"],
  after: ["After", "变更后"],
  expected: ["Expected", "预期"],
  replay: ["Replay the last 30 days", "回放最近 30 天"],
  replayed: [
    "Of {0} requests, {1} would have a different outcome: {2} more restrictive, {3} more permissive.",
    "{0} 个请求中有 {1} 个结果与当时不同：{2} 个更严格，{3} 个更宽松。"
  ],
  adminsOnly: [
    "Only admins can sign a draft. Save it as a file and send it to them.",
    "需由管理员签署。请保存为文件并交给管理员。"
  ],
  addressChanges: ["The address of this payee changes:", "此收款方的地址将变更："],
  addressAdded: ["This payee gets an additional address:", "此收款方将新增地址："],
  oldAddress: ["Old address", "原地址"],
  newAddress: ["New address", "新地址"],
  confirmAddress: [
    "Confirm the new address through a contact that you already know. Forged notices are a common fraud.",
    "请通过已知的联系方式核实新地址。伪造变更通知是常见的诈骗手段。"
  ],
  splitOffer: [
    "Everything that this draft removes keeps working during the time lock, unless you split the draft.",
    "若不拆分草稿，其中移除的内容在等待期内仍然有效。"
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
    "以下变更可能收回权限，但在等待期结束前无法生效："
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
  approveWithin: ["within {0}", "{0}内"],
  signDraft: ["Sign as admin", "以管理员身份签署"],
  saveFile: ["Save as a file", "保存为文件"],
  discard: ["Discard", "放弃"],
  youSigned: [
    "You signed the draft. Other admins can open it in this node's console or from a saved file.",
    "你已签署。其他管理员可在本节点页面或通过文件打开此草稿。"
  ],
  signElsewhere: [
    "Your signature does not count yet. Save the file, open it in another node's console, and sign it there too.",
    "签署尚未生效。请保存文件，在另一个节点的页面打开并再次签署。"
  ],
  renewalTitle: ["Renewal", "策略续期"],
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
  renewalLacksVotes: [
    "Version {0} is not active yet: too few nodes have voted. The Nodes page shows the next step.",
    "版本 {0} 尚未生效：投票的节点不足。请在节点页面查看下一步。"
  ],
  startsOn: ["This bundle takes effect on {0}.", "此策略包将于 {0} 生效。"],
  nowActive: ["Version {0} is active.", "版本 {0} 已生效。"],
  nowProposed: ["Version {0} was proposed to all nodes.", "版本 {0} 已提交给所有节点。"]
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
var [MINUTE_MS, HOUR_MS, DAY_MS] = [6e4, 36e5, 864e5];
var formatTime = (ms) => TIME_FORMAT.format(ms);
function formatDuration(ms) {
  if (ms > DAY_MS && ms % DAY_MS === 0) return t("days", ms / DAY_MS);
  if (ms % HOUR_MS === 0) return t("hours", ms / HOUR_MS);
  return ms % MINUTE_MS === 0 ? t("minutes", ms / MINUTE_MS) : t("seconds", ms / 1e3);
}
var formatList = (names) => names.join(t("comma"));
var groupDigits = (amount) => amount.replace(/^\d{4,}/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, " "));
function formatUnits(baseUnits, decimals) {
  const digits = baseUnits.toString().padStart((decimals ?? 0) + 1, "0");
  const point = digits.length - (decimals ?? 0);
  return `${digits.slice(0, point)}.${digits.slice(point)}`.replace(/\.?0*$/, "");
}
function formatApiError({ reason, sentence, facts }) {
  const details = Object.entries(facts).map(
    ([name, value]) => name === "detail" ? value : `${tryTranslate(`fact ${name}`) ?? name}: ${value}`
  );
  const message = tryTranslate(reason, sentence) ?? `${sentence} (${reason})`;
  return [message, ...details].join(" · ");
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
  for (const [name, value] of Object.entries(
    typeof attributes === "string" ? attributes && { class: attributes } : attributes
  )) {
    element.setAttribute(name, value);
  }
  return fill(element, ...children);
}
function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  return fill(element, ...children);
}
var userText = (text) => h("bdi", "", text);
var code = (text) => h("code", "", text);
var pre = (text) => h("pre", { tabindex: "0" }, text);
var bulletList = (all) => all.length > 0 && h(
  "ul",
  "",
  all.map((item) => h("li", "", item))
);
var collapsible = (title, ...content2) => h("details", "", h("summary", "", title), content2);
var definitionList = (rows) => h(
  "dl",
  "",
  rows.filter(([, value]) => flatten([value]).length > 0).map(([name, value]) => [h("dt", "", name), h("dd", "", value)])
);
function table(columns, rows, omitLabels = false) {
  const all = columns.map((column) => typeof column === "string" ? [column, ""] : column);
  const cell = (content2, index) => {
    const [heading, style] = all[index] ?? ["", ""];
    return h("td", { role: "cell", class: style, ...omitLabels ? {} : { "data-name": heading } }, content2);
  };
  const headings = all.map(([heading, style]) => h("th", { scope: "col", class: style }, heading));
  const body = rows.map((row) => h("tr", { role: "row" }, row.map(cell)));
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
  show(style, ...content2) {
    fill(this.element, h("div", style, content2));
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
    const button = h("button", { type: "button", class: style }, label);
    button.onclick = () => this.run(work);
    return button;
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
function download(name, type2, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: type2 }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 6e4);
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
async function sign(session, type2, payloads, ids = session.me.passkeys.map((item) => item.id)) {
  return getAssertion(
    session,
    await challengeOf(type2, payloads),
    ids,
    session.me.trial ? session.me.person : void 0
  );
}
var send = (name, payloads, proof) => call(name, { payloads: payloads.map(toBase64), touch: proof });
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
  const [id, key] = [toBase64(credential.rawId), toBase64(response.getPublicKey() ?? new ArrayBuffer(0))];
  const touch = await getAssertion(nodeInfo, await contentDigest(ENROLMENT, fromBase64(key)), [id]);
  return { id, key, synced: (flags & BACKUP_ELIGIBLE) !== 0, touch };
}

// src/payloads.ts
var type = (name) => `application/vnd.tally.${name}.v1+protobuf`;
var APPROVAL = type("approval");
var CANCELLATION = type("cancellation");
var INTENT = type("intent");
var BUNDLE = type("bundle");
var LOGIN = "application/vnd.tally.login.v1+text";
var INTENT_VALIDITY_MS = 12e4;
async function encodeVerdict(session, request2, reason) {
  return encodeMessage({
    1: session.cluster,
    2: request2.tenant,
    3: fromHex(request2.id),
    4: fromHex(request2.intent),
    5: await taggedHash("tally/v1/summary", [utf8(request2.text)]),
    6: fromHex(request2.bundle),
    7: reason === void 0 ? 1 : 2,
    8: session.me.person,
    9: request2.approval_expires,
    10: reason ?? ""
  });
}
var cancellation = (session, request2) => encodeMessage({
  1: session.cluster,
  2: request2.tenant,
  3: request2.client,
  4: fromHex(request2.id),
  5: fromHex(request2.intent),
  6: request2.key,
  7: request2.action
});
function intent(session, client, action, key, content2) {
  const from = now();
  return encodeMessage({
    1: random(16),
    2: client.tenant,
    3: client.id,
    4: action,
    5: key,
    7: action,
    9: content2,
    10: 2,
    11: from,
    12: from + INTENT_VALIDITY_MS,
    14: `${session.me.person}, at the console`,
    15: session.cluster
  });
}
var freeze = (session, client, key) => intent(session, client, 20, key || "all", encodeMessage({ 1: key ? 2 : 1, 2: key }));
var veto = (session, client, { version, digest }) => intent(session, client, 30, "policy", encodeMessage({ 1: version, 2: fromHex(digest) }));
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
    8: encodedFiles
  });
}

// src/approvals/payment.ts
var TABLE_ROWS_MAX = 200;
var REQUESTER = /^client (\S+) asks to sign with key (\S+)$/;
var NOTE = "note of the client: ";
var PAYEE_NAME = "(?:, which the policy calls (.+))?$";
var ON_CHAIN = new RegExp(`^  ([\\d.]+) ([\\w.-]+)(?: \\(\\w+\\))? to (\\w+)${PAYEE_NAME}`);
var BANK_TRANSFER = /^ {2}([\d.]+) on \S+ from \S+ to (\S+) (\(.*)$/;
var FILE = /^payment file .* of \d+ transfers, ([\d.]+) (\w+) in all$/;
function parseApprovalText(text) {
  const lines = text.split("\n");
  const requester = REQUESTER.exec(lines[0] ?? "");
  const file = FILE.exec(lines[1] ?? "");
  const payments = [];
  const others = [];
  let note = "";
  for (const line of lines.slice(requester ? 1 : 0)) {
    const [chain, bank] = [ON_CHAIN.exec(line), file && BANK_TRANSFER.exec(line)];
    if (bank)
      payments.push({ amount: bank[1] ?? "", asset: file?.[2] ?? "", address: bank[2] ?? "", name: bank[3] ?? "" });
    else if (chain)
      payments.push({ amount: chain[1] ?? "", asset: chain[2] ?? "", address: chain[3] ?? "", name: chain[4] ?? "" });
    else if (line.startsWith(NOTE)) note = line.slice(NOTE.length);
    else others.push(line.trim());
  }
  return { requester, payments, others, note };
}
function totals(payments) {
  const byAsset = /* @__PURE__ */ new Map();
  for (const { amount, asset } of payments) {
    const amounts = byAsset.get(asset) ?? [];
    amounts.push(amount.split("."));
    byAsset.set(asset, amounts);
  }
  return Array.from(byAsset, ([asset, amounts]) => {
    const places = amounts.reduce((max, [, part = ""]) => Math.max(max, part.length), 0);
    const sum = amounts.reduce((sum2, [whole, part = ""]) => sum2 + BigInt(whole + part.padEnd(places, "0")), 0n);
    const digits = sum.toString().padStart(places + 1, "0");
    return `${groupDigits(places > 0 ? `${digits.slice(0, -places)}.${digits.slice(-places)}` : digits)} ${asset}`;
  }).join(" + ");
}
var formatTotal = (requests) => totals(requests.flatMap((request2) => parseApprovalText(request2.text).payments));
var payee = (name, address) => [
  name && [h("strong", "", userText(name)), h("br", "")],
  code(address)
];
var quorums = (all) => formatList(all.map(({ persons, group }) => t("quorum", persons, group)));
function warnings({ advice, again, stopped }, payments) {
  const first = advice && (payments === 1 ? t("firstPayment") : [t("firstPayments", advice.first_count), " ", code(formatList(advice.first))]);
  return [
    advice?.alike.map(
      ([address, other]) => h("p", "bad", h("strong", "", t("similarAddress")), h("br", ""), code(address), h("br", ""), code(other))
    ),
    advice ? advice.first_count > 0 && h("p", "warn", first) : h("p", "warn", t("payeeUnchecked")),
    again && h("p", "warn", t("approveAgain")),
    stopped && h("p", "warn", t("blocked", tryTranslate(stopped) ?? stopped))
  ];
}
function limit({ limit: limit2, amount, max, left, decimals }) {
  const after = BigInt(left ?? max) - BigInt(amount);
  const format = (number) => groupDigits(formatUnits(number, decimals));
  return after < 0n ? h("div", "warn", t("budgetExceeded", limit2, format(BigInt(left ?? 0)))) : h("div", "", t("budgetRemaining", format(after), format(BigInt(max)), limit2));
}
function renderPending(request2, href) {
  const { requester, payments, others, note } = parseApprovalText(request2.text);
  const [only] = payments.length === 1 ? payments : [];
  const title = payments.length > 0 ? totals(payments) : others.shift() ?? "";
  const rows = payments.slice(0, TABLE_ROWS_MAX).map((item) => [`${groupDigits(item.amount)} ${item.asset}`, payee(item.name, item.address)]);
  const missing = request2.needs.map((paths) => paths.map((path) => quorums(path.missing)).join(t("or")));
  const remainingApprovers = request2.asked.filter((person) => !request2.approved.includes(person));
  return [
    h("h2", payments.length > 0 ? "amount" : "", href ? h("a", { href, "data-step": "" }, title) : title),
    payments.length > 1 && table([t("amount"), t("to")], rows, true),
    payments.length > TABLE_ROWS_MAX && h("p", "warn", t("morePayments", payments.length - TABLE_ROWS_MAX)),
    definitionList([
      [t("to"), only && payee(only.name || t("unnamed"), only.address)],
      [t("requestedBy"), requester && t("withKey", requester[1] ?? "", request2.tenant, requester[2] ?? "")],
      [t("note"), note && userText(note)],
      [t("terms"), others.map((line) => h("div", "", userText(line)))],
      [t("rule"), formatList([...new Set(request2.needs.flat().map((path) => path.rule))])],
      [t("approvedBy"), formatList(request2.approved)],
      [t("missing"), missing.length > 0 && `${formatList(missing)} (${formatList(remainingApprovers)})`],
      [t("until"), formatTime(request2.expires)],
      [t("limit"), request2.limits.map(limit)]
    ]),
    warnings(request2, payments.length),
    request2.approval_expires < request2.expires && h("p", "", t("finalApproval", formatTime(request2.approval_expires))),
    request2.words && collapsible(
      t("signedText"),
      pre(request2.text),
      h("p", "soft", t("compareFingerprint"), " ", code(request2.words))
    )
  ];
}

// src/approvals/list.ts
var CLOCK_MARGIN_MS = 5 * 6e4;
var linkTo = ({ tenant, id }) => `#request/${tenant}/${id}`;
async function approve(session, requests, statusArea, earlierProof) {
  const payloads = await Promise.all(requests.map((request2) => encodeVerdict(session, request2)));
  const proof = await sign(session, APPROVAL, payloads, earlierProof && [earlierProof.credential]);
  proof.assertions.unshift(...earlierProof?.assertions ?? []);
  if (proof.assertions.length < session.me.pages_needed) {
    const partial = {
      requests: requests.map(({ tenant, id, approval_expires }) => [tenant, id, approval_expires]),
      touch: proof
    };
    const remainingConsoles = Object.entries(session.me.pages).filter(
      ([, origin]) => !proof.assertions.some((item) => parseClientData(item).origin === origin)
    );
    const link = ([node, origin]) => h(
      "a",
      { class: "button", href: `${origin}/#confirm/${toBase64(utf8(JSON.stringify(partial)))}` },
      t("confirmAt", node)
    );
    return statusArea.show("warn", t("confirmElsewhere"), h("div", "row", remainingConsoles.map(link)));
  }
  const { faults } = await send("say", payloads, proof);
  const failures = requests.flatMap(
    (request2, index) => faults[index] ? [[formatTotal([request2]), formatApiError(faults[index])].join(" ")] : []
  );
  if (failures.length > 0)
    return statusArea.show(
      "bad",
      t("approvedOf", requests.length - failures.length, requests.length),
      failures.map((message) => h("p", "", message))
    );
  const [only] = requests.length === 1 ? requests : [];
  history.pushState(null, "", only ? linkTo(only) : "#waiting");
  redraw(only ? t("youApproved") : t("approvedOf", requests.length, requests.length));
}
async function waiting(session, main2, idle) {
  const { requests, drafts } = await call("waiting", {}, idle);
  const unsigned = drafts.filter(({ signed_by }) => !signed_by.includes(session.me.person)).map(
    ({ version, signed_by }) => h("p", "card", h("a", { href: "#rules" }, t("storedDraft", version, formatList(signed_by) || "–")))
  );
  const [mine, others] = [true, false].map(
    (open) => requests.filter(({ approved }) => approved.includes(session.me.person) !== open)
  );
  const selected = /* @__PURE__ */ new Set();
  const [statusArea, bar] = [new StatusArea(), h("div", "row")];
  const setSelected = (request2, isSelected) => {
    if (isSelected) selected.add(request2);
    else selected.delete(request2);
    main2.toggleAttribute("data-in-use", selected.size > 0);
    const approveButton = statusArea.button(
      t("approveSelected", selected.size, formatTotal([...selected])),
      "primary",
      () => approve(session, [...selected], statusArea)
    );
    fill(
      bar,
      selected.size > BATCH_MAX ? h("p", "warn", t("batchMax", BATCH_MAX)) : selected.size > 0 && approveButton
    );
  };
  const card = (request2) => {
    const [cardStatus, box] = [new StatusArea(), checkbox()];
    box.onchange = () => setSelected(request2, box.checked);
    const actions2 = request2.words ? [
      cardStatus.button(t("approve"), "primary", () => approve(session, [request2], cardStatus)),
      h("a", { class: "button", href: linkTo(request2) }, t("rejectOrMore")),
      requests.length > 1 && checkboxField(t("selectForBatch"), box)
    ] : h("a", { class: "button", href: linkTo(request2) }, t("reviewInFull"));
    return h("article", "card", renderPending(request2, linkTo(request2)), h("div", "row", actions2), cardStatus.element);
  };
  const nothing = t(session.expiry?.severity === "critical" ? "nothingWhileExpired" : "nothingPending");
  return [
    unsigned,
    mine?.length ? mine.map(card) : unsigned.length === 0 && h("p", "card", nothing),
    bar,
    statusArea.element,
    others?.length ? [
      h("h2", "", t("waitsForOthers")),
      others.map((request2) => h("article", "card", renderPending(request2, linkTo(request2))))
    ] : null
  ];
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
    await challengeOf(APPROVAL, await Promise.all(requests.map((request2) => encodeVerdict(session, request2))))
  );
  const isSame = touch.assertions.every((item) => parseClientData(item).challenge === challenge);
  const statusArea = new StatusArea();
  return [
    h("p", isSame ? "warn" : "bad", t(isSame ? "readAgain" : "consolesDiffer")),
    requests.map((request2) => h("article", "card", renderPending(request2))),
    isSame && statusArea.button(t("approve"), "primary", () => approve(session, requests, statusArea, touch)),
    statusArea.element
  ];
}

// src/activity/request.ts
var REASON_MAX_BYTES = 256;
var STYLES = {
  signed: "plain",
  sent: "plain",
  final: "good",
  waiting: "warn",
  asked: "warn",
  permitted: "warn"
};
function badge({ state, action, payment_count }) {
  const needsCaveat = state === "signed" && payment_count > 0 || state === "permitted" && action === "sign";
  const label = needsCaveat ? `${state} only` : state;
  const style = state === "permitted" && action !== "sign" ? "good" : STYLES[state] ?? "bad";
  return h("span", `badge ${style}`, tryTranslate(`state ${label}`) ?? label);
}
function requestTitle({ payments: [first], payment_count, summary, action }) {
  if (!first) return summary || action;
  return payment_count > 1 ? t("payments", payment_count) : `${groupDigits(first.amount)} ${first.asset}`;
}
function actions(session, request2) {
  const [statusArea, reason] = [new StatusArea(), h("input", { required: "" })];
  const reject = async () => {
    if (utf8(reason.value).length > REASON_MAX_BYTES) throw new Error(t("reasonTooLong"));
    const payloads = [await encodeVerdict(session, request2, reason.value)];
    const { faults } = await send(
      "say",
      payloads,
      await sign(session, APPROVAL, payloads)
    );
    if (faults[0]) throw new ApiError(faults[0]);
    redraw(t("youRejected"));
  };
  const cancel = async () => {
    const payloads = [cancellation(session, request2)];
    await send("cancel", payloads, await sign(session, CANCELLATION, payloads));
    redraw(t("youCancelled"));
  };
  const { person, clients } = session.me;
  const [isApprover, operates] = [request2.asked.includes(person), clients.some(({ id }) => id === request2.client)];
  const canApprove = isApprover && request2.state === "waiting" && !request2.approved.includes(person);
  return [
    request2.state === "approved" && h("p", "warn", t("approvedNotSigned"), " ", tryTranslate(request2.reason) ?? request2.reason),
    canApprove && h(
      "div",
      "row",
      statusArea.button(t("approve"), "primary", () => approve(session, [request2], statusArea))
    ),
    !isApprover && h("p", "soft", t(operates ? "youOperate" : "notApprover")),
    isApprover && collapsible(
      t("reject"),
      h("p", "", t("rejectIsFinal")),
      statusArea.form([field(t("reason"), reason)], t("rejectNow"), "danger", reject)
    ),
    operates && collapsible(t("cancel"), h("p", "", t("cancelIsFinal")), statusArea.button(t("cancelNow"), "danger", cancel)),
    statusArea.element
  ];
}
function renderEntry(entry) {
  const rows = entry.payments.map((item) => [
    `${groupDigits(item.amount)} ${item.asset}`,
    payee(item.payee, item.address)
  ]);
  return [
    h("h2", entry.payment_count > 0 ? "amount" : "", userText(requestTitle(entry))),
    rows.length > 1 && table([t("amount"), t("to")], rows, true),
    entry.payment_count > rows.length && h("p", "soft", t("moreInCsv", entry.payment_count - rows.length)),
    definitionList([
      [t("state"), badge(entry)],
      [t("to"), rows.length === 1 && rows[0]?.[1]],
      [t("requestedBy"), t("withKey", entry.client, entry.tenant, entry.key)],
      [t("note"), entry.note && userText(entry.note)],
      [t("rule"), entry.rule],
      [
        t("reason"),
        entry.reason && userText(entry.state === "rejected" ? entry.reason : tryTranslate(entry.reason) ?? entry.reason)
      ],
      [t("transaction"), entry.transaction && code(entry.transaction)],
      [t("request"), code(entry.id)]
    ])
  ];
}
async function request(session, tenant, id, idle) {
  const { entry, story, pending } = await call("request", { tenant, id }, idle);
  const historyRow = ({ time: at, kind, who, detail, leaf }) => {
    const translated = kind === "request.reported" ? tryTranslate(`progress ${detail}`) : kind === "request.refused" ? tryTranslate(detail) : void 0;
    return [formatTime(at), userText(tryTranslate(kind, who, translated ?? detail) ?? kind), String(leaf)];
  };
  const isClosed = entry && pending && ["rejected", "cancelled", "expired"].includes(pending.state);
  return [
    h(
      "article",
      "card",
      pending && !isClosed ? [renderPending(pending), actions(session, pending)] : entry && renderEntry(entry)
    ),
    story.length > 0 && [
      h("h2", "", t("history")),
      table([t("time"), t("event"), t("logEntry")], story.map(historyRow))
    ]
  ];
}

// src/activity/list.ts
var STATES = [
  "waiting",
  "signed",
  "sent",
  "final",
  "unpaid",
  "refused",
  "rejected",
  "cancelled",
  "expired",
  "failed",
  "permitted"
];
async function activity2(query) {
  const inputs = {
    text: h("input", { type: "search", maxlength: "80" }),
    least: h("input", { inputmode: "decimal" }),
    most: h("input", { inputmode: "decimal" }),
    since: h("input", { type: "date" }),
    until: h("input", { type: "date" }),
    state: dropdown([["", t("any")], ...STATES.map((state) => [state, t(`state ${state}`)])])
  };
  for (const [name, input] of Object.entries(inputs)) input.value = new URLSearchParams(query).get(name) ?? "";
  const values = () => Object.fromEntries(Object.entries(inputs).map(([name, input]) => [name, input.value]));
  const filter = () => ({
    ...values(),
    since: inputs.since.value ? Date.parse(`${inputs.since.value}T00:00`) : null,
    until: inputs.until.value ? Date.parse(`${inputs.until.value}T24:00`) : null
  });
  const [statusArea, results] = [new StatusArea(), h("div", "")];
  const onProgress = (remaining) => statusArea.show("soft", t("indexing", remaining));
  const row = (entry) => [
    formatTime(entry.time),
    h("a", { href: linkTo(entry), "data-step": "" }, userText(requestTitle(entry))),
    entry.payments[0] && entry.payment_count === 1 && payee(entry.payments[0].payee, entry.payments[0].address),
    entry.note && userText(entry.note),
    badge(entry)
  ];
  const search = async (criteria, loaded, after) => {
    const { entries, next, complete_since } = await callWhenIndexed(
      "search",
      { filter: criteria, after, language },
      onProgress
    );
    const all = [...loaded, ...entries];
    fill(
      statusArea.element,
      h("p", "soft", t(all.length === 0 ? "nothingFound" : next ? "foundMore" : "found", all.length))
    );
    const more = next && h(
      "div",
      "row",
      statusArea.button(t("more"), "", () => search(criteria, all, next))
    );
    fill(
      results,
      all.length > 0 && table([t("time"), t("amount"), t("to"), t("note"), t("state")], all.map(row), true),
      more,
      complete_since > 0 && h("p", "soft", t("completeSince", formatTime(complete_since)))
    );
  };
  const csv = async () => {
    const [parts, criteria] = [[], filter()];
    let after = "";
    do {
      const part = await callWhenIndexed(
        "csv",
        { filter: criteria, after, language },
        onProgress
      );
      parts.push(part.csv);
      after = part.next;
    } while (after);
    download("tally-activity.csv", "text/csv", parts);
  };
  const fields = Object.entries(inputs).map(
    ([name, input]) => field(t(`find ${name}`), input, name === "text" ? "wide" : "")
  );
  const form = statusArea.form(fields, t("search"), "primary", () => {
    history.replaceState(
      null,
      "",
      `#activity/${new URLSearchParams(Object.entries(values()).filter(([, value]) => value))}`
    );
    return search(filter(), [], "");
  });
  form.append(statusArea.button(t("csv"), "", csv));
  void statusArea.run(() => search(filter(), [], ""));
  return [form, statusArea.element, results];
}

// src/activity/reports.ts
var DAY_MS2 = 864e5;
function svgElement(name, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [attribute, value] of Object.entries(attributes)) element.setAttribute(attribute, value);
  return fill(element, children);
}
function renderTable({ title, columns, rows, bars, remark }) {
  const max = rows.reduce((greatest, row) => Math.max(greatest, Number(row[bars ?? 0]) || 0), 1);
  const bar = (width) => svgElement(
    "svg",
    { viewBox: `0 0 ${max} 1`, preserveAspectRatio: "none", "aria-hidden": "true" },
    svgElement("rect", { width, height: "1" })
  );
  const cells = rows.map((row) => row.map((text, column) => [column === bars && bar(text), text]));
  return [
    h("h3", "", title),
    rows.length > 0 && table(columns, cells, columns.length === 2),
    remark && h("p", "soft", remark)
  ];
}
function reports() {
  const day = (ms) => h("input", { type: "date", required: "", value: new Date(ms).toISOString().slice(0, 10) });
  const [since, until, statusArea, result] = [day(now() - 29 * DAY_MS2), day(now()), new StatusArea(), h("div", "")];
  const generate = async () => {
    const period = { since: since.valueAsNumber, until: until.valueAsNumber + DAY_MS2, language };
    const { report, html } = await callWhenIndexed(
      "report",
      period,
      (remaining) => statusArea.show("soft", t("indexing", remaining))
    );
    const save2 = async () => download(`tally-report-${since.value}.html`, "text/html", [html]);
    const buttons = h(
      "div",
      "row",
      statusArea.button(t("print"), "", async () => print()),
      statusArea.button(t("saveReport"), "", save2)
    );
    fill(statusArea.element);
    fill(result, h("h2", "", report.title), buttons, report.tables.map(renderTable));
  };
  void statusArea.run(generate);
  return [
    statusArea.form([field(t("fromUtc"), since), field(t("toUtc"), until)], t("show"), "primary", generate),
    statusArea.element,
    result
  ];
}

// src/cards/screen.ts
async function cards2(_session) {
  return null;
}

// src/fingerprint.ts
var PASSKEY_PREFIX = "passkey:";
var [WORDS, WORD_BITS] = [6, 11];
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
  return fromHex(numbers.map((number) => toHex(number).padStart(64, "0").slice(-64)).join(""));
}
async function isMadeBy(spki, [authenticatorData, clientData, signature]) {
  const signed = join([fromBase64(authenticatorData), await sha256(fromBase64(clientData))]);
  for (const algorithm of ALGORITHMS2) {
    const key = await crypto.subtle.importKey("spki", spki, algorithm, false, ["verify"]).catch(() => null);
    const bytes = fromBase64(signature);
    if (key) return crypto.subtle.verify(algorithm, key, algorithm.name === "ECDSA" ? fromDer(bytes) : bytes, signed);
  }
  return false;
}

// src/ceremony/record.ts
var roleOf = ({ role, node }) => node ? t("roleOfNode", role, node) : role;
var renderDigest = async (digest) => [
  h("div", "", h("strong", "", await wordsOf(digest))),
  code(toHex(digest))
];
var renderName = ({ name, full_name }) => [userText(full_name), " (", userText(name), ")"];
async function renderKey({ key }) {
  const spki = spkiOf(key);
  return spki ? [t("passkeyFingerprint"), await renderDigest(await sha256(spki))] : code(key);
}
async function renderOpening({ time_ms, bundle: bundle2, nodes: nodes2, people, seats, console }) {
  const row = async (person) => [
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
    table([t("name"), t("roles"), t("publicKey")], await Promise.all(people.map(row)))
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
  const addresses = Object.entries(key?.addresses ?? {}).map(([chain, address]) => [
    t("rootAddress", chain),
    code(address)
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
  const bytes = fromBase64(payload);
  const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  const record = { kind, body: JSON.parse(text, reveal) };
  return { mode, record, text, digest: await contentDigest(type2, bytes) };
}
async function readText(blob) {
  const bytes = new Uint8Array(await blob.arrayBuffer());
  return new TextDecoder(bytes[0] === 255 ? "utf-16le" : bytes[0] === 254 ? "utf-16be" : "utf-8").decode(bytes);
}
async function openSigningFile(blob) {
  const file = blob.size <= FILE_MAX_BYTES ? JSON.parse(await readText(blob)) : null;
  if (file?.format !== FORMAT) throw new Refusal(t("notSigningFile"));
  const [{ mode, record, digest }, first] = [await decode(file.record), await decode(file.opening)];
  const named = record.kind === "opening" ? toHex(digest) : record.body.opening;
  if (first.record.kind !== "opening" || first.mode !== mode || named !== toHex(first.digest))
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
  const [statusArea, result] = [new StatusArea(), h("div", "")];
  const person = h("input", { required: "", pattern: "[A-Za-z0-9][A-Za-z0-9._\\-]{0,63}", autocapitalize: "none" });
  const submit = async () => {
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
    statusArea.form([field(t("shortName"), person, "wide")], t("createPasskey"), "", submit),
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
  const name = `${label}.${signer?.name ?? "passkey"}.signed-${file.assertions.length}.json`;
  download(name, "application/json", [`${JSON.stringify(file)}
`]);
}
async function renderActions(nodeInfo, opened, statusArea, onSigned) {
  const { file, record, digest } = opened;
  const { pages, pages_needed } = consolesOf(nodeInfo, opened);
  const origins = file.assertions.map((assertion) => parseClientData(assertion).origin);
  const signer = origins.length > 0 ? await signerOf(opened) : null;
  const signedBy = origins.length > 0 && (signer ? h("p", "", t("signedAs"), " ", userText(signer.full_name)) : h("p", "warn", t("signerUnknown")));
  const saveButton = statusArea.button(t("saveSigned"), "primary", async () => save(opened, signer));
  if (origins.length >= pages_needed) return [signedBy, h("p", "good", t("returnSignedFile")), saveButton];
  if (origins.includes(location.origin)) {
    const others = Object.values(pages).filter((origin) => !origins.includes(origin));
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
  const [statusArea, actions2] = [new StatusArea(), h("div", { tabindex: "-1" })];
  const onSigned = async (file) => {
    fill(actions2, await renderActions(nodeInfo, { ...opened, file }, statusArea, onSigned)).focus();
  };
  fill(actions2, await renderActions(nodeInfo, opened, statusArea, onSigned));
  return h("article", { class: "card", tabindex: "-1" }, await renderRecord(opened), actions2, statusArea.element);
}
function ceremony2(nodeInfo) {
  const [statusArea, shown] = [new StatusArea(), h("div", "")];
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

// src/keys/screen.ts
async function keys2(_session, _name) {
  return null;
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
      statusArea.button(t("loginWithPasskey"), isTrial ? "" : "primary", () => logIn()),
      h("a", { href: "#enrol" }, t("enrol")),
      h("a", { href: "#ceremony" }, t("ceremony"))
    ),
    statusArea.element
  );
}
function enrol(nodeInfo) {
  const [statusArea, result] = [new StatusArea(), h("div", "")];
  const person = h("input", {
    required: "",
    pattern: "[A-Za-z0-9._\\-]{1,64}",
    autocapitalize: "none",
    value: nodeInfo.me?.person ?? ""
  });
  const [label, admin] = [h("input", { required: "", maxlength: "64" }), checkbox()];
  const submit = async () => {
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
    statusArea.form(inputs, t("createPasskey"), "primary", submit),
    statusArea.element,
    result
  );
}

// src/operations/screen.ts
var renderFinding = ({ kind, date_ms, text }) => [
  h("strong", "", tryTranslate(`finding ${kind}`) ?? kind, date_ms ? ` (${formatTime(date_ms)})` : ""),
  text ? h("div", { lang: "en" }, text) : h("div", "", t("seeStatus"))
];
var renderChanges = (all) => bulletList(
  all.map(({ looser, file, item, words }) => [
    h("span", `badge ${looser ? "warn" : "good"}`, t(looser ? "permissive" : "restrictive")),
    ` ${file} ${item}: ${words}`,
    file === "bundle.toml" && item === "ecdsa_engine" && h("div", "warn", t("engineSwitch"))
  ])
);
function freezeOrVetoForm(session, inputs, label, notice2, intent2) {
  const { clients } = session.me;
  if (clients.length === 0) return h("p", "soft", t("operatorsOnly"));
  const [statusArea, clientSelect] = [
    new StatusArea(),
    dropdown(clients.map(({ id, tenant }) => [id, `${id} (${tenant})`]))
  ];
  const stop = async () => {
    const payloads = clients.filter(({ id }) => id === clientSelect.value).map(intent2);
    const { not_told } = await send("stop", payloads, await sign(session, INTENT, payloads));
    redraw(not_told.length > 0 ? `${notice2} ${t("notNotified", formatList(not_told))}` : notice2);
  };
  return [statusArea.form([inputs, field(t("onBehalfOf"), clientSelect)], label, "danger", stop), statusArea.element];
}
var renderProposals = (session, all) => all.map(
  (item) => h(
    "section",
    "card",
    h("h2", "", t("proposal", item.version, formatTime(item.due))),
    renderChanges(item.changes),
    freezeOrVetoForm(session, [], t("veto"), t("youVetoed"), (client) => veto(session, client, item))
  )
);
async function nodes(session, idle) {
  const status = await call("nodes", {}, idle);
  const state = (value) => tryTranslate(`node ${value}`) ?? value;
  const problems = [
    ...status.freezes.map(({ key: key2, at, by }) => t("isFrozen", key2 || t("everything"), by, formatTime(at))),
    ...status.nodes.filter((node) => node.state !== "well").map((node) => `${node.name}: ${state(node.state)}`),
    ...status.findings.filter(({ severity }) => severity !== "warning").map(renderFinding)
  ];
  const warnings2 = status.findings.filter(({ severity }) => severity === "warning").map(renderFinding);
  const key = dropdown([
    ...status.keys.map(({ name, tenant }) => [name, `${name} (${tenant})`]),
    ["", t("everything")]
  ]);
  const rows = status.nodes.map((node) => [
    node.name,
    state(node.role),
    h("span", `badge ${node.state === "well" ? "good" : "bad"}`, state(node.state))
  ]);
  return [
    h(
      "div",
      problems.length > 0 ? "bad" : "good",
      h("p", "verdict", t(problems.length > 0 ? "attention" : "healthy")),
      bulletList(problems)
    ),
    warnings2.length > 0 && h("div", "warn", bulletList(warnings2)),
    h("h2", "", t("expiring")),
    bulletList(
      status.ends.map(({ at, what, name }) => `${formatTime(at)}: ${tryTranslate(`end ${what}`, name) ?? what}`)
    ) || h("p", "soft", t("nothingExpiring")),
    h("h2", "", t("seenFrom", session.node)),
    table([t("node"), t("role"), t("state")], rows, true),
    h(
      "section",
      "card",
      h("h2", "", t("freeze")),
      h("p", "", t("freezeHelp")),
      freezeOrVetoForm(
        session,
        [field(t("scope"), key)],
        t("freeze"),
        t("youFroze"),
        (client) => freeze(session, client, key.value)
      )
    ),
    renderProposals(session, status.proposals)
  ];
}

// src/overview/screen.ts
async function overview2(_session, _idle) {
  return null;
}

// src/policy/split.ts
var addressWarnings = (changes) => changes.map(
  ({ payee: payee2 }) => payee2 && h(
    "div",
    "warn",
    h("strong", "", t(payee2.from ? "addressChanges" : "addressAdded"), " ", userText(payee2.name)),
    definitionList([
      [t("oldAddress"), payee2.from && code(payee2.from)],
      [t("newAddress"), code(payee2.to)]
    ]),
    t("confirmAddress")
  )
);
var delayedChanges = (delayed) => delayed.length > 0 && h("div", "warn", t("delayedChanges"), bulletList(delayed.map(userText)));
var betweenBundles = (interruptions) => [
  h("h3", "", t("betweenBundles")),
  interruptions.length > 0 ? h("div", "warn", t("interruptions"), bulletList(interruptions.map(userText))) : h("p", "", t("noInterruption"))
];
function remainingChanges(all, first) {
  const made = new Set(first.map((change) => JSON.stringify(change)));
  return all.filter((change) => !made.has(JSON.stringify(change)));
}

// src/policy/draft.ts
function difference(before, after) {
  const parts = [.../* @__PURE__ */ new Set([...Object.keys(before), ...Object.keys(after)])].filter((path) => before[path] !== after[path]).map((path) => {
    const [old = [], fresh = []] = [before, after].map((files) => files[path]?.split("\n"));
    let [head2, tail] = [0, 0];
    const shorter = Math.min(old.length, fresh.length);
    while (head2 < shorter && old[head2] === fresh[head2]) head2++;
    while (head2 + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
    const marked = (mark, lines) => lines.slice(head2, lines.length - tail).map((line) => `${mark} ${line}`);
    return [`${path}:${head2 + 1}`, ...marked("-", old), ...marked("+", fresh)].join("\n");
  });
  return parts.join("\n\n").replace(/[\p{Cf}\r]/gu, (c) => c === "\r" ? "" : "�");
}
var Draft = class {
  constructor(session, active) {
    this.session = session;
    this.active = active;
    this.storageKey = `draft ${session.me.person} ${active.digest}`;
    const saved = sessionStorage.getItem(this.storageKey);
    const texts = saved ? JSON.parse(saved) : active.files;
    this.files = Object.fromEntries(Object.keys(texts).map((path) => [path, texts[path] ?? active.files[path] ?? ""]));
    this.renderEditor("policy.cedar");
    if (saved) void this.statusArea.run(() => this.edit(null));
  }
  session;
  active;
  statusArea = new StatusArea();
  element = h("div", "");
  editor = h("div", "");
  files;
  /** The draft's key in `sessionStorage`, where it survives a reload or an expired session. */
  storageKey;
  edit(edit) {
    return this.open({ files: [this.files, edit] });
  }
  async open(source) {
    this.applyResponse(await call("draft", source));
  }
  /** Browsers store only about 5 MB, so unchanged files are saved as null. A larger draft does not survive a reload. */
  save() {
    const omitUnchanged = (path, text) => text === this.active.files[path] ? null : text;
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
    const recheck = !checked && this.statusArea.button(t("check"), "", () => this.edit(null));
    const summary = checked && this.renderSummary({ ...response, checked }, discard);
    fill(this.element, summary ?? h("div", "row", recheck, discard));
    if (problem) this.statusArea.show("bad", problem);
    else this.statusArea.show("good", t("draftValid"));
  }
  renderEditor(path) {
    const [file, text] = [
      dropdown(Object.keys(this.files).map((name) => [name, name])),
      h("textarea", { rows: "16", spellcheck: "false" })
    ];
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
        () => this.edit(null)
      )
    );
  }
  /** Shows one bundle: its changes, when it takes effect, its test cases and its signatures. */
  renderBundle(title, { files, checked }, changes = checked.changes) {
    const untimed = checked.not_before > Date.now() ? t("startsOn", formatTime(checked.not_before)) : t("immediate");
    const cases = checked.changed_cases.map(({ name, was, is, expected }) => [userText(name), was, is, expected]);
    return [
      h("h3", "", title),
      addressWarnings(changes),
      renderChanges(changes.filter(({ payee: payee2 }) => !payee2)) || h("p", "", t("noChange")),
      h(
        "p",
        checked.wait === null ? "good" : "warn",
        checked.wait === null ? untimed : t("timeLocked", formatDuration(checked.wait))
      ),
      checked.too_old && h("p", "bad", formatApiError(checked.too_old)),
      checked.doubts.length > 0 && h("div", "warn", bulletList(checked.doubts)),
      collapsible(t("difference"), pre(difference(this.active.files, files))),
      definitionList([
        [t("until"), formatTime(checked.not_after)],
        [t("cases"), t("casesChanged", cases.length, checked.cases)],
        [t("signedBy"), formatList(checked.signed_by)]
      ]),
      cases.length > 0 && table([t("name"), t("before"), t("after"), t("expected")], cases)
    ];
  }
  renderSummary(draft, discard) {
    const { me } = this.session;
    const { checked, first, separable, delayed = [] } = draft;
    const [statusArea, replayed] = [new StatusArea(), h("div", "")];
    const bundles = first ? [first, draft] : [draft];
    const saveButton = ({ checked: { version, file } }) => statusArea.button(
      first ? t("saveVersion", version) : t("saveFile"),
      "",
      async () => download(`${version}.bundle`, "application/octet-stream", [fromBase64(file)])
    );
    const maySign = me.admin && !checked.too_old;
    const remaining = remainingChanges(checked.changes, first?.checked.changes ?? []);
    return [
      first && [this.renderBundle(t("firstBundle", first.checked.version), first), betweenBundles(first.interruptions)],
      this.renderBundle(t(first ? "secondBundle" : "draft", checked.version), draft, remaining),
      separable && h("p", "bad", t("splitOffer")),
      delayedChanges(delayed),
      first && maySign && h("p", "soft", t("signTwice")),
      replayed,
      !me.admin && h("p", "soft", t("adminsOnly")),
      h(
        "div",
        "row",
        statusArea.button(t("replay"), "", () => this.replay(checked, replayed)),
        separable && statusArea.button(t("splitDraft"), "primary", () => this.open({ split: checked.file })),
        maySign && statusArea.button(t(first ? "signBoth" : "signDraft"), separable ? "" : "primary", () => this.sign(bundles)),
        first && statusArea.button(t("joinDraft"), "", () => this.edit(null)),
        bundles.map(saveButton),
        discard
      ),
      statusArea.element
    ];
  }
  async replay({ file }, container) {
    const { requests, changed, tightened, loosened, shown } = await call("replay", { file });
    const rows = shown.map((item) => [formatTime(item.time), userText(item.summary), item.was, item.is]);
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
    let last;
    for (const { checked, touch } of signed) {
      last = await call("sign", { file: checked.file, touch }).catch((error) => {
        if (notices.length > 0) this.statusArea.show("warn", notices.join(" "));
        throw error;
      });
      if (last.proposed) notices.push(t(last.proposed === "active" ? "nowActive" : "nowProposed", checked.version));
      else if (notices.length > 0) notices.push(t("secondNotProposed", checked.version));
    }
    if (last && notices.length === 0) this.applyResponse(last);
    sessionStorage.removeItem(this.storageKey);
    if (notices.length > 0) return redraw(notices.join(" "));
    const signatureCounts = (last?.first ?? last)?.checked?.signed_by.includes(me.person);
    this.statusArea.show(signatureCounts ? "good" : "warn", t(signatureCounts ? "youSigned" : "signElsewhere"));
  }
};

// src/policy/renewal.ts
var VERSION = /^(\s*["']?version["']?\s*=\s*)[^\s#]+/m;
function renewalCard(session, active) {
  const { me } = session;
  const [statusArea, start] = [new StatusArea(), h("input", { type: "date" })];
  const renew = async () => {
    const prepared = await call("renewal", { start: start.value ? start.valueAsNumber : null });
    if ("pending" in prepared) return statusArea.show("warn", t("renewalPending", prepared.pending));
    const { version, file, not_before, not_after } = prepared;
    const settings = (active.files["bundle.toml"] ?? "").replace(VERSION, (_, key) => `${key}${version}`);
    const files = { ...active.files, "bundle.toml": settings };
    const payload = bundle(session, { ...prepared, previous: active.digest }, files);
    const period = t("renewalPeriod", formatTime(not_before), formatTime(not_after));
    statusArea.show("soft", period);
    const ids = me.passkeys.filter(({ admin }) => admin).map(({ id }) => id);
    const touch = await sign(session, BUNDLE, [payload], ids);
    const { proposed, checked } = await call("sign", { file, touch });
    if (proposed === "ready") return statusArea.show("warn", t("renewalLacksVotes", version));
    const unfinished = checked?.signed_by.includes(me.person) ? "youSigned" : "signElsewhere";
    const finished = proposed === "active" ? "nowActive" : "nowProposed";
    redraw(`${t(proposed ? finished : unfinished, version)} ${period}`);
  };
  const form = statusArea.form([field(t("renewalStart"), start)], t("renewButton"), "primary", renew);
  const content2 = [h("h2", "", t("renewalTitle")), h("p", "", t("renewalHelp")), form, statusArea.element];
  return me.admin && h("section", "card", content2);
}

// src/policy/screen.ts
var CONDITIONS = [
  [/^context\.\w+\.amount\.lessThanOrEqual\(decimal\("([\d.]+)"\)\)$/, "atMost"],
  [/^context\.tx\.fee\.lessThanOrEqual\(decimal\("([\d.]+)"\)\)$/, "feeAtMost"],
  [/^context\.\w+\.(?:asset|currency) == "([^"]+)"$/, "assetIs"],
  [/^context\.tx\.method == "([^"]+)"$/, "methodIs"],
  [/^context\.\w+\.to in List::"([^"]+)"$/, "onList"]
];
function condition(text) {
  const [pattern, messageKey] = CONDITIONS.find(([item]) => item.test(text)) ?? [];
  return pattern && messageKey ? t(messageKey, groupDigits(pattern.exec(text)?.[1] ?? "")) : code(text);
}
function rule({ id, forbids, description, who, actions: actions2, keys: keys3, conditions, approvals: approvals2, approval_window }) {
  const names = (all, none) => formatList(all) || t(none);
  const actionNames = names(
    actions2.map((action) => tryTranslate(`action ${action}`) ?? action.replaceAll("_", " ")),
    "anything"
  );
  return [
    id,
    [
      t(
        forbids ? "mayNot" : "may",
        names(who, "anybody"),
        actionNames,
        names(
          keys3.filter((key) => key !== "*"),
          "anyKey"
        )
      ),
      description && h("div", "soft", userText(description))
    ],
    bulletList(conditions.map(condition)),
    approvals2.length > 0 && [quorums(approvals2), h("div", "soft", t("approveWithin", formatDuration(approval_window)))]
  ];
}
function forms(summary, draft) {
  const { statusArea } = draft;
  const [onList, address, name] = [
    dropdown(summary.lists.map((item) => [item.name, item.name])),
    h("input", { required: "" }),
    h("input", "")
  ];
  const [limit2, max] = [
    dropdown(summary.limits.map(({ id }) => [id, id])),
    h("input", { required: "", inputmode: "decimal" })
  ];
  const [entry, groups] = [
    h("textarea", { required: "", rows: "5" }),
    summary.groups.map((group) => [group, checkbox()])
  ];
  const file = h("input", { type: "file", multiple: "" });
  file.onchange = () => statusArea.run(async () => {
    const chosen = await Promise.all(Array.from(file.files ?? [], async (one) => toBase64(await one.arrayBuffer())));
    if (chosen.length > 0) await draft.open(chosen.length === 1 ? { file: chosen[0] } : { pair: chosen });
  });
  const form = (title, inputs, edit) => collapsible(
    t(title),
    statusArea.form(inputs, t("addToDraft"), "", () => draft.edit(edit()))
  );
  return [
    form("addPayee", [field(t("list"), onList), field(t("address"), address), field(t("name"), name)], () => ({
      edit: "add_payee",
      list: onList.value,
      address: address.value,
      name: name.value
    })),
    form("changeLimit", [field(t("limit"), limit2), field(t("newMax"), max)], () => ({
      edit: "set_limit",
      id: limit2.value,
      max: max.value
    })),
    form(
      "addUser",
      [field(t("pasteEntry"), entry, "wide"), groups.map(([group, box]) => checkboxField(t("addToGroup", group), box))],
      () => ({
        edit: "enrol",
        entry: entry.value,
        groups: groups.filter(([, box]) => box.checked).map(([group]) => group)
      })
    ),
    collapsible(t("editAsText"), draft.editor),
    collapsible(t("openFile"), field(t("bundleFile"), file))
  ];
}
function renderPolicy(summary, draft) {
  const remove = (itemName, edit) => {
    const button = draft?.statusArea.button(t("remove"), "small", () => draft.edit(edit));
    button?.setAttribute("aria-label", `${t("remove")} ${itemName}`);
    return button && [" ", button];
  };
  const limits = summary.limits.map(({ id, max, decimals, window, scope, by }) => [
    id,
    t("per", groupDigits(formatUnits(BigInt(max), decimals)), formatDuration(window)),
    formatList(scope.map(([name, value]) => name === "action" && tryTranslate(`counts ${value}`) || value)),
    formatList(by)
  ]);
  const persons = summary.persons.map(({ name, groups, clients, passkeys }) => [
    [name, remove(name, { edit: "remove_person", name })],
    formatList(groups),
    formatList(clients),
    passkeys.map(
      ({ id, label, words }) => h("div", "", userText(label), " ", code(words), remove(`${name} ${label}`, { edit: "remove_passkey", id }))
    )
  ]);
  const lists = summary.lists.map(
    ({ name, count, payees }) => collapsible(
      `${name} (${count})`,
      bulletList(
        payees.map(({ address, name: payeeName }) => [
          payee(payeeName ?? "", address),
          remove(address, { edit: "remove_payee", list: name, address })
        ])
      ),
      count > payees.length && h("p", "soft", t("moreInFile"))
    )
  );
  return [
    h("h2", "", t("limits")),
    table([t("limit"), t("maximum"), t("appliesTo"), t("countedPer")], limits),
    h("h2", "", t("payees")),
    lists,
    h("h2", "", t("users")),
    table([t("name"), t("groups"), t("operates"), t("passkeys")], persons),
    h("h2", "", t("permissions")),
    h("p", "soft", t("elseDenied")),
    table([t("rule"), t("effect"), t("conditions"), t("approvals")], summary.rules.map(rule))
  ];
}
async function rules(session) {
  const active = await call("rules");
  const { files, words } = active;
  const draft = files && new Draft(session, { digest: active.digest, files });
  const storedDrafts = active.drafts.map(
    ({ digest, version, first, signed_by }) => h(
      "div",
      "row",
      t(first ? "storedPair" : "storedDraft", version, formatList(signed_by) || "–", first ?? ""),
      draft?.statusArea.button(t("open"), "", () => draft.open({ kept: digest }))
    )
  );
  return [
    definitionList([
      [t("version"), String(active.version)],
      [t("until"), active.until ? formatTime(active.until) : null],
      [
        t("admins"),
        active.words.admins_needed ? t("quorum", active.words.admins_needed, formatList(words.admins)) : null
      ]
    ]),
    files && renewalCard(session, { digest: active.digest, files }),
    renderProposals(session, active.proposals),
    draft && h(
      "section",
      "card",
      h("h2", "", t("change")),
      storedDrafts,
      forms(words, draft),
      draft.statusArea.element,
      draft.element
    ),
    renderPolicy(words, draft)
  ];
}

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
var icon = (name) => svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));

// src/ui.ts
var badge2 = (tone, label) => h("span", `badge ${tone}`, label);
var notice = (tone, ...content2) => h("div", `notice ${tone}`, content2);
var loading = () => h("div", "loading", h("span", "unseen", t("loading")), h("div", ""), h("div", ""), h("div", ""));

// src/shell.ts
var MENU = ["overview", "waiting", "activity", "reports", "keys", "cards", "rules", "nodes"];
function menu({ me }, current) {
  const link = (name) => h("a", { href: `#${name}`, ...name === current ? { "aria-current": "page" } : {} }, icon(name), t(name));
  const isVisible = (name) => name === "rules" || name === "nodes" ? me?.[name] : true;
  return me && h("nav", { "aria-label": t("mainMenu") }, MENU.filter(isVisible).map(link));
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
    me && h("div", "row", h("strong", "", me.person), me.trial && badge2("warn", t("trial"))),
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
function expiryBanner({ expiry, renews_at, time }) {
  if (!expiry) return null;
  const end = formatTime(expiry.date_ms);
  if (expiry.severity === "critical") return notice("bad", t("bundleExpired", end));
  const isScheduled = renews_at !== null && time < renews_at && renews_at <= expiry.date_ms;
  return notice("warn", isScheduled ? t("bundleRenews", end, formatTime(renews_at)) : t("bundleExpires", end));
}

// src/main.ts
var SCREENS = [...MENU, "request", "confirm", "enrol", "ceremony"];
var WITHOUT_LOGIN = ["enrol", "ceremony"];
var AUTO_REFRESHED = ["overview", "waiting", "request", "nodes"];
var REFRESH_MS = 3e3;
var PLACEHOLDER_AFTER_MS = 300;
var [head, main] = ["head", "main"].map((id) => document.getElementById(id));
var [latestRender, timer, renderedText, renderedHash] = [0, 0, "", "never"];
function content(screen, nodeInfo, [first = "", second = ""], idle) {
  const session = nodeInfo;
  return {
    login: () => login(nodeInfo),
    enrol: () => enrol(nodeInfo),
    ceremony: () => ceremony2(nodeInfo),
    overview: () => overview2(session, idle),
    waiting: () => waiting(session, main, idle),
    confirm: () => confirm(session, first),
    request: () => request(session, first, second, idle),
    activity: () => activity2(first),
    reports,
    keys: () => keys2(session, first),
    cards: () => cards2(session),
    rules: () => rules(session),
    nodes: () => nodes(session, idle)
  }[screen]();
}
function failure(error) {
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
  const [name, ...rest] = hash.slice(1).split("/");
  const requested = SCREENS.find((item) => item === name) ?? "overview";
  let [screen, body, top, expiry] = [requested, null, null, null];
  const showPlaceholder = () => renderId === latestRender && hash !== renderedHash && fill(main, loading());
  const placeholder = setTimeout(showPlaceholder, PLACEHOLDER_AFTER_MS);
  try {
    const nodeInfo = await fetchNodeInfo(idle);
    screen = nodeInfo.me || WITHOUT_LOGIN.includes(requested) ? requested : "login";
    top = header(nodeInfo, screen);
    expiry = expiryBanner(nodeInfo);
    body = await content(screen, nodeInfo, rest, idle);
  } catch (error) {
    body = failure(error);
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
  if (top && (!idle || screen === "login")) fill(head, top);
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
