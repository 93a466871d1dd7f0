//! [`Store`]: the principals of a realm in a cluster.
//!
//! ```text
//! PREFIXrealm             the realm's name
//! PREFIXprincipals/NAME   a principal
//! ```
//!
//! The values are encrypted under the master key. Every change also writes the first key again, so
//! that its revision tells a server whether it has seen all changes.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use synod_api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use synod_api::mvccpb::KeyValue;
use synod_cli_support::Failure;
use synod_client::{Client, call, prefix_end};
use synod_kerberos::wire::{EncryptionType, Name};

use crate::master_key::MasterKey;
use crate::principal::{Principal, Secret, name_in};

const REALM: &str = "realm";
const PRINCIPALS: &str = "principals/";
const PAGE_KEYS: i64 = 1_000;

pub struct Store {
    pub client: Client,
    pub prefix: String,
    pub realm: String,
    master: MasterKey,
}

/// All principals at one revision.
#[derive(Default)]
pub struct Snapshot {
    pub principals: BTreeMap<Name, Principal>,
    /// The principals whose records cannot be read.
    pub damaged: Vec<Name>,
    pub revision: i64,
    /// The revision of the last change.
    pub changed: i64,
}

/// The meaning of a key and its value.
pub enum Record {
    Realm,
    /// The principal is missing if the value is not one under this master key.
    Principal(Name, Option<Principal>),
    Foreign,
}

impl Store {
    /// Opens the realm under `prefix`. If there is none, it creates `new` or fails.
    pub async fn open(
        client: Client,
        prefix: &str,
        master_key: &Path,
        new: Option<&str>,
    ) -> Result<Store, Failure> {
        loop {
            let found = get(&client, format!("{prefix}{REALM}")).await?;
            let realm = found.as_ref().map_or(new, |_| Some("")).ok_or_else(|| {
                Failure::usage(format!("there is no realm under {prefix}; create it with `synod kdc serve`"))
            })?;
            let master = MasterKey::open(master_key, found.is_none())?;
            if let Some(found) = found {
                let realm =
                    master.unseal(REALM, &found.value).and_then(|realm| String::from_utf8(realm).ok());
                let wrong =
                    || format!("{} is not the master key of the realm under {prefix}", master_key.display());
                let realm = realm.ok_or_else(|| Failure::usage(wrong()))?;
                return Ok(Store { client, prefix: prefix.to_owned(), realm, master });
            }
            // If another server is quicker, the next round opens its realm.
            let (client, mut granting) = (client.clone(), Principal::default());
            let store = Store { client, prefix: prefix.to_owned(), realm: realm.to_owned(), master };
            granting.set_keys(&store.granting(), &Secret::Random, EncryptionType::ALL, false);
            store.write(&store.granting(), Some(&granting), (REALM, 0)).await?;
        }
    }

    /// The ticket-granting service.
    pub fn granting(&self) -> Name {
        Name::granting(&self.realm).expect("the realm's length was checked")
    }

    /// Parses the name of a principal of this realm.
    pub fn name(&self, text: &str) -> Result<Name, Failure> {
        name_in(&self.realm, text)
    }

    /// A principal that must exist, and the revision of its record.
    pub async fn principal(&self, name: &Name) -> Result<(Principal, i64), Failure> {
        let found = self.stored(name).await?;
        match self.record(&found) {
            Record::Principal(_, Some(principal)) => Ok((principal, found.mod_revision)),
            _ => Err(Failure::refused(format!(
                "the record of {name} is damaged; delete the key {}, and add the principal again",
                found.key.escape_ascii()
            ))),
        }
    }

    /// The record of a principal that must exist.
    pub async fn stored(&self, name: &Name) -> Result<KeyValue, Failure> {
        let found = get(&self.client, format!("{}{PRINCIPALS}{name}", self.prefix)).await?;
        found.ok_or_else(|| {
            Failure::refused(format!("there is no principal {name}; `synod kdc list` shows all"))
        })
    }

