// Requests are denied by default, and a forbid overrides every permit. Amounts are in whole units. The fee is the
// maximum cost of a transaction, in the native coin. Daily totals are capped in limits.toml.

@id("payouts-small")
@description("Small payouts in USDC to vendors whom we know. Nobody is asked.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("payouts-large")
@description("Anything larger, and to anyone, once two of the treasury and one of risk have approved it.")
@approvals("2 of treasury, 1 of risk")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "transfer" && context.tx.asset == "USDC"
       && context.tx.amount.lessThanOrEqual(decimal("500000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("no-night-payouts")
@description("Nobody watches between midnight and six, UTC.")
forbid (principal, action == Action::"sign", resource == Key::"hot") when { context.now.hour < 6 };

@id("never-to-these")
forbid (principal, action == Action::"sign", resource) when { context.tx.to in List::"blocked" };

// Allowances have their own action. A rule for `sign` never permits them.

@id("approve-vendors")
@description("A vendor may collect a little by itself.")
permit (principal in Group::"payouts", action == Action::"sign_allowance", resource == Key::"hot")
when { context.allowance.chain == "eip155:1" && context.allowance.method == "approve"
       && context.allowance.asset == "USDC" && context.allowance.spender in List::"vendors"
       && context.allowance.amount.lessThanOrEqual(decimal("1000"))
       && context.allowance.fee.lessThanOrEqual(decimal("0.05")) };

@id("permit-vendors-once")
@description("A vendor may collect once within the hour, by Permit2.")
permit (principal in Group::"payouts", action == Action::"sign_allowance", resource == Key::"hot")
when { context.allowance.method == "PermitTransferFrom" && context.allowance.domain == "Permit2"
       && context.allowance.contract == Address::"0x000000000022d473030f116ddee9f6b43ac78ba3"
       && context.allowance.asset == "USDC" && context.allowance.spender in List::"vendors"
       && context.allowance.amount.lessThanOrEqual(decimal("500"))
       && context.allowance.deadline_minutes <= 60 && context.allowance.expires_minutes <= 60 };

@id("nothing-without-end")
@description("Nobody may move all there is and will be, of the key or of anyone in the list.")
forbid (principal, action == Action::"sign_allowance", resource)
when { context.allowance.unlimited || context.allowance.owner in List::"blocked" };

@id("collect-from-vendors")
@description("What a vendor lets us collect goes to a vendor.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "transferFrom" && context.tx.asset == "USDC" && context.tx.from in List::"vendors"
       && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("deed-seven")
@description("One piece of the deeds may go to vendors.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "safeTransferFrom" && context.tx.asset == "DEED" && context.tx.item == "7"
       && context.tx.to in List::"vendors" && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("deeds-are-lent")
@description("To vendors, but only the one that may go to them.")
permit (principal in Group::"payouts", action == Action::"sign_allowance", resource == Key::"hot")
when { context.allowance.method == "approve" && context.allowance.asset == "DEED"
       && context.allowance.spender in List::"vendors"
       && context.allowance.fee.lessThanOrEqual(decimal("0.05")) };

@id("no-other-deed-is-lent")
forbid (principal, action == Action::"sign_allowance", resource)
when { context.allowance.asset == "DEED" && context.allowance.item != "7" };

@id("vendor-sessions")
@description("A statement that a vendor's contract takes as a login. Not with hot: nobody knows how much of its limit that takes.")
permit (principal in Group::"payouts", action == Action::"sign_typed_data", resource == Key::"portal")
when { context.typed.chain == "eip155:1" && context.typed.domain == "Vendor" && context.typed.version == "1"
       && context.typed.contract == Address::"0x70997970c51812dc3a010c7d01b50e0d17dc79c8"
       && context.typed.primary == "Session" && context.typed.fields.contains("purpose=invoices") };

// Revoking the right to freeze or veto is time-locked. Grant it to several independently controlled clients.

@id("operators-stop-keys")
@description("One key of their own tenant at a time; \"all\" would be everything, of every tenant.")
permit (principal in Group::"operators", action in [Action::"freeze", Action::"unfreeze"], resource)
when { context.freeze.scope == "key" };

@id("operators-veto")
permit (principal in Group::"operators", action == Action::"veto_policy", resource == Key::"*");
