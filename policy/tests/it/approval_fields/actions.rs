//! Samples of the requests that can need approval and sign nothing. The text of an import is written by the signer.

use super::Sample;
use crate::common::content::{Shown, bytes, number, plain};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use tally_domain::key::change::{ChangeFacts, Holders, ShareChange, ShareChangeParams};
use tally_domain::key::end::{KeyFacts, KeyRetirement, KeyShape};
use tally_domain::token::{Brand, CardAmount, CardToken, DomainFacts, ExportFacts, ForwardFacts, Reuse, TokenFacts};
use tally_domain::{
    Action, Currency, Epoch, ExactHsmKeySpec, ExactHsmScheme, ExactPurpose, FreezeId, FreezeName, KekChange, KekNumber,
    KeySpec, NodeName, Purpose, RecipientName, RouteName, Scheme, Scope, Threshold,
};
use tally_policy::{Bundle, ClientText, DomainDetail, PolicyAction};

pub(super) fn all() -> Vec<Sample> {
    [keys(), keks(), cards()].into_iter().flatten().collect()
}

fn show(bundle: &Bundle, action: PolicyAction<'_>) -> Option<Shown> {
    Some(Shown::of(bundle, action, &ClientText::default()))
}

fn node(name: &Value) -> NodeName {
    NodeName::parse(&plain(name)).unwrap()
}

fn spec(fields: &Value) -> KeySpec {
    KeySpec {
        scheme: Scheme::parse(&plain(&fields["scheme"])).unwrap(),
        purpose: Purpose::parse(&plain(&fields["purpose"])).unwrap(),
        threshold: Threshold::new(number(&fields["t"]), number(&fields["n"])).unwrap(),
    }
}

fn key(fields: &Value) -> KeyFacts {
    KeyFacts { shape: KeyShape::Threshold(spec(fields)), public_key: bytes(&fields["publicKey"]), evm_address: None }
}

fn keys() -> Vec<Sample> {
    let new_key = json!({ "scheme": "ecdsa-secp256k1", "purpose": "transaction", "t": 3, "n": 4 });
    let mut old_key = new_key.clone();
    old_key["publicKey"] = "0x0211".into();
    let in_hsm = json!({ "scheme": "ecdsa-secp256k1", "purpose": "transaction", "home": "node-1" });
    let reshare = json!({ "key": old_key, "epoch": 1, "t": 2, "nodes": ["node-5", "node-6", "node-7"] });
    let freeze = json!({ "by": "node-1", "id": format!("0x{}", "11".repeat(16)) });
    vec![
        Sample::new("new key", new_key, |bundle, fields| show(bundle, PolicyAction::CreateKey(&spec(fields)))),
        Sample::new("new HSM key", in_hsm, |bundle, fields| {
            let scheme = ExactHsmScheme::parse(&plain(&fields["scheme"])).unwrap();
            let purpose = ExactPurpose::parse(&plain(&fields["purpose"])).unwrap();
            let spec = ExactHsmKeySpec::new(scheme, purpose, node(&fields["home"])).ok()?;
            show(bundle, PolicyAction::CreateHsmKey(&spec))
        }),
        Sample::new("end of a key", json!({ "key": old_key, "destroy": false }), |bundle, fields| {
            let stage = if fields["destroy"] == true { KeyRetirement::Destroy } else { KeyRetirement::Retire };
            show(bundle, PolicyAction::RetireKey(stage, &key(&fields["key"])))
        }),
        Sample::new("reshare", reshare, |bundle, fields| {
            let nodes: Vec<_> = fields["nodes"].as_array().unwrap().iter().map(node).collect();
            let change = ShareChange::Reshare { t: number(&fields["t"]), nodes: nodes.iter().cloned().collect() };
            let facts = ChangeFacts {
                params: ShareChangeParams { from: Epoch(number(&fields["epoch"])), change },
                key: key(&fields["key"]),
                before: Holders { threshold: spec(&fields["key"]).threshold, nodes: Vec::new() },
                after: Holders { threshold: Threshold::new(number(&fields["t"]), 3).unwrap(), nodes },
            };
            show(bundle, PolicyAction::ChangeShares(&facts))
        }),
        Sample::new("unfreeze", freeze, |bundle, fields| {
            let name = FreezeName { by: node(&fields["by"]), id: FreezeId(bytes(&fields["id"]).try_into().unwrap()) };
            show(bundle, PolicyAction::Unfreeze(&Scope::All, &BTreeSet::from([name])))
        }),
    ]
}

