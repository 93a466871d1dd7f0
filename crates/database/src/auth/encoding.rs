//! The binary forms, in the store and in the log. Lengths come before texts and lists.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use synod_storage::mvcc::KeyRange;

use super::{Access, AuthChange, AuthState, AuthVersion, Caller, Role, User};
use crate::{MemberChange, MembershipChange};

impl AuthVersion {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64_le(self.revision);
        out.put_u8(u8::from(self.enabled));
        out.freeze()
    }

    /// `None` for anything that [`AuthVersion::encode`] did not write.
    pub(super) fn decode(mut bytes: Bytes) -> Option<AuthVersion> {
        let version = get_version(&mut bytes)?;
        bytes.is_empty().then_some(version)
    }
}

impl AuthState {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_slice(&self.version.encode());
        out.put_u64_le(self.logins_since);
        out.put_u32_le(self.users.len() as u32);
        for (name, user) in &self.users {
            put(&mut out, name.as_bytes());
            put(&mut out, &user.password);
            out.put_u8(u8::from(user.no_password));
            out.put_u64_le(user.password_since);
            out.put_u32_le(user.roles.len() as u32);
            user.roles.iter().for_each(|role| put(&mut out, role.as_bytes()));
        }
        out.put_u32_le(self.roles.len() as u32);
        for (name, role) in &self.roles {
            put(&mut out, name.as_bytes());
            out.put_u32_le(role.permissions.len() as u32);
            for ((key, end), access) in &role.permissions {
                put(&mut out, key);
                put(&mut out, end);
                out.put_u8(access.code());
            }
        }
        out.freeze()
    }

    /// `None` for anything that [`AuthState::encode`] did not write.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<AuthState> {
        let mut state = AuthState { version: get_version(&mut bytes)?, ..AuthState::default() };
        state.logins_since = bytes.try_get_u64_le().ok()?;
        for _ in 0..bytes.try_get_u32_le().ok()? {
            let name = get_text(&mut bytes)?;
            let mut user = User { password: get(&mut bytes)?, ..User::default() };
            user.no_password = get_flag(&mut bytes)?;
            user.password_since = bytes.try_get_u64_le().ok()?;
            for _ in 0..bytes.try_get_u32_le().ok()? {
                user.roles.insert(get_text(&mut bytes)?);
            }
            state.users.insert(name, user);
        }
        for _ in 0..bytes.try_get_u32_le().ok()? {
            let name = get_text(&mut bytes)?;
            let mut permissions = BTreeMap::new();
            for _ in 0..bytes.try_get_u32_le().ok()? {
                let range = (get(&mut bytes)?, get(&mut bytes)?);
                permissions.insert(range, Access::of(bytes.try_get_u8().ok()?)?);
            }
            state.roles.insert(name, Role { permissions });
        }
        for name in state.users.keys().cloned().collect::<Vec<_>>() {
            state.allow(&name);
        }
        bytes.is_empty().then_some(state)
    }
}

impl Caller {
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        match self {
            Caller::Member => out.put_u8(0),
            Caller::Nobody => out.put_u8(1),
            Caller::User { name, revision } => {
                out.put_u8(2);
                put(out, name.as_bytes());
                out.put_u64_le(*revision);
            }
        }
    }

    /// Decodes one from the front of `bytes`.
    pub(crate) fn decode(bytes: &mut Bytes) -> Option<Caller> {
        Some(match bytes.try_get_u8().ok()? {
            0 => Caller::Member,
            1 => Caller::Nobody,
            2 => Caller::User { name: get_text(bytes)?, revision: bytes.try_get_u64_le().ok()? },
            _ => return None,
        })
    }
}

