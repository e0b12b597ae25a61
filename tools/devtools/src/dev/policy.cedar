// Requests that no rule permits are denied. The fee is the transaction's maximum fee, in ETH.

@id("payouts-small")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("payouts-large") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("4000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("eth-small")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "transfer" && context.tx.asset == "ETH" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("0.5"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("payouts-cancel")
@description("An empty transaction to the key itself takes the place of one that is stuck.")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"hot")
when { context.tx.method == "cancel-nonce" && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("imported-payouts")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"imported")
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

// The key `retail` may pay any address, if the risk provider in sources.toml gives the payment a low score.

@id("retail-payouts")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"retail")
when { context.tx.method == "transfer" && context.tx.asset == "USDC"
       && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("retail-risk")
forbid (principal, action == Action::"sign", resource == Key::"retail")
when { context.risk.score > 70 };

// The key `watched` follows the verdicts of the provider that `tally dev up --risk-provider` runs.

@id("watched-usual")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"watched")
when { context.behaviour.verdict == "usual" && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("watched-approved") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"watched")
when { context.tx.fee.lessThanOrEqual(decimal("0.5"))
       && (context.tx.to in List::"vendors" || context.tx.fee.lessThanOrEqual(decimal("0.05"))) };

@id("watched-lookalikes")
forbid (principal, action == Action::"sign", resource == Key::"watched")
when { context.behaviour.verdict == "lookalike" };

// Units are satoshis, lamports, or millionths of a USDC.

@id("bitcoin-payouts")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"btc")
when { context.tx.method == "transfer" && context.tx.to in List::"vendors"
       && context.tx.total_units <= 10000000 && context.tx.fee_rate <= 200 };

@id("bitcoin-consolidations")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"btc")
when { context.tx.method == "consolidate" && context.tx.fee_rate <= 20 };

@id("solana-small")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"sol")
when { context.tx.method == "transfer" && context.tx.to in List::"vendors"
       && context.tx.total_units <= 1000000000 && context.tx.fee_units <= 5000000 };

@id("solana-large") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"sol")
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.total_units <= 4000000000 && context.tx.fee_units <= 5000000 };

@id("solana-upkeep")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"sol")
when { ["consolidate", "create-nonce-account", "cancel-nonce"].contains(context.tx.method)
       && context.tx.total_units <= 2000000 && context.tx.fee_units <= 5000000 };

@id("rehearsals")
permit (principal in Group::"payouts", action == Action::"sign", resource)
when { (resource == Key::"btc-regtest" || resource == Key::"sol-devnet") && context.tx.fee_units <= 5000000 };

// The keys `exchange` and `tron` give each customer a deposit address. wallets.toml declares the paths.

@id("exchange-gas")
permit (principal in Group::"payouts", action == Action::"fund_deposit", resource == Key::"exchange")
when { context.tx.asset == "ETH" && context.tx.amount.lessThanOrEqual(decimal("0.01"))
       && context.tx.from_path == "m" && context.tx.to_path like "m/0/*"
       && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("exchange-sweeps")
permit (principal in Group::"payouts", action == Action::"consolidate", resource == Key::"exchange")
when { context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("exchange-withdrawals")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"exchange")
when { context.tx.from_path == "m" && context.tx.asset == "USDC"
       && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.fee.lessThanOrEqual(decimal("0.5")) };

@id("exchange-large-withdrawals") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"exchange")
when { ["m", "m/9/0", "m/9/1"].contains(context.tx.from_path) && context.tx.asset == "USDC"
       && context.tx.fee.lessThanOrEqual(decimal("0.5")) };

@id("exchange-approval-funding")
permit (principal in Group::"payouts", action == Action::"fund_deposit", resource == Key::"exchange")
when { ["m/9/0", "m/9/1"].contains(context.tx.to_path) && context.tx.from_path == "m"
       && ["USDC", "ETH"].contains(context.tx.asset) && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("exchange-fillers")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"exchange")
when { context.tx.method == "cancel-nonce" && context.tx.fee.lessThanOrEqual(decimal("0.05")) };

@id("exchange-allowance")
permit (principal in Group::"payouts", action == Action::"sign_allowance", resource == Key::"exchange")
when { context.allowance.spender == Address::"0xd152f549545093347a162dce210e7293f1452150"
       && context.allowance.asset == "USDC" && context.allowance.amount.lessThanOrEqual(decimal("50000"))
       && context.allowance.fee.lessThanOrEqual(decimal("0.05")) };

@id("tron-gas")
permit (principal in Group::"payouts", action == Action::"fund_deposit", resource == Key::"tron")
when { context.tx.asset == "TRX" && context.tx.amount.lessThanOrEqual(decimal("50"))
       && context.tx.fee.lessThanOrEqual(decimal("5")) };

@id("tron-energy")
permit (principal in Group::"payouts", action == Action::"delegate_resource", resource == Key::"tron")
when { context.delegation.lock_blocks == 0 };

@id("tron-sweeps")
permit (principal in Group::"payouts", action == Action::"consolidate", resource == Key::"tron")
when { context.tx.fee.lessThanOrEqual(decimal("50")) };

