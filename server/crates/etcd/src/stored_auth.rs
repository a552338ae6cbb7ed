//! Reads and changes the users in a database file, so that no password from the time of a snapshot is needed.
//!
//! Functions that take a path block. A change is not atomic, so apply it only to a temporary copy.

use prost::Message;
use quorate_bolt::{ReadAt, Reader, Writer, append_checksum};
use quorate_domain::etcd::auth::{EtcdAccess, EtcdAuth, EtcdPermission, EtcdRole, EtcdUser, ROOT};
use quorate_domain::etcd::restored_auth::SnapshotAuth;
use secrecy::{ExposeSecret, SecretString};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

const SETTINGS_BUCKET: &[u8] = b"auth";
const USERS_BUCKET: &[u8] = b"authUsers";
const ROLES_BUCKET: &[u8] = b"authRoles";
const ENABLED_KEY: &[u8] = b"authEnabled";
const REVISION_KEY: &[u8] = b"authRevision";
/// Enough for about 50,000 users.
const MAX_BUCKET_PAGES: usize = 4096;

/// etcd's default.
const BCRYPT_COST: u32 = 10;
/// Each step doubles the time of a comparison, and an uploaded file can name any cost.
const MAX_BCRYPT_COST: u32 = 16;
/// etcdutl recognizes a checksum by the bytes that follow the last multiple of this size.
const SECTOR_BYTES: u64 = 512;

#[derive(Message)]
struct User {
    #[prost(bytes, tag = "1")]
    name: Vec<u8>,
    #[prost(bytes, tag = "2")]
    password_hash: Vec<u8>,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    /// Empty options allow a login with a password.
    #[prost(bytes, optional, tag = "4")]
    options: Option<Vec<u8>>,
}

#[derive(Message)]
struct Role {
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<Permission>,
}

#[derive(Message)]
struct Permission {
    #[prost(int32, tag = "1")]
    access: i32,
    #[prost(bytes, tag = "2")]
    key: Vec<u8>,
    #[prost(bytes, tag = "3")]
    range_end: Vec<u8>,
}

impl Permission {
    fn to_domain(&self) -> EtcdPermission {
        let access = match self.access {
            0 => EtcdAccess::Read,
            1 => EtcdAccess::Write,
            _ => EtcdAccess::ReadWrite,
        };
        EtcdPermission::from_range(&self.key, &self.range_end, access)
    }
}

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// All that etcd stores about authentication, with the password hashes.
pub struct AuthBuckets {
    settings: Entries,
    users: Entries,
    roles: Entries,
}

impl AuthBuckets {
    pub fn read(database: &Path) -> io::Result<Self> {
        Self::from_file(&File::open(database)?)
    }

    fn from_file(database: &File) -> io::Result<Self> {
        let mut reader = Reader::open(database)?;
        let mut read = |bucket| entries(&mut reader, bucket);
        Ok(Self { settings: read(SETTINGS_BUCKET)?, users: read(USERS_BUCKET)?, roles: read(ROLES_BUCKET)? })
    }

    /// Reads only the pages of these buckets, for a database on another host.
    pub async fn read_at(file: &impl ReadAt) -> Result<Self, String> {
        let read = |bucket| quorate_bolt::entries(file, bucket, MAX_BUCKET_PAGES);
        let (settings, users, roles) =
            (read(SETTINGS_BUCKET).await?, read(USERS_BUCKET).await?, read(ROLES_BUCKET).await?);
        if read(SETTINGS_BUCKET).await? != settings {
            return Err("the users changed while they were read".into());
        }
        Ok(Self { settings, users, roles })
    }

    /// etcd increases it with each change of a user or a role, and rejects tokens from an earlier revision.
    pub fn revision(&self) -> u64 {
        self.settings.get(REVISION_KEY).and_then(|value| value[..].try_into().ok()).map_or(0, u64::from_be_bytes)
    }

    pub fn decode(&self) -> io::Result<SnapshotAuth> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let enabled = self.settings.get(ENABLED_KEY).is_some_and(|value| value[..] == [1]);
        let (mut auth, mut root_password_hashes) = (EtcdAuth { enabled, ..EtcdAuth::default() }, BTreeMap::new());
        let mut password_hashes = BTreeMap::new();

        for (name, value) in &self.users {
            let User { password_hash, roles, .. } = User::decode(&**value)?;
            let user = EtcdUser { name: text(name), roles };
            if user.is_root() {
                root_password_hashes.insert(text(name), text(&password_hash));
            }
            password_hashes.insert(text(name), password_hash);
            auth.users.push(user);
        }

        for (name, value) in &self.roles {
            let permissions = Role::decode(&**value)?.permissions.iter().map(Permission::to_domain).collect();
            auth.roles.push(EtcdRole { name: text(name), permissions });
        }
        Ok(SnapshotAuth { auth, root_password_hashes, password_hashes })
    }
}

pub fn read(database: &Path) -> io::Result<SnapshotAuth> {
    AuthBuckets::read(database)?.decode()
}

