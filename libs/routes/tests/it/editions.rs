//! Editions 3 and 4 accept and refuse exactly the routes that nodes of versions 0.3 and 0.4 do.

use crate::common::*;
use std::collections::BTreeSet;
use tally_domain::Edition;

#[test]
fn each_newer_feature_needs_edition_4() {
    for (url, settings, template) in [
        (URL, "response.a = '/a'\nlong_field = { name = 'a', max_bytes = 4096 }", "a=1"),
        (URL, "response_format = 'json'", "a=1"),
        (URL, "headers.content-TYPE = 'application/json'", r#"{"a":1}"#),
        (URL, "headers.X = '{{p}}'\nparams.p = ['a']", "a={{p}}"),
        ("https://pay.example/{{p}}", "params.p = ['a']", "a={{p}}"),
        (URL, "params.p = 'text:1-9'", "a={{p}}"),
        (URL, "", "a={{processor.secret}}"),
        (URL, "", "a={{card.transaction_link_id?}}"),
        (URL, "", "a={{card.expiry:MM/YY}}"),
        (URL, "", "a={b{c}}"),
        (URL, "", "a={{'b'}}"),
    ] {
        parse(url, settings, template).unwrap();
        assert_refused(parse_in(Edition::Three, url, settings, template), "requires bundle edition 4");
    }
}

#[test]
fn hints_and_ignored_idempotency_keys_need_edition_5() {
    for (settings, template) in [
        ("params.p = 'hint:9'", "a={{p}}"),
        ("ignores_idempotency_key = true", "a=1"),
        ("ignores_idempotency_key = false", "a=1"),
    ] {
        assert_eq!(parse(URL, settings, template).unwrap().ignores_idempotency_key(), settings.ends_with("true"));
        assert_refused(parse_in(Edition::Four, URL, settings, template), "requires bundle edition 5");
    }
}

#[test]
fn only_edition_4_has_the_stricter_checks() {
    let names = ["callback", "successURL2", "url_ok", "redirect_uris", "returnTo", "cancelLink", "urls[ok]", "origin"];
    let nested = r#"{"links": [{"ok": "{{card.holder}}"}]}"#.to_owned();
    for template in names.map(|name| name.to_owned() + "={{card.holder}}").iter().chain([&nested]) {
        parse_in(Edition::Three, URL, "", template).unwrap();
        assert_refused(parse(URL, "", template), "must not be free text");
    }
    parse_in(Edition::Three, URL, "", "a={card.number}").unwrap();
    for name in ["transactionLinkId", "return_reason", "security", "hourly", "original_id"] {
        let template = name.to_owned() + "={{card.holder}}";
        assert_eq!(parse_in(Edition::Three, URL, "", &template).unwrap(), route("", &template));
    }
}

#[test]
fn the_digest_covers_each_newer_setting() {
    let settings = [
        "params.p = 'text:9'",
        "params.p = 'text:2-9'",
        "params.p = 'hint:9'",
        "params.p = 'text:9'\nignores_idempotency_key = true",
        "params.p = 'text:9'\nresponse_format = 'form'",
        "params.p = 'text:9'\nheaders.Content-Type = 'text/json'",
        "params.p = 'text:9'\nlong_field = { name = 'a', max_bytes = 4096 }",
        "params.p = 'text:9'\nlong_field = { name = 'a', max_bytes = 4097 }",
    ];
    let digest = |one| parse(URL, &format!("response.a = '/a'\n{one}"), r#"{"a": "{{p}}"}"#).unwrap().digest().0;
    assert_eq!(BTreeSet::from(settings.map(digest)).len(), settings.len());
}
