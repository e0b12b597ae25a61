// No rule permits `reveal`: a card number leaves the vault only through a route or in an export.

@id("collect")
@description("The collector stores the cards that customers enter.")
permit (principal == Client::"collector",
        action in [Action::"tokenize", Action::"show_token", Action::"update_card"], resource == Domain::"cards");

@id("saved-cards")
@description("The shop lists, shows and removes saved cards, and stores the IDs of their first payments.")
permit (principal == Client::"shop",
        action in [Action::"list_tokens", Action::"show_token", Action::"update_card", Action::"delete_token"],
        resource == Domain::"cards");

@id("charge-small")
permit (principal == Client::"shop", action == Action::"forward", resource == Domain::"cards")
when { ["stripe-pay", "stripe-pay-3ds", "stripe-pay-saved", "adyen-pay", "adyen-pay-3ds", "adyen-pay-saved",
        "authorize-net-pay"].contains(context.forward.route) }
when { context.forward.amount.lessThanOrEqual(decimal("500")) };

@id("charge-large")
@description("A larger charge of a saved card needs an approval. A CVV would expire while the request waits.")
@approvals("1 of finance")
permit (principal == Client::"shop", action == Action::"forward", resource == Domain::"cards")
when { ["stripe-pay-saved", "adyen-pay-saved"].contains(context.forward.route) };

@id("check-at-stripe")
@description("The shop saves a card without charging it. No amount limit covers the later charges of a payment method.")
permit (principal == Client::"shop", action == Action::"forward", resource == Domain::"cards")
when { context.forward.route == "stripe-setup-3ds" };

@id("copy-to-stripe")
@description("No amount limit covers the later charges of a payment method. Delete this rule if stripe-pay suffices.")
permit (principal == Client::"shop", action == Action::"forward", resource == Domain::"cards")
when { context.forward.route == "stripe-payment-method" };

@id("copy-to-braintree")
@description("No amount limit covers the later charges of a payment method.")
permit (principal == Client::"shop", action == Action::"forward", resource == Domain::"cards")
when { context.forward.route == "braintree-payment-method" };

@id("manage")
permit (principal == Client::"operator", action == Action::"manage_domain", resource == Domain::"cards");

@id("export")
@approvals("2 of finance")
permit (principal == Client::"operator", action == Action::"export", resource == Domain::"cards")
when { context.export.recipient == "next-vault" };

@id("emergency")
permit (principal == Client::"operator",
        action in [Action::"freeze", Action::"unfreeze", Action::"veto_policy"], resource);
