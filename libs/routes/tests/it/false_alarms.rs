//! The values of real checkouts pass the shipped route that has the most parameters, and hints carry no card number.

use crate::common::*;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use std::cell::Cell;
use tally_domain::Edition;
use tally_routes::{CardData, Route, parse_routes};

const CARD: &str = "(4[0-9]|5[1-5]|2[2-7]|6[025]|35)[0-9]{14}|3[47][0-9]{13}";

/// Browsers on desktops and phones, and inside apps. The last app adds a device ID.
const USER_AGENT: &str = concat!(
    r"Mozilla/5\.0 (\(Windows NT 10\.0; Win64; x64; rv:1[0-9]{2}\.0\) Gecko/20100101 Firefox/1[0-9]{2}\.0",
    r"|\(iPhone; CPU iPhone OS 1[5-8]_[0-7] like Mac OS X\) AppleWebKit/605\.1\.15 Mobile/15E148",
    r"|\(Linux; Android 1[0-6]; SM-A[0-9]{3}F Build/TP1A\.2[0-9]{5}\.0[0-9]{2}; wv\) AppleWebKit/537\.36",
    r" \(KHTML, like Gecko\) Chrome/1[0-9]{2}\.0\.[4-7][0-9]{3}\.[0-9]{2,3} Mobile Safari/537\.36)",
    r"( \[FBAN/FBIOS;FBAV/[0-9]{3}\.0\.0\.[0-9]{2}\.[0-9]{3};FBBV/[0-9]{9};FBRV/[0-9]{9}\]",
    r"| Instagram [0-9]{3}\.0\.0\.[0-9]{2}\.[0-9]{3} Android \(33/13; 450dpi; 1080x2[0-9]{3}; [0-9]{9}\)",
    r"| XWEB/[0-9]{7} MMWEBSDK/202[0-9]{5} MicroMessenger/8\.0\.[0-9]{2}\.[0-9]{4}\(0x2800[0-9]{4}\)",
    r"| ShopApp/[0-9]\.[0-9] \(\+https://app\.example; [0-9]{16}\))?",
);

const VALUES: [(&str, &str); 20] = [
    ("reference", "R[0-9]{1,19}(-[0-9])?|[0-9]{3}-[0-9]{7}-[0-9]{7}|[0-9a-f]{8}(-[0-9]{4}){3}-[0-9a-f]{12}"),
    ("shopper", "c(45|61|17)[0-9]{11,17}|cus_[0-9A-Za-z]{14}|[0-9a-f]{32}"),
    ("model", "CardOnFile"),
    ("expiry_month", "0[1-9]|1[0-2]"),
    ("expiry_year", "20[2-5][0-9]"),
    ("billing_street", "Rue du 8 Mai 1945|[0-9]{3,5} S [0-9]{3,4} W|c/o Zoë, PO Box [0-9]{3,6}|中山路[0-9]{3}弄"),
    ("billing_house", "[0-9]{1,5}([-/][0-9]{1,4}){0,2}"),
    ("billing_city", "'s-Hertogenbosch|Paris Cedex [0-9]{2}"),
    ("billing_postal_code", "[0-9]{5}(-[0-9]{3,4})?|[0-9]{4} [A-Z]{2}"),
    ("billing_state", "[A-Z]{2,3}"),
    ("billing_country", "[A-Z]{2}"),
    ("shopper_email", r"(mara[.+]?)?[0-9]{4,16}@(163|mail)\.example"),
    ("shopper_ip", r"(::ffff:)?(1?[1-9][0-9]\.){3}[1-9]|2[046]0[0-9](:[0-9]{3}[0-9a-f]){3}(:[0-9a-f]{4}){4}"),
    ("user_agent", USER_AGENT),
    ("accept_header", r"\*/\*|text/html,application/xml;q=0\.9,\*/\*;q=0\.8,application/signed-exchange;v=b3;q=0\.7"),
    ("language", "[a-z]{2}(-[A-Z]{2})?|es-419|zh-Hans-CN"),
    ("color_depth", "24|30|32|48"),
    ("screen_height", "[1-9][0-9]{2,3}"),
    ("screen_width", "[1-9][0-9]{2,3}"),
    ("time_zone_offset", "0|-?[1-7][0-9][05]"),
];

