// Texts of the key ceremony screen.

import type { Texts } from "../i18n.js";

export const ceremony = {
  ceremony: ["Key ceremony", "密钥仪式"],
  ceremonyHelp: [
    "Witnesses and auditors sign the records of a key ceremony here. You need no login. The files that you open stay in your browser.",
    "见证人和审计人员在此签署密钥仪式的记录，无需登录。你打开的文件只保留在浏览器中。",
  ],
  beforeCeremony: ["Before the ceremony: create a passkey", "仪式之前：创建通行密钥"],
  ceremonyPasskeyHelp: [
    "Your device asks twice: to create the passkey, and to test it. The passkey gives no access to the cluster.",
    "设备会请求确认两次：先创建通行密钥，再进行测试。此通行密钥不能用于访问集群。",
  ],
  shortName: ["A short name for you (letters, digits, . _ -)", "你的简称（字母、数字、. _ -）"],
  sendCeremonyEntry: [
    "Send these lines to the ceremony's administrator before you leave the page. They are not secret.",
    "离开本页前，请将以下内容发给仪式管理员。内容无需保密。",
  ],
  keepFingerprint: [
    "Write down your passkey's fingerprint. The opening record must show the same words beside your name.",
    "请记下通行密钥的核对词。开始记录中你的姓名旁应显示相同的单词。",
  ],
  duringCeremony: ["During the ceremony: sign a record", "仪式期间：签署记录"],
  signingFile: [
    "Signing file from the administrator, or from another console",
    "来自仪式管理员或另一个控制台的待签文件",
  ],
  notSigningFile: [
    "This is not a signing file, or it is damaged. Ask the administrator for the file that `tally ceremony sign --for-console` writes.",
    "这不是待签文件，或文件已损坏。请向仪式管理员索取 `tally ceremony sign --for-console` 生成的文件。",
  ],
  notCeremonyRecord: [
    "This file asks for a signature of something other than an opening record, an exception or a closing record. Nothing was signed. Report this to the other participants.",
    "此文件要求签署的内容不是开始记录、例外或结束记录。未签署任何内容。请告知其他参与者。",
  ],
  otherOpening: [
    "Do not continue. The record in this file does not belong to the opening record that comes with it.",
    "请勿继续。此文件中的记录与随附的开始记录不符。",
  ],
  signedOtherRecord: [
    "Do not continue. The previous console had your passkey sign something other than the record in this file, or the file was changed. Contact an operator.",
    "请勿继续。上一个控制台让你的通行密钥签署的不是此文件中的记录，或文件已被修改。请联系运维人员。",
  ],
  otherCluster: [
    "This record is for the cluster {0}, but this console belongs to the cluster {1}.",
    "此记录属于集群 {0}，而此控制台属于集群 {1}。",
  ],
  consoleNotListed: [
    "The opening record does not list this console, so a signature made here would not count. Ask the administrator for the right address.",
    "开始记录未列出此控制台，在此签署无效。请向仪式管理员索取正确的地址。",
  ],
  notParticipant: [
    "This ceremony does not list the passkey that was used. Try again with another passkey. If you have only one, the record has the wrong key for you: tell the other participants.",
    "此仪式未列出所用的通行密钥。请换一个通行密钥重试。如果你只有一个，说明记录中你的公钥有误，请告知其他参与者。",
  ],
  "record opening": ["Opening record", "开始记录"],
  "record exception": ["Exception", "例外"],
  "record closing": ["Closing record", "结束记录"],
  "meaning opening": [
    "By signing, you agree to take part in this ceremony, with this script and these participants.",
    "签署即表示你同意按此脚本、与这些参与者一起参加本次仪式。",
  ],
  "meaning exception": [
    "By signing, you accept this deviation from the script, and the reason for it.",
    "签署即表示你认可这次对脚本的偏离及其原因。",
  ],
  "meaning closing": [
    "By signing, you confirm that this record lists every deviation that you know of, and you accept the duties that the script gives to your role.",
    "签署即表示你确认此记录列出了你所知的全部偏离，并接受脚本为你的角色规定的职责。",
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
    "重做步骤 {0}。不再有效的先前记录：{1} 条",
  ],
  runAborted: ["The ceremony was aborted.", "仪式已中止。"],
  noExceptions: ["The ceremony had no exceptions.", "本次仪式没有例外。"],
  filesCovered: ["Files in the transcript", "仪式档案中的文件数"],
  keyWasImported: [
    "This key was imported. It has existed in one piece outside the cluster, and copies may remain.",
    "此密钥是导入的。它曾完整存在于集群之外，可能仍有副本。",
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
    "请与其他参与者口头核对以下单词。所有人必须签署同一份记录。",
  ],
  signRecord: ["Sign with a passkey", "用通行密钥签署"],
  signRehearsal: ["Sign the rehearsal with a passkey", "用通行密钥签署演练记录"],
  signedAs: ["Signed with the passkey of:", "签署所用通行密钥属于："],
  signerUnknown: [
    "This file does not name the passkey that signed it. The signature counts only if an earlier exception made you a participant.",
    "此文件未列出签署所用的通行密钥。只有先前的例外已将你加为参与者时，签名才有效。",
  ],
  saveSigned: ["Save the signed file", "保存已签署的文件"],
  returnSignedFile: [
    "Your signature is complete. Save the file, and give it to the administrator.",
    "签名已完成。请保存文件并交给仪式管理员。",
  ],
  signAtOtherConsole: [
    "You have signed in {0} of {1} consoles. Save the file, open it in another console, and sign it again there:",
    "你已在 {0} 个控制台签署，共需 {1} 个。请保存文件，在另一个控制台打开并再次签署：",
  ],
  readRecordAgain: [
    "Read the record again. Sign only if it matches what the previous console showed.",
    "请再次阅读记录。只有内容与上一个控制台所示一致时才签署。",
  ],
} satisfies Texts;
