//! What each edition changes. An edition has its own rules and those of all earlier editions.

use super::Edition;

macro_rules! rules {
    ($($edition:ident { $(#[doc = $change:literal] $rule:ident,)* })*) => {
        /// One difference between an edition and the edition before it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum EditionRule {
            $($(#[doc = $change] $rule,)*)*
        }

        impl EditionRule {
            /// The first edition that has this rule.
            pub const fn since(self) -> Edition {
                match self {
                    $($(Self::$rule => Edition::$edition,)*)*
                }
            }
        }
    };
}

rules! {
    Two {
        /// An attribution code after EVM call data is shown, and does not make the call opaque.
        AttributionSuffixes,
        /// Keys sign Bitcoin and Solana transactions, and bundles can have their addresses and `networks.toml`.
        BitcoinAndSolana,
        /// A bank account has one name, however a file writes it, and an IBAN must have its country's form.
        CanonicalBankAccounts,
        /// `also` in `assets.toml` names a token contract that moves a native coin.
        CoinsWithTokenInterface,
        /// Payment files and wallet transactions travel beside their intent, and can be larger than it.
        DetachedFiles,
        /// One request can sign a list of digests.
        DigestLists,
        /// JSON that Cosmos or MultiversX accepts as a transaction is not a readable message.
        DisguisedJsonTransactions,
        /// Nodes report which editions their peers support.
        EditionReports,
        /// Rules see amounts in an asset's smallest unit, and more fields of a payment file.
        ExactRuleFields,
        /// Requests of which only one can take effect share their limit reservations.
        ExclusiveRequests,
        /// A node that fences a peer shows the peer's own signature as proof.
        FencingProofs,
        /// A `forbid` of `sign_allowance` also denies an allowance for an unlisted token.
        ForbidsCoverOpaqueAllowances,
        /// Keys can be retired and destroyed.
        KeyRetirement,
        /// A list can be a table that gives its payees names.
        ListTables,
        /// Approvers see the largest number in a contract call as "all" of the asset.
        MaximumShownAsAll,
        /// A message that needs approval is denied if it is too long to show.
        MessagesShownWhole,
        /// A rule, limit or list entry that can never match is an error instead of a warning.
        MistakesAreErrors,
        /// Typed data is decoded as transfer authorisations, Safe transactions and more kinds of permit.
        MoreTypedData,
        /// Shares can be refreshed, repaired and reshared.
        NewShares,
        /// Approving the zero address for an NFT revokes an allowance instead of granting one.
        NftRevocations,
        /// A bundle can add, replace and remove nodes.
        NodeChanges,
        /// People approve and sign with the passkeys in `console.toml`.
        Passkeys,
        /// Nodes run the offline rounds of a signature in advance.
        Presignatures,
        /// A rejection can state its reason.
        RejectionReasons,
        /// Clients report what became of a signed payment.
        ReportedOutcomes,
        /// Intents carry attestations of the providers in `sources.toml`, which rules and approvers see.
        RiskProviders,
        /// Nodes vote at once for a bundle that only takes rights away.
        RevocationsAreImmediate,
        /// Typed data cannot have a JSON number that a double would round.
        SafeJsonNumbers,
        /// Facts include what follows from the signer's address, such as that a message names another signer.
        SignerFacts,
        /// `bundle.toml` states the edition.
        StatedEdition,
    }

    Three {
        /// `@approval_window` lets a request wait for approval for more than a day.
        ApprovalWindows,
        /// An approval stays valid under a new bundle if it passes that bundle's checks.
        ApprovalsOutliveBundles,
        /// A call of a listed batch contract is decoded into payments, with larger bounds on calls and buckets.
        BatchPayouts,
        /// Keys sign Bitcoin messages in the format of BIP-137.
        Bip137Messages,
        /// Bitcoin transactions can create and spend anchors, and must meet more of the size limits for relay.
        BitcoinAnchors,
        /// A node logs its program and its HSM at each start.
        BootMachine,
        /// `bundle.toml` can set `time_lock`, `max_validity` and `ecdsa_engine`.
        BundleSettings,
        /// A card has details, such as its expiry date, which clients can update.
        CardDetails,
        /// Cards can be exported to the recipients in `recipients.toml`.
        CardExports,
        /// Cards are sent to payment processors along the bundle's routes.
        CardForwards,
        /// Bundles declare key ceremonies, and keys make trial signatures for them.
        Ceremonies,
        /// A name in a deny-list is a comment, which approvers never see.
        DenyListsNameNobody,
        /// EVM transactions and typed data can travel beside their intent.
        DetachedEvmContent,
        /// Passkeys of more browsers work, and each use shows whether a passkey is bound to its device.
        DeviceBoundPasskeys,
        /// Creating keys, changing KEKs and token domains, and unfreezing can wait for approval.
        DualControl,
        /// An EVM transaction is refused if its chain does not accept its gas limit.
        GasLimitCaps,
        /// HSM keys sign JSON Web Tokens, also with RSA and PKCS#1 v1.5.
        Jwts,
        /// Some keys of the bundle's TOML files have a second name.
        KeyAliases,
        /// A signed bundle can have 16 MiB.
        LargeBundles,
        /// Nodes make more presignatures in one session, and run more sessions with distant peers.
        LargePresignSessions,
        /// A leader reissues the limit reservations of a large request, whose offline rounds are slow.
        LargeRequestsReserveAgain,
        /// A PSBT can be larger and have more inputs, up to the weight that Bitcoin relays.
        LargeSweeps,
        /// Limits can count fees, forwards and the other actions that edition 2 lacks.
        LimitsOnFeesAndForwards,
        /// Nodes decode Token-2022, wrapped SOL, rent and other parties' transfers on Solana.
        MoreSolanaInstructions,
        /// Changes of passkeys and operators, and of lists in a rule's branches, can be permissive.
        MoreTimeLockedChanges,
        /// Calls to a peer share one stream.
        MultiplexedCalls,
        /// Each node that grants an HSM key's name evaluates the policy itself.
        NameVotersDecide,
        /// A second address of any chain on a line of a list is an error instead of a name.
        OneAddressPerLine,
        /// Rules and approvers see the instructions of an opaque transaction, and its fee and expiry are checked.
        OpaqueInstructions,
        /// `wallets.toml` gives paths their roles, so that sweeps and funding differ from payments.
        OwnAddresses,
        /// The text that approvers sign has plainer words, and the decoder's hints.
        PlainApprovalText,
        /// A rule can permit Solana tokens to go to an unlisted program address.
        ProgramPayees,
        /// Keys sign challenges that prove control of their addresses.
        ProofOfReserves,
        /// A denial does not name a rule that only selects other keys as the nearest one.
        RelevantNearMisses,
        /// Clients report their wallets' balances.
        ReportedBalances,
        /// A heartbeat must prove that the log continues, over any distance.
        RequiredLogProofs,
        /// A risk provider cannot be named `delegation`, `jwt`, `reserves` or `trial`.
        ReservedProviderNames,
        /// Nodes drop archived log entries, and replace old requests with tombstones.
        Retention,
        /// A renewal can start in the future, and yields to a pending change.
        ScheduledRenewals,
        /// Keys sign Tron transactions, but never as a plain message, and bundles can have Tron addresses.
        Tron,
        /// With a presignature, a request under a limit needs two calls instead of a session.
        TwoCallSigning,
        /// An existing private key can become a threshold key.
        WalletImports,
    }

    Four {
        /// A leader reissues the limit reservations of any request, so that a slow signer does not fail it.
        AllRequestsReserveAgain,
        /// A client can ask for approval, and a limit can exempt such requests.
        AskingForApproval,
        /// Rules find a bank by a clearing number without a system.
        BanksByClearingNumber,
        /// Clients list the cards of a subject.
        CardListing,
        /// An update of a card says which details it has changed.
        CardUpdatesReportChanges,
        /// Bitcoin change of a key in `wallets.toml` must go to a treasury path.
        ChangeOnlyAtTreasury,
        /// An import ceremony fails if the key lacks the address that its holder stated.
        CheckedImportAddresses,
        /// Nodes check the `repeats` of a forward unless the client opts out.
        CheckedRepeats,
        /// The text that approvers sign has every signed field, and sets the client's words apart.
        CompleteApprovalText,
        /// The frames of key generation, imports and reshares are encrypted inside TLS.
        EncryptedFrames,
        /// Only a list that a permit requires vouches for a token account, and only `to_program` permits a program.
        ExplicitSolanaPayees,
        /// A rule that fails to evaluate also denies an allowance for an unlisted token.
        FailingRulesDenyAllowances,
        /// An existing private key can become an HSM key.
        HsmKeyImports,
        /// A limit keeps its unit from bundle to bundle.
        InheritedUnits,
        /// A JWT's header can have `x5t`.
        JwtThumbprints,
        /// HSM keys can be P-384, RSA-2048 and RSA-4096.
        MoreHsmSchemes,
        /// Routes have more settings and placeholders, and a mistyped placeholder is an error.
        MoreRouteFeatures,
        /// A forward cannot carry a URL that its route does not list.
        NoFreeUrls,
        /// Rules see the value and the fee of opaque content.
        OpaqueOutlay,
        /// Ed25519 commitments carry a proof of their order, which is cheaper to check.
        OrderProofs,
        /// Rules and limits count values in one currency, at the prices in `prices.toml`.
        Prices,
        /// A restored node cancels the pending destructions of KEK versions, and logs that.
        RestoreCancelsDestructions,
        /// Every change that can lift a denial, even one by an evaluation error, is time-locked.
        RestrictionsLiftNoDenial,
        /// Leaders of one request meet before anyone votes, so that a limit counts it once.
        RivalLeadersMeet,
        /// Comparing with a group or a list by `==` is an error instead of a warning.
        SetComparisonsAreErrors,
        /// A node signs a generated key's record only when all have their shares, and then keeps its own.
        SignedSharesAreKept,
        /// Solana facts say who controls a new account, and each token program has its own wrapped SOL.
        SolanaAccountControl,
        /// A payment file is refused if it hides a transfer or its encoding, or has an unknown clearing system.
        StrictPaymentFiles,
        /// The tombstones of card and wrap calls can expire, which frees their request IDs.
        TombstoneExpiry,
        /// A node logs a TPM quote at each start.
        TpmQuotes,
        /// A card can have a Transaction Link ID.
        TransactionLinkIds,
        /// A Tron delegation of less than 1 TRX is refused.
        TronDelegationMinimum,
        /// A forward whose response cannot be read is in doubt.
        UnreadableResponsesInDoubt,
        /// Nodes vote on a bundle in rounds, so that split votes do not block its successors.
        VotingRounds,
        /// Approvers see the calls of Safe's MultiSend 1.4.1 on zkSync.
        ZkSyncMultiSend,
    }

    Five {
        /// A node logs a loss that its operator has accepted, with what was lost.
        AcceptedLossIsLogged,
        /// Nodes refuse a successor under which too few admins could sign.
        AdminsCanSign,
        /// A client that may delete card tokens can delete all expired ones without naming them.
        ExpiredTokenPurges,
        /// The text that approvers sign names a Safe's gas refund, and the fee of any user operation.
        GasPaymentsInText,
        /// The default price of Solana's rent is the highest that the network has had.
        HighestDefaultRent,
        /// A bundle's version can be far above its predecessor's.
        LargeVersionSteps,
        /// A route's parameters have more types, which cannot carry a card number.
        MoreParameterTypes,
        /// The tombstones of JWTs, and of calls that show, list or search card tokens, can expire.
        MoreTombstonesExpire,
        /// Payees have names only in the lists that the key's rules and limits use.
        NamesFromKeysLists,
        /// A route can declare that its processor ignores idempotency keys, and then refuses `repeats`.
        RoutesWithoutIdempotency,
        /// A node's HSM can have the level `shares`, which the node logs at each start.
        SharesLevel,
        /// Keys sign Solana transactions of version 1.
        SolanaVersionOne,
    }
}
