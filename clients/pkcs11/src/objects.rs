//! The objects of the token. Each key appears as a private key, a public key and, if it has one, a certificate.

use crate::key::{Certificate, Key, Public, Scheme};
use crate::mechanism::MECHANISMS;
use cryptoki_sys::*;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;

type Attributes = BTreeMap<CK_ATTRIBUTE_TYPE, Vec<u8>>;

/// The attributes that hold the secret parts of a private key.
const SECRET: [CK_ATTRIBUTE_TYPE; 7] =
    [CKA_VALUE, CKA_PRIVATE_EXPONENT, CKA_PRIME_1, CKA_PRIME_2, CKA_EXPONENT_1, CKA_EXPONENT_2, CKA_COEFFICIENT];

pub struct Object {
    attributes: Attributes,
    /// The key that signs, if the object is a private key.
    pub key: Option<Arc<Key>>,
}

impl Object {
    pub fn attribute(&self, kind: CK_ATTRIBUTE_TYPE) -> Result<&[u8], CK_RV> {
        match self.attributes.get(&kind) {
            Some(value) => Ok(value),
            None if self.key.is_some() && SECRET.contains(&kind) => Err(CKR_ATTRIBUTE_SENSITIVE),
            None => Err(CKR_ATTRIBUTE_TYPE_INVALID),
        }
    }
}

/// Objects are never removed, so a handle, which is a position in the list counted from 1, stays valid.
#[derive(Default)]
pub struct Objects(Vec<Arc<Object>>);