@id("tron-withdrawals")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"tron")
when { context.tx.from_path == "m" && context.tx.amount.lessThanOrEqual(decimal("1000"))
       && context.tx.asset == "USDT" && context.tx.fee.lessThanOrEqual(decimal("50")) };

@id("proofs-of-address")
permit (principal in Group::"payouts", action in [Action::"sign_message", Action::"sign_bip137"], resource)
when { (resource == Key::"btc" || resource == Key::"sol") && context.message.text };

@id("proofs-of-reserves")
permit (principal in Group::"payouts", action == Action::"prove_reserves", resource);

@id("ceremony-trials")
permit (principal, action == Action::"sign_trial", resource);

@id("messages")
permit (principal in Group::"payouts", action == Action::"sign_message", resource == Key::"fast");

@id("bitcoin-messages")
permit (principal in Group::"payouts", action == Action::"sign_message", resource == Key::"tap");

@id("digests")
permit (principal in Group::"payouts", action == Action::"sign_raw", resource == Key::"spend");

@id("payroll")
permit (principal in Group::"payouts", action == Action::"sign_payment", resource == Key::"bank")
when { context.payment.currency == "EUR" && context.payment.amount.lessThanOrEqual(decimal("10000")) };

@id("tokens")
permit (principal in Group::"payouts", action == Action::"sign_message", resource == Key::"jwt")
when { context.message.text && context.message.bytes <= 4096 };

@id("service-tokens")
permit (principal in Group::"payouts", action == Action::"sign_jwt", resource == Key::"service-tokens")
when { context.jwt.iss == "https://auth.example.com" && context.jwt.aud == ["ledger"]
       && context.jwt.sub like "svc-*" && context.jwt.lifetime_seconds <= 900
       && ["scope"].containsAll(context.jwt.claims) };

// Standard tools use these keys through the agent's transit API and the PKCS#11 module.

@id("release-key")
permit (principal in Group::"payouts", action == Action::"sign_raw", resource == Key::"release-key");

@id("secrets-kek")
permit (principal in Group::"payouts",
        action in [Action::"generate_data_key", Action::"wrap", Action::"unwrap", Action::"rewrap"],
        resource == Key::"secrets-kek");

@id("ca-signs")
permit (principal in Group::"payouts", action == Action::"sign_raw", resource == Key::"ca");

@id("operators-create-keys")
permit (principal in Group::"operators", action == Action::"create_key", resource);

@id("operators-import-keys")
permit (principal in Group::"operators", action in [Action::"import_key", Action::"import_hsm_key"], resource);

@id("operators-change-shares")
permit (principal in Group::"operators", action in [Action::"refresh_key", Action::"repair_key", Action::"reshare_key"], resource);

@id("operators-retire-keys")
permit (principal in Group::"operators", action == Action::"retire_key", resource);

@id("operators-destroy-keys")
@approvals("2 of treasury")
permit (principal in Group::"operators", action == Action::"destroy_key", resource);

@id("vault-keys")
permit (principal in Group::"payouts",
        action in [Action::"generate_data_key", Action::"wrap", Action::"unwrap", Action::"rewrap"],
        resource == Key::"vault")
when { context.wrap.context.contains("app=demo") && context.wrap.bytes <= 64 };

@id("operators-create-keks")
permit (principal in Group::"operators", action == Action::"create_kek", resource);

@id("operators-change-keks")
permit (principal in Group::"operators", action == Action::"change_kek", resource)
when { context.kek.change != "destroy" || context.kek.delay_hours >= 24 };

@id("keep-cards")
permit (principal in Group::"payouts",
        action in [Action::"tokenize", Action::"search_token", Action::"show_token", Action::"suspend_token",
                   Action::"resume_token", Action::"delete_token", Action::"update_card", Action::"list_tokens"],
        resource == Domain::"cards");

@id("cards-for-refunds")
permit (principal in Group::"payouts", action == Action::"reveal", resource == Domain::"cards")
when { context.token.purpose == "refund" && context.token.rows <= 1000000 };

@id("cards-for-support")
permit (principal in Group::"payouts", action == Action::"reveal", resource == Domain::"cards")
when { context.token.purpose == "support" && context.token.form != "full" };

@id("operators-manage-domains")
permit (principal in Group::"operators", action == Action::"manage_domain", resource);

// "all" covers every tenant. If there are several tenants, grant it only to clients that all of them trust.

@id("operators-freeze")
permit (principal in Group::"operators", action == Action::"freeze", resource)
when { ["key", "all"].contains(context.freeze.scope) };

@id("operators-unfreeze")
permit (principal in Group::"operators", action == Action::"unfreeze", resource)
when { ["key", "all"].contains(context.freeze.scope) };

@id("operators-veto")
permit (principal in Group::"operators", action == Action::"veto_policy", resource == Key::"*");

// `tally reconcile` freezes a key that was used outside the cluster. It must never be able to unfreeze.

@id("reconcilers-freeze")
permit (principal in Group::"reconcilers", action == Action::"freeze", resource)
when { context.freeze.scope == "key" };
