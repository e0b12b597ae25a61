//! Routes and recipients in a bundle, and the rules and limits for `forward`, `export` and `update_card`.

use crate::common::bundle::*;
use crate::common::treasury::*;
use crate::split::with;
use tally_domain::token::{CardAmount, CardToken, ExportFacts, ForwardFacts};
use tally_domain::{ClientId, Currency, KeyName, RecipientName, RouteName};
use tally_policy::{
    Attestations, Decision, DecisionRequest, Direction, PolicyAction, Problem, approval_text, buckets, changes,
    charges, decide, is_restrictive,
};
use tally_policy_tools::{BundleSource, Case, split};

const PAY: &str = "routes/stripe-pay.form";

fn cards() -> Files {
    macro_rules! files {
        ($($path:literal),*) => {
            [$(($path.to_owned(), include_bytes!(concat!("../../examples/cards/", $path)).to_vec())),*]
        };
    }
    Files::from(files!(
        "assets.toml",
        "bundle.toml",
        "groups.toml",
        "limits.toml",
        "policy.cedar",
        "recipients.toml",
        "roster.toml",
        "routes.toml",
        "routes/adyen-pay.json",
        "routes/adyen-pay-3ds.json",
        "routes/adyen-pay-3ds-no-cvv.json",
        "routes/adyen-pay-saved.json",
        "routes/authorize-net-pay.json",
        "routes/braintree-payment-method.json",
        "routes/stripe-pay.form",
        "routes/stripe-pay-3ds.form",
        "routes/stripe-pay-3ds-no-cvv.form",
        "routes/stripe-pay-saved.form",
        "routes/stripe-payment-method.form",
        "routes/stripe-setup-3ds.form",
        "tests/cards.case.toml"
    ))
}

fn edited(path: &str, from: &str, to: &str) -> Files {
    with(&cards(), &[(path, from, to)])
}

#[track_caller]
fn assert_refused(files: &Files, words: &str) {
    let message = load_error(files).to_string();
    assert!(message.contains(words), "`{message}` does not say `{words}`");
}

fn ask<T>(client: &str, domain: &str, action: PolicyAction<'_>, f: impl FnOnce(&DecisionRequest<'_>) -> T) -> T {
    let client = ClientId::parse(client).unwrap();
    let key = KeyName::parse(domain).unwrap();
    f(&DecisionRequest { client: &client, key: &key, action, attestations: Attestations::None, ask_approval: false })
}

