//! The HSM under examination: a session, and the objects that are removed when their check ends.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::examine::{Event, Task};
use cryptoki::context::Pkcs11;
use cryptoki::error::Error;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use cryptoki::slot::{Slot, TokenInfo};
use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};
use tally_hsm_adapter::Profile;
use tally_hsm_adapter::internals::{Fault, Module, Templates, oaep, signing_keys};

const AES_KEY_BYTES: u64 = 32;

/// The smallest size that all HSMs support. The key carries only published values.
const IMPORT_RSA_BITS: u64 = 2048;

/// A logged-in session on the HSM under examination.
pub struct HsmUnderTest<'a> {
    pub task: &'a Task,
    pub module: &'a Module,
    pub context: &'a Pkcs11,
    pub slot: Slot,
    pub session: Session,
    pub info: TokenInfo,
    /// The label of every object that the checks create.
    pub label: String,
    /// Reports an event to the process that started this one.
    pub emit: &'a dyn Fn(&Event),
    created: RefCell<Vec<ObjectHandle>>,
    next_id: Cell<u8>,
}

impl<'a> HsmUnderTest<'a> {
    pub fn new(
        module: &'a Module,
        slot: Slot,
        session: Session,
        info: TokenInfo,
        task: &'a Task,
        emit: &'a dyn Fn(&Event),
    ) -> Self {
        let context = &module.context;
        let label = task.label.clone();
        let created = RefCell::default();
        Self { task, module, context, slot, session, info, label, emit, created, next_id: Cell::new(0) }
    }

    /// Reports `function` and then calls the module, so that the report can name a call that never returns.
    pub fn call<T, E: Into<Fault>>(
        &self,
        function: &str,
        work: impl FnOnce(&Session) -> Result<T, E>,
    ) -> Result<T, Fault> {
        (self.emit)(&Event::Calling(function.into()));
        work(&self.session).map_err(Into::into)
    }

    /// As [`HsmUnderTest::call`], with the module's own error.
    pub fn call_raw<T>(&self, function: &str, work: impl FnOnce(&Session) -> Result<T, Error>) -> Result<T, Error> {
        (self.emit)(&Event::Calling(function.into()));
        work(&self.session)
    }

    /// The median time of a call.
    pub fn median_latency<T, E: Into<Fault>>(
        &self,
        function: &str,
        work: impl Fn(&Session) -> Result<T, E>,
    ) -> Result<Duration, Fault> {
        const SAMPLES: usize = 51;
        let mut durations = Vec::with_capacity(SAMPLES);
        for _ in 0..SAMPLES {
            let started_at = Instant::now();
            self.call(function, &work)?;
            durations.push(started_at.elapsed());
        }
        durations.sort_unstable();
        Ok(durations.get(SAMPLES / 2).copied().unwrap_or_default())
    }

    /// Probes which attributes the HSM accepts. If the probe fails, all are used, and the check `templates` reports
    /// why.
    pub fn templates(&self) -> Templates {
        self.call("C_GenerateKeyPair", signing_keys::probe_templates).ok().flatten().unwrap_or_default()
    }

    pub fn base_profile(&self) -> Result<Profile, Fault> {
        let built_in = || Profile::for_model(self.info.manufacturer_id(), self.info.model());
        Ok(self.task.order.profile.as_deref().map_or_else(built_in, Profile::parse)?)
    }

    /// Reports an observed capability to the parent process, which writes the capability file.
    pub fn record_capability(&self, key: &str, value: impl ToString) {
        (self.emit)(&Event::Seen(key.into(), value.to_string()));
    }

    /// Returns an object ID that is very unlikely to be in use in the HSM.
    pub fn new_object_id(&self) -> [u8; 16] {
        let mut id = *b"tally-doctor-000";
        self.next_id.set(self.next_id.get().wrapping_add(1));
        if let Some(last) = id.last_mut() {
            *last = self.next_id.get();
        }
        id
    }

    /// Returns the template of a secret session key with the attributes in `usage`.
    pub fn session_template(&self, key_type: KeyType, usage: &[Attribute]) -> Vec<Attribute> {
        let common = [
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::KeyType(key_type),
            Attribute::Token(false),
            Attribute::Private(true),
            Attribute::Label(self.label.clone().into()),
        ];
        common.into_iter().chain(usage.iter().cloned()).collect()
    }

    /// Generates an AES key as a session object.
    pub fn generate_aes_key(&self, usage: &[Attribute]) -> Result<ObjectHandle, Fault> {
        let mut template = self.session_template(KeyType::AES, usage);
        template.push(Attribute::ValueLen(AES_KEY_BYTES.into()));
        self.generate_key(&template)
    }

    pub fn generate_key(&self, template: &[Attribute]) -> Result<ObjectHandle, Fault> {
        self.track(self.call("C_GenerateKey", |s| s.generate_key(&Mechanism::AesKeyGen, template)))
    }

    /// Imports a key with this value, by unwrapping it if the HSM takes no keys in plaintext.
    pub fn import_key(&self, key_type: KeyType, value: &[u8], usage: &[Attribute]) -> Result<ObjectHandle, Fault> {
        let template = self.session_template(key_type, usage);
        let with_value = [template.as_slice(), &[Attribute::Value(value.to_vec())]].concat();
        let created = self.call("C_CreateObject", |s| s.create_object(&with_value));
        self.track(created.or_else(|_| self.unwrap_value(&template, value)))
    }

    fn unwrap_value(&self, template: &[Attribute], value: &[u8]) -> Result<ObjectHandle, Fault> {
        let size = Attribute::ModulusBits(IMPORT_RSA_BITS.into());
        let public =
            [Attribute::Token(false), Attribute::Encrypt(true), size, Attribute::PublicExponent(vec![1, 0, 1])];
        let private =
            [Attribute::Token(false), Attribute::Private(true), Attribute::Sensitive(true), Attribute::Unwrap(true)];
        // The pair ends with the check's session.
        let (public, private) =
            self.call("C_GenerateKeyPair", |s| s.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &private))?;

        let oaep = Mechanism::RsaPkcsOaep(oaep());
        let wrapped = self.call("C_Encrypt", |s| s.encrypt(&oaep, public, value))?;
        let unwrap =
            |template: &[Attribute]| self.call("C_UnwrapKey", |s| s.unwrap_key(&oaep, private, &wrapped, template));
        // Some HSMs forbid the length, and others require it.
        unwrap(template).or_else(|_| unwrap(&[template, &[Attribute::ValueLen((value.len() as u64).into())]].concat()))
    }

    /// Registers an object for removal when the check ends.
    pub fn track(&self, created: Result<ObjectHandle, Fault>) -> Result<ObjectHandle, Fault> {
        created.inspect(|object| self.created.borrow_mut().push(*object))
    }

    /// Destroys the HSM objects that the check has created.
    pub fn destroy_created(&self) -> Result<(), Fault> {
        let created = std::mem::take(&mut *self.created.borrow_mut());
        created.into_iter().try_for_each(|object| self.call("C_DestroyObject", |s| s.destroy_object(object)))
    }
}