impl AuthChange {
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        let mut texts = |kind: u8, texts: &[&[u8]]| {
            out.put_u8(kind);
            texts.iter().for_each(|text| put(out, text));
        };
        match self {
            AuthChange::Enable => texts(0, &[]),
            AuthChange::Disable => texts(1, &[]),
            AuthChange::Login { token, user, checked } => {
                texts(2, &[token, user.as_bytes()]);
                out.put_u64_le(*checked);
            }
            AuthChange::AddUser { name, password: Some(password) } => texts(3, &[name.as_bytes(), password]),
            AuthChange::AddUser { name, password: None } => texts(4, &[name.as_bytes()]),
            AuthChange::DeleteUser(name) => texts(5, &[name.as_bytes()]),
            AuthChange::ChangePassword { name, password } => texts(6, &[name.as_bytes(), password]),
            AuthChange::GrantRole { user, role } => texts(7, &[user.as_bytes(), role.as_bytes()]),
            AuthChange::RevokeRole { user, role } => texts(8, &[user.as_bytes(), role.as_bytes()]),
            AuthChange::AddRole(name) => texts(9, &[name.as_bytes()]),
            AuthChange::DeleteRole(name) => texts(10, &[name.as_bytes()]),
            AuthChange::GrantPermission { role, range, access } => {
                texts(11, &[role.as_bytes(), &range.key, &range.end]);
                out.put_u8(access.code());
            }
            AuthChange::RevokePermission { role, range } => {
                texts(12, &[role.as_bytes(), &range.key, &range.end]);
            }
            AuthChange::Membership(change) => {
                texts(13, &[]);
                change.encode(out);
            }
            AuthChange::Alarm(change) => {
                texts(14, &[]);
                change.encode(out);
            }
        }
    }

    /// `None` for anything that [`AuthChange::encode`] did not write.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<AuthChange> {
        let bytes = &mut bytes;
        let change = match bytes.try_get_u8().ok()? {
            0 => AuthChange::Enable,
            1 => AuthChange::Disable,
            2 => AuthChange::Login {
                token: get(bytes)?,
                user: get_text(bytes)?,
                checked: bytes.try_get_u64_le().ok()?,
            },
            3 => AuthChange::AddUser { name: get_text(bytes)?, password: Some(get(bytes)?) },
            4 => AuthChange::AddUser { name: get_text(bytes)?, password: None },
            5 => AuthChange::DeleteUser(get_text(bytes)?),
            6 => AuthChange::ChangePassword { name: get_text(bytes)?, password: get(bytes)? },
            7 => AuthChange::GrantRole { user: get_text(bytes)?, role: get_text(bytes)? },
            8 => AuthChange::RevokeRole { user: get_text(bytes)?, role: get_text(bytes)? },
            9 => AuthChange::AddRole(get_text(bytes)?),
            10 => AuthChange::DeleteRole(get_text(bytes)?),
            11 => AuthChange::GrantPermission {
                role: get_text(bytes)?,
                range: get_range(bytes)?,
                access: Access::of(bytes.try_get_u8().ok()?)?,
            },
            12 => AuthChange::RevokePermission { role: get_text(bytes)?, range: get_range(bytes)? },
            13 => AuthChange::Membership(MembershipChange::decode(std::mem::take(bytes))?),
            14 => AuthChange::Alarm(MemberChange::decode(std::mem::take(bytes))?),
            _ => return None,
        };
        bytes.is_empty().then_some(change)
    }
}

impl Access {
    fn code(self) -> u8 {
        match self {
            Access::Read => 0,
            Access::Write => 1,
            Access::ReadWrite => 2,
        }
    }

    fn of(code: u8) -> Option<Access> {
        [Access::Read, Access::Write, Access::ReadWrite].into_iter().find(|access| access.code() == code)
    }
}

fn get_version(bytes: &mut Bytes) -> Option<AuthVersion> {
    let revision = bytes.try_get_u64_le().ok()?;
    Some(AuthVersion { enabled: get_flag(bytes)?, revision })
}

fn get_range(bytes: &mut Bytes) -> Option<KeyRange> {
    Some(KeyRange { key: get(bytes)?, end: get(bytes)? })
}

fn put(out: &mut impl BufMut, text: &[u8]) {
    out.put_u32_le(text.len() as u32);
    out.put_slice(text);
}

fn get(bytes: &mut Bytes) -> Option<Bytes> {
    let length = bytes.try_get_u32_le().ok()? as usize;
    // A copy, so that the state does not keep the whole entry.
    (length <= bytes.len()).then(|| Bytes::copy_from_slice(&bytes.split_to(length)))
}

fn get_text(bytes: &mut Bytes) -> Option<String> {
    String::from_utf8(get(bytes)?.to_vec()).ok()
}

fn get_flag(bytes: &mut Bytes) -> Option<bool> {
    match bytes.try_get_u8().ok()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}
