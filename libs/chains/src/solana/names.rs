//! The names of the instructions of Solana's core programs, as in the programs' own source.
//!
//! Rules compare these names and approvers sign them, so a name can be added or changed only with a new bundle edition.

use super::address::{
    ASSOCIATED_TOKEN, COMPUTE_BUDGET, LOADER, LOOKUP_TABLE, MEMO, MEMO_V1, MEMO_V4, STAKE, SYSTEM, TOKEN, TOKEN_2022,
    VOTE, address,
};
use super::message::{Instruction, Key};

// Each list is in the order of the numbers that select its entries.
const SYSTEM_NAMES: &str = "CreateAccount Assign Transfer CreateAccountWithSeed AdvanceNonceAccount \
    WithdrawNonceAccount InitializeNonceAccount AuthorizeNonceAccount Allocate AllocateWithSeed AssignWithSeed \
    TransferWithSeed UpgradeNonceAccount CreateAccountAllowPrefund";
const STAKE_NAMES: &str = "Initialize Authorize DelegateStake Split Withdraw Deactivate SetLockup Merge \
    AuthorizeWithSeed InitializeChecked AuthorizeChecked AuthorizeCheckedWithSeed SetLockupChecked \
    GetMinimumDelegation DeactivateDelinquent Redelegate MoveStake MoveLamports";
const VOTE_NAMES: &str = "InitializeAccount Authorize Vote Withdraw UpdateValidatorIdentity UpdateCommission \
    VoteSwitch AuthorizeChecked UpdateVoteState UpdateVoteStateSwitch AuthorizeWithSeed AuthorizeCheckedWithSeed \
    CompactUpdateVoteState CompactUpdateVoteStateSwitch TowerSync TowerSyncSwitch InitializeAccountV2 \
    UpdateCommissionCollector UpdateCommissionBps DepositDelegatorRewards";
const LOOKUP_TABLE_NAMES: &str =
    "CreateLookupTable FreezeLookupTable ExtendLookupTable DeactivateLookupTable CloseLookupTable";
const LOADER_NAMES: &str =
    "InitializeBuffer Write DeployWithMaxDataLen Upgrade SetAuthority Close ExtendProgram SetAuthorityChecked";
const COMPUTE_BUDGET_NAMES: &str =
    "Unused RequestHeapFrame SetComputeUnitLimit SetComputeUnitPrice SetLoadedAccountsDataSizeLimit";
const ASSOCIATED_TOKEN_NAMES: &str = "Create CreateIdempotent RecoverNested";
const TOKEN_NAMES: &str = "InitializeMint InitializeAccount InitializeMultisig Transfer Approve Revoke SetAuthority \
    MintTo Burn CloseAccount FreezeAccount ThawAccount TransferChecked ApproveChecked MintToChecked BurnChecked \
    InitializeAccount2 SyncNative InitializeAccount3 InitializeMultisig2 InitializeMint2 GetAccountDataSize \
    InitializeImmutableOwner AmountToUiAmount UiAmountToAmount InitializeMintCloseAuthority TransferFeeExtension \
    ConfidentialTransferExtension DefaultAccountStateExtension Reallocate MemoTransferExtension CreateNativeMint \
    InitializeNonTransferableMint InterestBearingMintExtension CpiGuardExtension InitializePermanentDelegate \
    TransferHookExtension ConfidentialTransferFeeExtension WithdrawExcessLamports MetadataPointerExtension \
    GroupPointerExtension GroupMemberPointerExtension ConfidentialMintBurnExtension ScaledUiAmountExtension \
    PausableExtension UnwrapLamports PermissionedBurnExtension";
const TRANSFER_FEE_NAMES: &str = "InitializeTransferFeeConfig TransferCheckedWithFee WithdrawWithheldTokensFromMint \
    WithdrawWithheldTokensFromAccounts HarvestWithheldTokensToMint SetTransferFee";