fn shipped_route() -> Route {
    let routes = include_str!("../../../../policy/examples/cards/routes.toml");
    let template = include_str!("../../../../policy/examples/cards/routes/adyen-pay-3ds.json");
    let table = routes.split("[[route]]").find(|table| table.contains("name = \"adyen-pay-3ds\"")).unwrap();
    parse_routes(&format!("[[route]]{table}"), Edition::NEWEST, |_| Some(template)).unwrap().remove(0)
}

#[test]
fn no_customer_is_mistaken_for_a_card() {
    const CASES: u32 = 1_000;
    let route = shipped_route();
    let matching = |pattern: &str| proptest::string::string_regex(pattern).unwrap();
    let texts: Vec<_> = VALUES.iter().map(|(_, pattern)| matching(pattern)).collect();
    let incomplete = Cell::new(0_u32);

    let mut runner = TestRunner::new(ProptestConfig { cases: CASES, ..seeded() });
    let outcome = runner.run(&(matching(CARD), texts), |(number, texts)| {
        let given: Values = VALUES.iter().map(|(name, _)| (*name).to_owned()).zip(texts).collect();
        let card = CardData { number: number.as_bytes(), ..card() };
        let call = call(amount(450, "EUR"), &given);
        route.check_no_free_url(&given).unwrap();
        let sent = body(&route, &card, &call).unwrap();
        incomplete.set(incomplete.get() + u32::from(given.values().any(|text| !sent.contains(text.as_str()))));

        // Processors quote the reference in their responses.
        assert!(is_returned(&tally_routes::Redactor::new(&card, &call), &given["reference"]));
        Ok(())
    });
    outcome.unwrap();
    assert!((1..CASES / 10).contains(&incomplete.get()), "{} requests lack a hint", incomplete.get());
}

#[test]
fn a_hint_that_would_be_refused_as_text_is_not_sent() {
    let template = "required={{h}}\noptional={{h?}}";
    let send = |kind: &str, text: &str| body(&route(kind, template), &card(), &call(None, &values(&[("h", text)])));
    for text in [
        NUMBER,
        "5555 5555 5555 4444",
        "2001:db8::4242:4242:4242:4242",
        "2223003122003222@students.example",
        // Its digits contain 400005 and 5556.
        "Chrome/140.0.0.0 Safari/537.36 [FBBV/715556201]",
    ] {
        assert!(send("h = 'text:80'", text).is_err(), "{text}");
        assert_eq!(send("h = 'hint:80'", text).unwrap(), "required=unknown");
    }
    assert_eq!(send("h = 'hint:80'", "192.0.2.1").unwrap(), "required=192.0.2.1&optional=192.0.2.1");
}

#[test]
fn a_hint_has_the_other_checks_of_a_text() {
    let route = route("h = 'hint:20'", "a={{h}}");
    for text in ["", "a\nb", &"a".repeat(21)] {
        assert!(route.check_values(&values(&[("h", text)])).is_err(), "{text}");
    }
    assert!(route.check_values(&Values::new()).is_err());
    assert!(route.check_no_free_url(&values(&[("h", "https://a.example")])).is_err());
    assert_refused(parse(URL, "params.h = 'hint:20'", "return_url={{h}}"), "must not be free text");
    assert!(parse(URL, "params.h = 'hint:20'\nheaders.X = '{{h}}'", "a=1").is_err());
}

#[test]
fn a_refused_reference_passes_with_the_advised_prefix() {
    let check = |text: &str| route("r = 'text:80'", "a={{r}}").check_values(&values(&[("r", text)]));
    assert!(check("4242424242424242").unwrap_err().detail.contains("put a letter directly before it"));
    assert_eq!(check("r4242424242424242"), Ok(()));
}