    /// Writes or removes a principal. Returns false if its record does not have this revision, which
    /// is 0 for none.
    pub async fn replace(
        &self,
        name: &Name,
        principal: Option<&Principal>,
        revision: i64,
    ) -> Result<bool, Failure> {
        self.write(name, principal, (&format!("{PRINCIPALS}{name}"), revision)).await
    }

    /// The revision of the last change; 0 if the realm is gone.
    pub async fn last_change(&self) -> Result<i64, Failure> {
        Ok(get(&self.client, format!("{}{REALM}", self.prefix)).await?.map_or(0, |found| found.mod_revision))
    }

    pub async fn snapshot(&self) -> Result<Snapshot, Failure> {
        let (mut snapshot, mut key) = (Snapshot::default(), Bytes::from(self.prefix.clone()));
        loop {
            let (range_end, revision) = (prefix_end(self.prefix.as_bytes()), snapshot.revision);
            let request =
                RangeRequest { key, range_end, revision, limit: PAGE_KEYS, ..RangeRequest::default() };
            let page = call!(self.client, Allowed, kv.range(request)).await?;
            if revision == 0 {
                snapshot.revision = page.header.unwrap_or_default().revision;
            }
            for found in &page.kvs {
                match self.record(found) {
                    Record::Realm => snapshot.changed = found.mod_revision,
                    Record::Principal(name, Some(principal)) => {
                        drop(snapshot.principals.insert(name, principal))
                    }
                    Record::Principal(name, None) => snapshot.damaged.push(name),
                    Record::Foreign => {}
                }
            }
            match page.kvs.last().filter(|_| page.more) {
                Some(last) => key = [&last.key[..], &[0]].concat().into(),
                None if snapshot.changed > 0 => return Ok(snapshot),
                None => {
                    return Err(Failure::refused(format!("the realm is no longer under {}", self.prefix)));
                }
            }
        }
    }

    pub fn record(&self, found: &KeyValue) -> Record {
        let key = str::from_utf8(&found.key)
            .ok()
            .and_then(|key| key.strip_prefix(&self.prefix))
            .unwrap_or_default();
        let name = key
            .strip_prefix(PRINCIPALS)
            .and_then(|text| self.name(text).ok().filter(|it| it.to_string() == text));
        let plain = self.master.unseal(key, &found.value);
        match name {
            Some(name) => {
                Record::Principal(name, plain.and_then(|plain| serde_json::from_slice(&plain).ok()))
            }
            None if key == REALM && plain.is_some() => Record::Realm,
            None => Record::Foreign,
        }
    }

    /// Changes a principal if the record `guard` has this revision.
    async fn write(
        &self,
        name: &Name,
        principal: Option<&Principal>,
        guard: (&str, i64),
    ) -> Result<bool, Failure> {
        let key = |record: &str| Bytes::from(format!("{}{record}", self.prefix));
        let put = |record: &str, plain| {
            let value = self.master.seal(record, plain).into();
            Request::RequestPut(PutRequest { key: key(record), value, ..PutRequest::default() })
        };
        let record = format!("{PRINCIPALS}{name}");
        let change = match principal {
            Some(principal) => put(&record, serde_json::to_vec(principal).expect("a principal is JSON")),
            None => {
                Request::RequestDeleteRange(DeleteRangeRequest { key: key(&record), ..Default::default() })
            }
        };
        let (target, target_union) = (CompareTarget::Mod.into(), Some(TargetUnion::ModRevision(guard.1)));
        let compare = vec![Compare { key: key(guard.0), target, target_union, ..Compare::default() }];
        let success =
            [change, put(REALM, self.realm.clone().into())].map(|it| RequestOp { request: Some(it) });
        let request = TxnRequest { compare, success: success.into(), failure: Vec::new() };
        Ok(call!(self.client, Forbidden, kv.txn(request)).await?.succeeded)
    }
}

async fn get(client: &Client, key: String) -> Result<Option<KeyValue>, Failure> {
    let request = RangeRequest { key: key.into(), ..RangeRequest::default() };
    Ok(call!(client, Allowed, kv.range(request)).await?.kvs.pop())
}