pub(super) const STAKE_AUTHORITIES: &str = "Staker Withdrawer";
pub(super) const VOTE_AUTHORITIES: &str = "Voter Withdrawer VoterWithBLS";
pub(super) const TOKEN_AUTHORITIES: &str = "MintTokens FreezeAccount AccountOwner CloseAccount TransferFeeConfig \
    WithheldWithdraw CloseMint InterestRate PermanentDelegate ConfidentialTransferMint TransferHookProgramId \
    ConfidentialTransferFeeConfig MetadataPointer GroupPointer GroupMemberPointer ScaledUiAmount Pause PermissionedBurn";

/// The name of an instruction that a known program does not have, or that is newer than this edition.
pub(super) const UNKNOWN: &str = "Unknown";

/// An instruction of a known program.
pub(super) struct Named<'a> {
    pub(super) program: &'static str,
    pub(super) name: &'static str,
    /// The data after the number that selects the instruction.
    pub(super) arguments: &'a [u8],
}

/// The entry of a list of names.
pub(super) fn nth(names: &'static str, number: Option<u32>) -> &'static str {
    number.and_then(|number| names.split(' ').nth(usize::try_from(number).ok()?)).unwrap_or(UNKNOWN)
}

fn program_name(program: &Key) -> Option<&'static str> {
    Some(match *program {
        SYSTEM => "System",
        STAKE => "Stake",
        VOTE => "Vote",
        LOOKUP_TABLE => "AddressLookupTable",
        LOADER => "Loader",
        COMPUTE_BUDGET => "ComputeBudget",
        ASSOCIATED_TOKEN => "AssociatedToken",
        TOKEN => "Token",
        TOKEN_2022 => "Token2022",
        MEMO | MEMO_V1 | MEMO_V4 => "Memo",
        _ => return None,
    })
}

/// The name of a known program, or else its address.
pub(super) fn program_text(program: &Key) -> String {
    program_name(program).map_or_else(|| address(program), String::from)
}

/// Names an instruction. Returns `None` if its program is not known.
pub(super) fn named<'a>(instruction: &Instruction<'a>) -> Option<Named<'a>> {
    let data = instruction.data;
    let by_word = |names| match data.split_first_chunk() {
        Some((number, arguments)) => (nth(names, Some(u32::from_le_bytes(*number))), arguments),
        None => (UNKNOWN, data),
    };
    let by_byte = |names, data: &'a [u8]| match data.split_first() {
        Some((number, arguments)) => (nth(names, Some((*number).into())), arguments),
        None => (UNKNOWN, data),
    };
    let (name, arguments) = match (*instruction.program, data) {
        (SYSTEM, _) => by_word(SYSTEM_NAMES),
        (STAKE, _) => by_word(STAKE_NAMES),
        (VOTE, _) => by_word(VOTE_NAMES),
        (LOOKUP_TABLE, _) => by_word(LOOKUP_TABLE_NAMES),
        (LOADER, _) => by_word(LOADER_NAMES),
        (COMPUTE_BUDGET, _) => by_byte(COMPUTE_BUDGET_NAMES, data),
        (ASSOCIATED_TOKEN, []) => ("Create", data),
        (ASSOCIATED_TOKEN, _) => by_byte(ASSOCIATED_TOKEN_NAMES, data),
        (TOKEN | TOKEN_2022, [255, arguments @ ..]) => ("Batch", arguments),
        (TOKEN_2022, [26, rest @ ..]) => by_byte(TRANSFER_FEE_NAMES, rest),
        // The Token program has the first 25 instructions of Token-2022, and two later ones.
        (TOKEN_2022, _) | (TOKEN, [..25 | 38 | 45, ..]) => by_byte(TOKEN_NAMES, data),
        (MEMO | MEMO_V1 | MEMO_V4, _) => ("Memo", data),
        _ => (UNKNOWN, data),
    };
    Some(Named { program: program_name(instruction.program)?, name, arguments })
}
