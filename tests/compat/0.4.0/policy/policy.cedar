@id("payouts-small")
permit (principal in Group::"payouts", action == Action::"sign", resource)
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("1000")) };

@id("messages")
permit (principal in Group::"payouts", action == Action::"sign_message", resource)
unless { resource == Key::"board" || resource == Key::"seal" };

@id("minutes") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"sign_message", resource)
when { resource == Key::"board" || resource == Key::"seal" };

@id("payouts-large") @approvals("1 of treasury, 1 of risk")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"cold")
when { context.tx.method == "transfer" && context.tx.asset == "USDC" && context.tx.to in List::"vendors"
       && context.tx.amount.lessThanOrEqual(decimal("500000")) };

@id("make-keys")
permit (principal in Group::"operators", action == Action::"create_key", resource);

@id("vendors-collect")
permit (principal in Group::"payouts", action == Action::"sign_allowance", resource)
when { context.allowance.asset == "USDC" && context.allowance.spender in List::"vendors"
       && context.allowance.amount.lessThanOrEqual(decimal("1000")) };

@id("vendors-collect-large") @approvals("1 of treasury")
permit (principal in Group::"payouts", action == Action::"sign_allowance", resource == Key::"cold")
when { context.allowance.asset == "USDC" && context.allowance.spender in List::"vendors"
       && context.allowance.amount.lessThanOrEqual(decimal("5000")) };

@id("mail")
permit (principal in Group::"payouts", action == Action::"sign_typed_data", resource)
when { context.typed.domain == "Ether Mail" && context.typed.chain == "eip155:1" && context.typed.primary == "Mail" };

@id("suppliers")
permit (principal in Group::"payouts", action == Action::"sign_payment", resource)
when { context.payment.currency == "EUR" && context.payment.total.lessThanOrEqual(decimal("100000")) };

@id("raw")
permit (principal in Group::"payouts", action == Action::"sign_raw", resource == Key::"root");

@id("vaults")
permit (principal in Group::"payouts",
        action in [Action::"generate_data_key", Action::"wrap", Action::"unwrap", Action::"rewrap"], resource)
when { context.wrap.context.contains("app=ledger") };

@id("make-keks")
permit (principal in Group::"operators", action == Action::"create_kek", resource);

@id("change-keks")
permit (principal in Group::"operators", action == Action::"change_kek", resource);

@id("stop")
permit (principal in Group::"operators", action == Action::"freeze", resource);

@id("go-on")
permit (principal in Group::"operators", action == Action::"unfreeze", resource);

@id("cards")
permit (principal in Group::"payouts",
        action in [Action::"tokenize", Action::"search_token", Action::"show_token", Action::"suspend_token",
                   Action::"resume_token", Action::"delete_token"], resource);

@id("refunds")
permit (principal in Group::"payouts", action == Action::"reveal", resource)
when { context.token.purpose == "refund" && context.token.rows <= 1000 };

@id("support")
permit (principal in Group::"payouts", action == Action::"reveal", resource)
when { context.token.purpose == "support" && context.token.form != "full" };

@id("domains")
permit (principal in Group::"operators", action == Action::"manage_domain", resource);
@id("veto")
permit (principal in Group::"operators", action == Action::"veto_policy", resource);
