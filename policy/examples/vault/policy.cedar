// A reserve held in an ERC-4626 vault. Calls that no rule permits are denied, including `mint` and `redeem`.

@id("keep")
@description("Up to 5,000 into the vault, for the key itself.")
permit (principal in Group::"payouts", action == Action::"vault.deposit", resource == Key::"reserve")
when { context.tx.args.receiver in List::"own"
       && context.tx.args.assets.lessThanOrEqual(decimal("5000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("take-back")
@description("And out of it again, to the key itself.")
permit (principal in Group::"payouts", action == Action::"vault.withdraw", resource == Key::"reserve")
when { context.tx.args.owner in List::"own" && context.tx.args.receiver in List::"own"
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("no-night-calls")
@description("Of any function of any contract.")
forbid (principal, action in Action::"sign_call", resource) when { context.now.hour < 6 };
