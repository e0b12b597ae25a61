// Bitcoin and Solana. Units are satoshis, lamports, or millionths of a USDC.

@id("btc-small")
@description("Up to 0.1 BTC in one transaction, however it is split among vendors.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"btc")
when { context.tx.method == "transfer" && context.tx.to in List::"vendors"
       && context.tx.total_units <= 10000000 && context.tx.fee_rate <= 200 };

@id("btc-large") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"btc")
when { context.tx.method == "transfer" && context.tx.to in List::"vendors" && context.tx.fee_rate <= 200 };

@id("btc-consolidate")
@description("Small coins are joined while fees are low.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"btc")
when { context.tx.method == "consolidate" && context.tx.fee_rate <= 20 };

@id("rehearsals")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"rehearsal")
when { context.tx.asset == "sBTC" && context.tx.fee_rate <= 200 };

@id("usdc-small")
@description("The fee has room for the rent of one new token account.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"sol")
when { context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.total_units <= 1000000000 && context.tx.fee_units <= 3000000 };

@id("usdc-large") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"sol")
when { context.tx.asset == "USDC" && context.tx.to in List::"vendors" && context.tx.fee_units <= 3000000 };

@id("sol-upkeep")
@description("Sweeps of deposits, and nonce accounts for the payments that wait.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"sol")
when { ["consolidate", "create-nonce-account", "cancel-nonce"].contains(context.tx.method)
       && context.tx.total_units <= 1500000 && context.tx.fee_units <= 3000000 };

@id("proofs-of-address")
permit (principal in Group::"payouts", action == Action::"sign_message", resource)
when { (resource == Key::"btc" || resource == Key::"sol") && context.message.text };