impl Objects {
    pub fn get(&self, handle: CK_OBJECT_HANDLE) -> Option<&Arc<Object>> {
        self.0.get(usize::try_from(handle).ok()?.checked_sub(1)?)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has_key(&self, name: &str) -> bool {
        self.0.iter().any(|object| object.key.as_ref().is_some_and(|key| key.name == name))
    }

    /// The objects that have all of the given values.
    fn find(&self, template: &[(CK_ATTRIBUTE_TYPE, &[u8])]) -> Vec<CK_OBJECT_HANDLE> {
        let matches = |object: &Object| template.iter().all(|(kind, value)| object.attribute(*kind) == Ok(value));
        (1..).zip(&self.0).filter(|(_, object)| matches(object)).map(|(handle, _)| handle).collect()
    }

    /// The result of a host's search. OpenSSL's engine (libp11 0.4.12) searches by class alone, and finds no key at all
    /// if one is an Ed25519 key. Such a search therefore returns Ed25519 keys only if there are no others.
    pub fn search(&self, template: &[(CK_ATTRIBUTE_TYPE, &[u8])]) -> Vec<CK_OBJECT_HANDLE> {
        let mut found = self.find(template);
        let edwards = self.find(&[(CKA_KEY_TYPE, &number(CKK_EC_EDWARDS))]);
        let is_other = |handle: &CK_OBJECT_HANDLE| !edwards.contains(handle);
        if matches!(template, [(CKA_CLASS, _)]) && found.iter().any(is_other) {
            found.retain(is_other);
        }
        found
    }

    /// Adds the objects of a key, unless another thread has done so.
    pub fn add(&mut self, key: Key) {
        if self.has_key(&key.name) {
            return;
        }
        let key = Arc::new(key);
        self.push(private_key(&key), Some(key.clone()));
        self.push(public_key(&key), None);
        let Some((own, issuers)) = key.chain.split_first() else { return };
        self.push(certificate(own, &key.name, key.name.as_bytes()), None);
        // Java builds a chain by searching for the issuers. Their IDs must differ from those of all keys.
        for (number, issuer) in (1..).zip(issuers) {
            if self.find(&[(CKA_VALUE, &issuer.der)]).is_empty() {
                let label = format!("issuer {number} of {}", key.name);
                self.push(certificate(issuer, &label, &Sha256::digest(&issuer.der)), None);
            }
        }
    }

    fn push(&mut self, attributes: Attributes, key: Option<Arc<Key>>) {
        self.0.push(Arc::new(Object { attributes, key }));
    }
}

fn number(value: CK_ULONG) -> Vec<u8> {
    value.to_ne_bytes().to_vec()
}

fn flags(value: bool, kinds: &[CK_ATTRIBUTE_TYPE]) -> impl Iterator<Item = (CK_ATTRIBUTE_TYPE, Vec<u8>)> {
    kinds.iter().map(move |kind| (*kind, vec![value.into()]))
}

fn any_object(class: CK_OBJECT_CLASS, label: &str, id: &[u8]) -> Attributes {
    let mut all = Attributes::from([(CKA_CLASS, number(class)), (CKA_LABEL, label.into()), (CKA_ID, id.into())]);
    all.extend(flags(true, &[CKA_TOKEN]));
    all.extend([(CKA_START_DATE, Vec::new()), (CKA_END_DATE, Vec::new())]);
    // `CKA_PRIVATE` means that an object is visible only after a login, which this token does not need.
    all.extend(flags(false, &[CKA_PRIVATE, CKA_MODIFIABLE, CKA_COPYABLE, CKA_DESTROYABLE]));
    all
}

fn any_key(class: CK_OBJECT_CLASS, key: &Key) -> Attributes {
    let mut all = any_object(class, &key.name, key.name.as_bytes());
    let subject = key.chain.first().map(|own| own.subject.clone()).unwrap_or_default();
    let allowed = MECHANISMS.iter().filter(|(_, scheme, _)| *scheme == key.scheme);
    let allowed = allowed.flat_map(|(mechanism, ..)| number(*mechanism)).collect();
    all.extend([(CKA_SUBJECT, subject), (CKA_PUBLIC_KEY_INFO, key.info.clone()), (CKA_ALLOWED_MECHANISMS, allowed)]);
    all.extend(flags(false, &[CKA_DERIVE, CKA_LOCAL]));
    // The standard requires this value if `CKA_LOCAL` is false.
    all.insert(CKA_KEY_GEN_MECHANISM, number(CK_UNAVAILABLE_INFORMATION));
    match &key.public {
        Public::Ec { parameters, point } => all.extend([
            (CKA_KEY_TYPE, number(if key.scheme == Scheme::Ed25519 { CKK_EC_EDWARDS } else { CKK_EC })),
            (CKA_EC_PARAMS, parameters.clone()),
            (CKA_EC_POINT, point.clone()),
        ]),
        Public::Rsa { modulus, exponent } => all.extend([
            (CKA_KEY_TYPE, number(CKK_RSA)),
            (CKA_MODULUS, modulus.clone()),
            (CKA_MODULUS_BITS, number(key.bits as CK_ULONG)),
            (CKA_PUBLIC_EXPONENT, exponent.clone()),
        ]),
    }
    all
}

fn private_key(key: &Key) -> Attributes {
    let mut all = any_key(CKO_PRIVATE_KEY, key);
    all.extend(flags(key.can_sign, &[CKA_SIGN]));
    all.extend(flags(true, &[CKA_SENSITIVE]));
    all.extend(flags(false, &[CKA_WRAP_WITH_TRUSTED]));
    all.extend(flags(false, &[CKA_EXTRACTABLE, CKA_ALWAYS_AUTHENTICATE, CKA_DECRYPT, CKA_SIGN_RECOVER, CKA_UNWRAP]));
    // A key may have a backup, and the module does not know its history, so it makes no claim about it.
    all.extend(flags(false, &[CKA_ALWAYS_SENSITIVE, CKA_NEVER_EXTRACTABLE]));
    all
}

fn public_key(key: &Key) -> Attributes {
    let mut all = any_key(CKO_PUBLIC_KEY, key);
    all.extend(flags(true, &[CKA_VERIFY]));
    all.extend(flags(false, &[CKA_ENCRYPT, CKA_VERIFY_RECOVER, CKA_WRAP, CKA_TRUSTED]));
    all
}

fn certificate(certificate: &Certificate, label: &str, id: &[u8]) -> Attributes {
    let mut all = any_object(CKO_CERTIFICATE, label, id);
    all.extend(flags(false, &[CKA_TRUSTED]));
    all.extend([
        (CKA_CERTIFICATE_TYPE, number(CKC_X_509)),
        (CKA_CERTIFICATE_CATEGORY, number(CK_CERTIFICATE_CATEGORY_UNSPECIFIED)),
        (CKA_VALUE, certificate.der.clone()),
        (CKA_SERIAL_NUMBER, certificate.serial.clone()),
        (CKA_ISSUER, certificate.issuer.clone()),
        (CKA_SUBJECT, certificate.subject.clone()),
    ]);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::tests::example;

    #[test]
    fn a_search_by_class_alone_has_ed25519_keys_only_if_there_are_no_others() {
        let private = number(CKO_PRIVATE_KEY);
        let mut objects = Objects::default();
        objects.add(Key { name: "edwards".into(), scheme: Scheme::Ed25519, ..example() });
        assert_eq!(objects.search(&[(CKA_CLASS, &private)]), [1]);
        objects.add(example());
        assert_eq!(objects.search(&[(CKA_CLASS, &private)]), [5]);
        assert_eq!(objects.search(&[(CKA_CLASS, &private), (CKA_ID, b"edwards")]), [1]);
    }

    #[test]
    fn attributes_without_a_value_have_the_defaults_of_the_standard() {
        let mut objects = Objects::default();
        objects.add(example());
        assert_eq!(objects.find(&[(CKA_START_DATE, b""), (CKA_END_DATE, b"")]), [1, 2, 3, 4]);
        assert_eq!(objects.find(&[(CKA_KEY_GEN_MECHANISM, &number(CK_ULONG::MAX))]), [1, 2]);
        assert_eq!(objects.find(&[(CKA_WRAP_WITH_TRUSTED, &[CK_FALSE])]), [1]);
        assert_eq!(objects.find(&[(CKA_CERTIFICATE_CATEGORY, &number(0))]), [3, 4]);
    }

    #[test]
    fn a_key_is_three_objects_with_one_id_and_keys_share_an_issuer() {
        let mut objects = Objects::default();
        for name in ["ca", "ca", "ca-2"] {
            objects.add(Key { name: name.into(), ..example() });
        }
        assert_eq!(objects.find(&[]).len(), 7);
        assert_eq!(objects.find(&[(CKA_ID, b"ca")]), [1, 2, 3]);
        assert_eq!(objects.find(&[(CKA_LABEL, b"ca-2"), (CKA_CLASS, &number(CKO_PRIVATE_KEY))]), [5]);
        let issuer = objects.get(3).unwrap().attribute(CKA_ISSUER).unwrap();
        assert_eq!(objects.find(&[(CKA_SUBJECT, issuer)]), [4]);
        assert_eq!(objects.get(1).unwrap().attribute(CKA_VALUE), Err(CKR_ATTRIBUTE_SENSITIVE));
        assert_eq!(objects.get(2).unwrap().attribute(CKA_MODULUS), Err(CKR_ATTRIBUTE_TYPE_INVALID));
        assert!(objects.get(CK_INVALID_HANDLE).is_none() && objects.get(8).is_none());
    }
}