fn keks() -> Vec<Sample> {
    let mut samples = vec![
        Sample::new("new KEK", "node-1".into(), |bundle, home| show(bundle, PolicyAction::CreateKek(&node(home)))),
        Sample::new("end of a KEK", json!({ "version": 1, "delay": 86_400 }), |bundle, fields| {
            let version = KekNumber(number(&fields["version"]));
            show(bundle, PolicyAction::ChangeKek(KekChange::Destroy(version, number(&fields["delay"])), version))
        }),
    ];
    for change in [KekChange::Disable, KekChange::Enable, KekChange::Cancel, KekChange::Replicate] {
        samples.push(Sample::new("change of a KEK", 1.into(), move |bundle, version| {
            let version = KekNumber(number(version));
            show(bundle, PolicyAction::ChangeKek(change(version), version))
        }));
    }
    samples
}

fn cards() -> Vec<Sample> {
    let token = |text: &Value| CardToken::parse(&plain(text)).unwrap();
    let reveal = |fields: &Value, bundle: &Bundle| {
        let text = |name: &str| fields[name].as_str().unwrap_or_default();
        let rows = fields.get("rows").map_or(1, number);
        let facts = TokenFacts {
            action: Action::Reveal,
            purpose: text("purpose"),
            form: text("form"),
            rows,
            token: text("token"),
        };
        show(bundle, PolicyAction::Token(facts))
    };
    let one = json!({ "purpose": "refund", "form": "full", "token": "tok_1" });
    let many = json!({ "purpose": "refund", "form": "full", "rows": 20 });
    let forward = json!({ "route": "pay", "token": "tok_1", "amount": 1_250, "currency": "EUR" });
    let domain =
        json!({ "mode": "hybrid", "format": "uuid", "home": "node-1", "uses": 1, "life": 90, "brand": "visa" });
    vec![
        Sample::new("reveal", one, move |bundle, fields| reveal(fields, bundle)),
        Sample::new("reveal of many", many, move |bundle, fields| reveal(fields, bundle)),
        Sample::new("update of a card", "tok_1".into(), move |bundle, text| {
            show(bundle, PolicyAction::UpdateCard(&token(text)))
        }),
        Sample::new("forward", forward, move |bundle, fields| {
            let route = RouteName::parse(&plain(&fields["route"])).unwrap();
            let amount =
                CardAmount::new(number(&fields["amount"]), Currency::parse(&plain(&fields["currency"])).unwrap());
            show(bundle, PolicyAction::Forward(ForwardFacts::new(&route, &token(&fields["token"]), amount)))
        }),
        Sample::new("export", json!({ "recipient": "vault", "rows": 20 }), |bundle, fields| {
            let recipient = RecipientName::parse(&plain(&fields["recipient"])).unwrap();
            show(bundle, PolicyAction::Export(ExportFacts::new(&recipient, number(&fields["rows"]))))
        }),
        Sample::new("new token domain", domain, |bundle, fields| {
            let text = |name: &str| fields[name].as_str().unwrap();
            let facts = DomainFacts { change: "create", key: "", mode: text("mode"), format: text("format") };
            let detail = DomainDetail::Settings {
                home: &node(&fields["home"]),
                reuse: Reuse::Random,
                uses: NonZeroU32::new(number(&fields["uses"])),
                life_s: NonZeroU32::new(number(&fields["life"])),
                brands: &BTreeSet::from([Brand::parse(text("brand")).unwrap()]),
            };
            show(bundle, PolicyAction::ManageDomain(facts, detail))
        }),
        Sample::new("end of a domain's key", json!({ "key": "data", "version": 2 }), |bundle, fields| {
            let facts =
                DomainFacts { change: "retire", key: fields["key"].as_str().unwrap(), mode: "hybrid", format: "uuid" };
            show(bundle, PolicyAction::ManageDomain(facts, DomainDetail::Version(number(&fields["version"]))))
        }),
    ]
}
