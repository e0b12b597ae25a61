// Small daytime payouts in USDC to known vendors. The fee, in the native coin, is also capped. Otherwise a faulty
// or compromised client could spend the key's balance on fees.

@id("payouts-small")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("payouts-gas")
@description("Coins for fees of the vendors' own wallets; their own fee is bounded more tightly.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.asset == "ETH" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("0.05")) }
unless { context.tx.fee.greaterThan(decimal("0.01")) };

@id("no-night-payouts")
forbid (principal, action == Action::"sign", resource == Key::"hot") when { context.now.hour < 6 };

@id("receipts")
permit (principal in Group::"payouts", action == Action::"sign_message", resource == Key::"receipts")
when { context.message.text && context.message.bytes <= 1024 };

@id("operators-make-keys")
permit (principal in Group::"operators", action == Action::"create_key", resource)
when { context.spec.t >= 2 && context.spec.n <= 5 };