/// Replaces the users and roles with those of `current`, and the setting with `enabled`. `None` keeps that part.
pub fn replace(database: &Path, current: Option<AuthBuckets>, enabled: Option<bool>) -> io::Result<()> {
    let stored = AuthBuckets::read(database)?;
    let revision = stored.revision().max(current.as_ref().map_or(0, AuthBuckets::revision)).saturating_add(1);

    let mut settings = stored.settings.clone();
    settings.insert(REVISION_KEY.to_vec(), revision.to_be_bytes().to_vec());
    settings.extend(enabled.map(|enabled| (ENABLED_KEY.to_vec(), vec![u8::from(enabled)])));
    let AuthBuckets { users, roles, .. } = current.unwrap_or(stored);
    write(&open(database)?, &[(SETTINGS_BUCKET, settings), (USERS_BUCKET, users), (ROLES_BUCKET, roles)])
}

/// Gives `database` the users, roles and setting of `other`, if those have changed more often.
pub fn take_if_newer(database: &File, other: &File) -> io::Result<()> {
    let other = AuthBuckets::from_file(other)?;
    if other.revision() <= AuthBuckets::from_file(database)?.revision() {
        return Ok(());
    }
    write(database, &[(SETTINGS_BUCKET, other.settings), (USERS_BUCKET, other.users), (ROLES_BUCKET, other.roles)])
}

/// Removes the password of every user, or `only` of one. No password matches an empty hash, and etcd can set a new one.
pub fn clear_passwords(database: &Path, only: Option<&str>) -> io::Result<()> {
    let mut users = AuthBuckets::read(database)?.users;
    for (_, value) in users.iter_mut().filter(|(name, _)| only.is_none_or(|only| only.as_bytes() == name.as_slice())) {
        *value = User { password_hash: Vec::new(), ..User::decode(&**value)? }.encode_to_vec();
    }
    write(&open(database)?, &[(USERS_BUCKET, users)])
}

/// Whether `user` has this password and the role `root`.
pub fn accepts_root_login(stored: &SnapshotAuth, user: &str, password: &SecretString) -> bool {
    stored.root_password_hashes.get(user).is_some_and(|hash| {
        hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| parts.get_cost() <= MAX_BCRYPT_COST)
            && bcrypt::verify(password.expose_secret(), hash).unwrap_or(false)
    })
}

/// Gives `user` this password and the role `root`, if the database would otherwise reject the login.
pub fn ensure_root_login(database: &Path, user: &str, password: &SecretString) -> io::Result<()> {
    let stored = read(database)?;
    if !stored.auth.enabled || accepts_root_login(&stored, user, password) {
        return Ok(());
    }

    // etcd finds a role with a binary search.
    let mut roles = stored.auth.user(user).map(|known| known.roles.clone()).unwrap_or_default();
    roles.push(ROOT.to_owned());
    roles.sort();
    roles.dedup();

    let password_hash = bcrypt::hash(password.expose_secret(), BCRYPT_COST).map_err(io::Error::other)?.into_bytes();
    let record = User { name: user.into(), password_hash, roles, options: Some(Vec::new()) };
    put(database, USERS_BUCKET, user.as_bytes(), record.encode_to_vec())
}

/// Disables authentication. An unreadable database stays unchanged, so that etcd reports the damage.
pub fn disable(database: &Path) -> io::Result<()> {
    if read(database).is_ok_and(|stored| stored.auth.enabled) {
        put(database, SETTINGS_BUCKET, ENABLED_KEY, vec![0])?;
    }
    Ok(())
}

fn entries(reader: &mut Reader<&File>, bucket: &[u8]) -> io::Result<Entries> {
    let mut entries = BTreeMap::new();
    reader.scan(bucket, |key, value| {
        entries.insert(key.to_vec(), value.to_vec());
        Ok(true)
    })?;
    Ok(entries)
}

fn open(database: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(database)
}

fn put(database: &Path, bucket: &[u8], key: &[u8], value: Vec<u8>) -> io::Result<()> {
    let file = open(database)?;
    let mut entries = entries(&mut Reader::open(&file)?, bucket)?;
    entries.insert(key.to_vec(), value);
    write(&file, &[(bucket, entries)])
}

/// Replaces buckets, and ends the file with a new etcd checksum. The hash of a replaced password is erased.
fn write(file: &File, buckets: &[(&[u8], Entries)]) -> io::Result<()> {
    let mut reader = Reader::open(file)?;
    let stored_users = entries(&mut reader, USERS_BUCKET)?;
    let mut writer = Writer::append(reader)?;
    for (bucket, entries) in buckets {
        entries.iter().try_for_each(|(key, value)| writer.put(key, value))?;
        writer.end_bucket(bucket)?;
    }
    writer.finish()?;

    let replaces_users = |users: &Entries| stored_users.iter().any(|(name, user)| users.get(name) != Some(user));
    if buckets.iter().any(|(bucket, users)| *bucket == USERS_BUCKET && replaces_users(users)) {
        Reader::open(file)?.erase_free_pages()?;
    }
    file.set_len(file.metadata()?.len() / SECTOR_BYTES * SECTOR_BYTES)?;
    append_checksum(file)?;
    file.sync_all()
}