/// The shop's request to charge 12.50 EUR.
fn forward<T>(domain: &str, route: &str, token: &str, f: impl FnOnce(&DecisionRequest<'_>) -> T) -> T {
    let route = RouteName::parse(route).unwrap();
    let token = CardToken::parse(token).unwrap();
    let amount = CardAmount::new(1_250, Currency::parse("EUR").unwrap());
    ask("shop", domain, PolicyAction::Forward(ForwardFacts::new(&route, &token, amount)), f)
}

fn export<T>(domain: &str, f: impl FnOnce(&DecisionRequest<'_>) -> T) -> T {
    let recipient = RecipientName::parse("next-vault").unwrap();
    ask("operator", domain, PolicyAction::Export(ExportFacts::new(&recipient, 20)), f)
}

#[test]
fn the_example_passes_its_cases_without_warnings() {
    let bundle = bundle(&cards());
    assert_eq!(bundle.warnings(), []);
    let cases = Case::load_all(&bundle, &cards()).unwrap();
    assert_eq!(cases.len(), 23);
    for report in cases.iter().map(|case| case.run(&bundle)) {
        assert_eq!(report.mismatch, None, "{}: {}", report.name, report.actual);
    }
}

#[test]
fn the_checkout_routes_need_the_cvv_and_their_twins_differ_only_in_that() {
    let bundle = bundle(&cards());
    let route = |name: &str| bundle.route(&RouteName::parse(name).unwrap()).unwrap();
    assert!(route("stripe-setup-3ds").needs_cvv());
    for name in ["stripe-pay-3ds", "adyen-pay-3ds"] {
        assert!(route(name).needs_cvv());
        let twin = route(&format!("{name}-no-cvv"));
        assert_eq!(twin.to_string(), route(name).to_string().replace("card.cvv", "card.cvv?"));
    }
}

#[test]
fn earlier_editions_accept_nothing_that_older_nodes_cannot_read() {
    let old = example_with("bundle.toml", "version = 1\nedition = 2");
    let limit = |fields: &str| format!("[[limit]]\nid = \"l\"\ncount = 1\nper = \"1h\"\n{fields}");
    let rule = |action: &str| format!("@id(\"r\") forbid (principal, action == Action::\"{action}\", resource);");
    for (path, text) in [
        ("routes.toml", String::new()),
        ("recipients.toml", String::new()),
        (PAY, "a=1".into()),
        ("policy.cedar", rule("forward")),
        ("policy.cedar", rule("export")),
        ("policy.cedar", rule("update_card")),
        ("limits.toml", limit("action = \"export\"")),
        ("limits.toml", limit("route = \"pay\"")),
        ("limits.toml", limit("by = [\"token\"]")),
    ] {
        assert_refused(&with(&old, &[(path, "", &text)]), "requires bundle edition 3");
    }
}

#[test]
fn rules_for_other_actions_still_load_and_permit_no_new_action() {
    // The forbid reads a record that `forward` and `export` lack.
    let rules = r#"
        @id("all") permit (principal, action in [Action::"tokenize", Action::"reveal", Action::"show_token"], resource);
        @id("rows") forbid (principal, action, resource is Domain)
        unless { action == Action::"manage_domain" || action == Action::"retire_key" } when { context.token.rows > 5 };"#;
    bundle(&with(&example_with("policy.cedar", rules), &[("bundle.toml", "", "edition = 2")]));
    let mut files = cards();
    files.insert("policy.cedar".into(), rules.into());
    let bundle = bundle(&files);
    let token = CardToken::parse("tok_1").unwrap();
    let is_denied = |request: &DecisionRequest<'_>| matches!(decide(&bundle, request, EVENING), Decision::Deny(_));
    assert!(forward("cards", "stripe-pay", "tok_1", is_denied));
    assert!(export("cards", is_denied));
    assert!(ask("shop", "cards", PolicyAction::UpdateCard(&token), is_denied));
}

#[test]
fn a_route_or_recipient_serves_only_its_own_domain() {
    let mut files = edited("recipients.toml", "rsa_exponent", "expires = \"2026-11-22T00:00:00Z\"\nrsa_exponent");
    let rules = r#"@id("f") permit (principal, action == Action::"forward", resource);
        @id("e") @approvals("1 of finance") permit (principal, action == Action::"export", resource);"#;
    files.insert("policy.cedar".into(), rules.into());
    let bundle = bundle(&files);
    let now = |request: &DecisionRequest<'_>| decide(&bundle, request, EVENING);
    assert_eq!(forward("cards", "stripe-pay", "tok_1", now), permit("f"));
    assert_eq!(
        denied(forward("other", "stripe-pay", "tok_1", now)).errors,
        ["token domain other has no route `stripe-pay`"]
    );
    assert!(denied(forward("cards", "stripe-payment-method", "tok_1", now)).errors[0].contains("`amount` is not"));
    assert!(matches!(export("cards", now), Decision::NeedsApproval(_)));
    assert!(denied(export("other", now)).errors[0].contains("no recipient"));
    assert!(denied(export("cards", |request| decide(&bundle, request, LAST_OF_NIGHT))).errors[0].contains("expired"));
}

#[test]
fn mistakes_name_their_file_and_line() {
    for (path, from, to, words) in [
        ("policy.cedar", "[\"stripe-pay\"", "[\"stripe-py\"", "there is no route `stripe-py`"),
        ("policy.cedar", "\"next-vault\"", "\"next\"", "there is no recipient `next`"),
        ("policy.cedar", "@approvals(\"2 of finance\")", "", "must have @approvals"),
        ("policy.cedar", "@id(\"collect\")", "@id(\"c\") @approvals(\"1 of finance\")", "cannot wait"),
        ("routes.toml", "https://api", "http://api", "routes.toml:10:7: the URL is not valid"),
        ("routes.toml", "\"stripe-pay\"", "“stripe-pay”", "routes.toml:7:8: there is a typographic quote"),
        (PAY, "{{currency:lower}}", "{{currency:small}}", "routes/stripe-pay.form:2:1: in `currency`"),
        ("routes/adyen-pay.json", "\"reference\"", "“reference”", "adyen-pay.json:3:3: there is a typographic"),
        ("recipients.toml", "BCCB", "BDCB", "not the fingerprint of the key"),
        ("recipients.toml", "65537", "3", "an odd number from 65537"),
        ("recipients.toml", "BCCB", "", "3072- to 8192-bit"),
        ("limits.toml", "route = \"stripe-", "route = \"x-", "there is no route"),
        ("limits.toml", "count = 100\n", "max = \"1\"\nasset = \"EUR\"\n", "not a currency in which a route charges"),
        ("limits.toml", "\"cards\"\nroute", "\"other\"\nroute", "another token domain"),
        ("limits.toml", "per = \"30d\"", "per = \"30d\"\nby = [\"token\"]", "with `action = \"forward\"`"),
    ] {
        assert_refused(&edited(path, from, to), words);
    }
}

#[test]
fn a_currency_without_a_limit_and_an_unused_template_are_warnings() {
    let problems = |files| bundle(&files).warnings().iter().map(|warning| warning.problem.clone()).collect::<Vec<_>>();
    let unlimited = Problem::UnlimitedCurrency { route: "stripe-pay".into(), currencies: "GBP".into() };
    assert_eq!(problems(edited("routes.toml", "\"USD\"", "\"USD\", \"GBP\"")), [unlimited]);
    assert_eq!(problems(edited("routes/old.json", "", "{}")), [Problem::UnusedTemplate]);
}

#[test]
fn every_matching_limit_is_charged() {
    let limit = |fields: &str| {
        let mut files = cards();
        files.insert("limits.toml".into(), format!("[[limit]]\nid = \"l\"\nper = \"1h\"\n{fields}").into());
        bundle(&files)
    };
    for (fields, by_forward, by_export) in [
        ("count = 50", 1, 20),
        ("count = 50\ndomain = \"cards\"", 1, 20),
        ("count = 50\ndomain = \"other\"", 0, 0),
        ("count = 50\nkey = \"cards\"", 0, 0),
        ("count = 50\naction = \"reveal\"", 0, 0),
        ("count = 50\nroute = \"stripe-pay\"", 1, 0),
        ("count = 50\nroute = \"adyen-pay\"", 0, 0),
        ("max = \"50\"\nasset = \"EUR\"", 1_250, 0),
        ("max = \"50\"\nasset = \"EUR\"\ndomain = \"cards\"", 1_250, 0),
        ("max = \"50\"\nasset = \"EUR\"\naction = \"sign_payment\"", 0, 0),
        ("max = \"50\"\nasset = \"USD\"", 0, 0),
    ] {
        let bundle = limit(fields);
        let sum = |r: &DecisionRequest<'_>| charges(&bundle, r).unwrap().iter().map(|c| c.amount).sum::<u128>();
        assert_eq!(
            (forward("cards", "stripe-pay", "t", sum), export("cards", sum)),
            (by_forward, by_export),
            "{fields}"
        );
    }
    let bundle =
        limit("count = 5\naction = \"forward\"\nby = [\"token\", \"route\", \"client\", \"asset\", \"domain\"]");
    let [one, other] =
        ["tok_1", "tok_2"].map(|token| forward("cards", "adyen-pay", token, |r| buckets(&bundle, r).remove(0)));
    assert!(one.by.iter().map(|(_, value)| value).eq(["cards", "shop", "EUR", "adyen-pay", "tok_1"]));
    assert_ne!(one.bucket, other.bucket);
}

#[test]
fn approvers_sign_the_destination() {
    let of_forward = |files| forward("cards", "stripe-pay", "tok_1", |r| approval_text(&bundle(&files), r).text);
    let text = of_forward(cards());
    let expected = "client shop asks to forward a card of token domain cards\namount 12.50 EUR, token tok_1\n\
                    route stripe-pay to https://api.stripe.com/v1/payment_intents\nroute digest ";
    assert!(text.starts_with(expected), "{text}");
    assert_ne!(of_forward(edited(PAY, "confirm=true", "confirm=false")), text);
    assert_ne!(of_forward(edited("routes.toml", "\"/status\"", "\"/description\"")), text);
    assert_eq!(of_forward(edited(PAY, "", "# A comment")), text);
    let expected = "client operator asks to export all cards of token domain cards\nup to 20 cards\n\
                    to recipient next-vault, encrypted to OpenPGP key 9B3888777683A3D3C8DAA15C4479B56C9F8A7743";
    assert_eq!(export("cards", |request| approval_text(&bundle(&cards()), request).text), expected);
}

/// The example with a route and a recipient that no rule names, and a limit on that route.
fn with_spares() -> Files {
    let route = "[[route]]\nname = \"spare\"\ndomain = \"cards\"\nprocessor = \"p\"\nurl = \"https://spare.example/\"\n\
                 body = \"routes/spare.form\"\n[route.response]\nid = \"/id\"\n\n[[route]]";
    let limit = "[[limit]]\nid = \"spare\"\nroute = \"spare\"\ncount = 1\nper = \"1h\"";
    let recipient = text(&cards(), "recipients.toml").replace("next-vault", "spare");
    with(
        &cards(),
        &[
            ("routes.toml", "[[route]]", route),
            ("routes/spare.form", "", "n={{card.number}}"),
            ("limits.toml", "", limit),
            ("recipients.toml", "", &recipient),
        ],
    )
}

#[test]
fn only_removing_a_destination_is_restrictive() {
    let plain = bundle(&cards());
    let more = bundle(&with_spares());
    assert!(is_restrictive(&changes(&more, &plain)));
    let added = changes(&plain, &more).into_iter().filter(|change| change.direction == Direction::Permissive);
    let expected = [
        "routes.toml spare: a route is added: cards of token domain cards go to https://spare.example/",
        "recipients.toml spare: a recipient is added: exports are encrypted to OpenPGP key \
         9B3888777683A3D3C8DAA15C4479B56C9F8A7743 for token domain cards",
    ];
    assert_eq!(added.map(|change| change.to_string()).collect::<Vec<_>>(), expected);
    for (path, from, to) in [
        (PAY, "confirm=true", "confirm=false"),
        ("routes.toml", "2024-06-20", "2024-04-10"),
        ("routes.toml", "text:80", "text:79"),
        ("routes.toml", "ignores_idempotency_key = true", ""),
        ("routes.toml", "hint:45", "text:45"),
        ("routes.toml", "processor = \"stripe\"", "processor = \"adyen\""),
        ("recipients.toml", "domain = \"cards\"", "domain = \"other\""),
    ] {
        let [change] = changes(&plain, &bundle(&edited(path, from, to))).try_into().unwrap();
        assert!(change.direction == Direction::Permissive && change.before != change.after, "{change}");
    }
    assert_eq!(changes(&plain, &bundle(&edited("routes/adyen-pay.json", "{\n", "{\r\n\r\n"))), []);
}

#[test]
fn a_split_removes_destinations_before_the_time_lock() {
    let old_files = with_spares();
    let new_files =
        with(&cards(), &[(PAY, "confirm=true", "confirm=false"), ("bundle.toml", "version = 1", "version = 2")]);
    let old = bundle(&old_files);
    let new = bundle(&new_files);
    let found =
        split(BundleSource { bundle: &old, files: &old_files }, BundleSource { bundle: &new, files: &new_files });
    let first = found.pair.unwrap().first;
    assert_eq!(changes(&bundle(&cards()), &first), []);
    assert_eq!(first.warnings(), []);
}

#[test]
fn a_limit_in_one_currency_counts_forwards_in_all_currencies() {
    let mut files = edited("prices.toml", "", "currency = 'USD'\nas_of = '2026-11-01'\nprices.EUR = '1.08'");
    let limit = crate::common::exchange::limit("total", "action = 'forward'\ncurrency = 'USD'\nmax = '100'");
    files.insert("limits.toml".into(), limit.into());
    let bundle = bundle(&files);
    assert_eq!(bundle.warnings(), []);
    assert_eq!(
        forward("cards", "stripe-pay", "tok_1", |request| charges(&bundle, request)).unwrap()[0].amount,
        13_500_000
    );
}

#[test]
fn forward_has_the_value_of_its_amount() {
    let mut files = crate::values::priced(cards(), "EUR = '1.08'");
    files.insert("bundle.toml".into(), cards()["bundle.toml"].clone());
    let policy = r#"@id("exact") permit (principal, action == Action::"forward", resource)
        when { context.value.amount == decimal("13.5") };"#;
    files.insert("policy.cedar".into(), policy.into());
    let decision = forward("cards", "stripe-pay", "tok_1", |request| decide(&bundle(&files), request, EVENING));
    assert_eq!(decision, permit("exact"));
}
