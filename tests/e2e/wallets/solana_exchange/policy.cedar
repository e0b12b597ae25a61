
@id("withdrawals")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"solana")
when { context.tx.method == "transfer" && context.tx.to in List::"vendors" && context.tx.network_fee_units <= 10000 };

@id("housekeeping")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"solana")
when { ["consolidate", "sponsor", "create-account", "create-nonce-account"].contains(context.tx.method)
       && context.tx.units <= 300000 };

@id("program-addresses") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"solana")
when { context.tx.to_program };

@id("sweeps")
permit (principal in Group::"payouts", action == Action::"consolidate", resource == Key::"solana");

@id("funding")
permit (principal in Group::"payouts", action == Action::"fund_deposit", resource == Key::"solana")
when { context.tx.asset == "SOL" && context.tx.from_path == "m" };

@id("staking")
permit (principal in Group::"payouts", action == Action::"sign_opaque", resource == Key::"solana")
when { ["System.CreateAccountWithSeed", "Stake.Initialize", "Stake.Withdraw"].containsAll(context.opaque.instructions) };

@id("other-staking") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign_opaque", resource == Key::"solana")
when { context.opaque.to == Address::"Stake11111111111111111111111111111111111111" };
