//! Administers an ensemble through etcd's JSON interface over HTTP, which needs no client library.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::EtcdEnsemble;
use crate::ServerError;

impl EtcdEnsemble {
    /// Sends a request with administrator permissions to a running member, and returns the JSON of
    /// the reply. For example `ensemble.ask("lease/leases", "{}")`. Keys and values are in base64,
    /// numbers in quotes.
    ///
    /// # Errors
    /// [`ServerError::Refused`] if etcd refuses it, [`ServerError::Io`] if there is no reply in
    /// time, [`ServerError::NotRunning`] if no member is running.
    pub fn ask(&self, path: &str, request: &str) -> Result<String, ServerError> {
        self.send(path, request, self.log_in()?.as_deref())
    }

    /// Returns a token with administrator permissions, or `None` if the ensemble needs none.
    pub(super) fn log_in(&self) -> Result<Option<String>, ServerError> {
        if !self.options.auth {
            return Ok(None);
        }

        let log_in = format!(r#"{{"name":"root","password":"{}"}}"#, self.password());
        let reply = self.send("auth/authenticate", &log_in, None)?;
        Ok(texts(&reply, "token").into_iter().next())
    }

    fn send(&self, path: &str, request: &str, token: Option<&str>) -> Result<String, ServerError> {
        let mut result = Err(ServerError::NotRunning { server: "etcd".to_owned() });
        for member in self.iter().filter(|member| member.home.is_responsive()) {
            result = member.post(path, request, token);
            if !matches!(result, Err(ServerError::Io { .. })) {
                break;
            }
        }
        result
    }

    /// The names of all keys, sorted.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn keys(&self) -> Result<Vec<String>, ServerError> {
        // Start with the smallest possible key.
        let reply = self.ask("kv/range", r#"{"key":"AA==","range_end":"AA==","keys_only":true}"#)?;
        let mut keys: Vec<_> = texts(&reply, "key").iter().map(|key| decoded(key)).collect();
        keys.sort_unstable();
        Ok(keys)
    }

    /// The keys of locks that are held. Keys of the library itself, such as counters, are left out.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn lock_keys(&self) -> Result<Vec<String>, ServerError> {
        let mut keys = self.keys()?;
        keys.retain(|key| !key.starts_with("#redlock:") || key.starts_with("#redlock:esc:"));
        Ok(keys)
    }

    /// The value of a key; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn value(&self, key: &str) -> Result<Option<String>, ServerError> {
        let reply = self.ask("kv/range", &format!(r#"{{"key":"{}"}}"#, BASE64_STANDARD.encode(key)))?;
        Ok(texts(&reply, "value").first().map(|value| decoded(value)))
    }

    /// The id of the lease of a key; `None` if it has none.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn lease_of(&self, key: &str) -> Result<Option<i64>, ServerError> {
        let reply = self.ask("kv/range", &format!(r#"{{"key":"{}"}}"#, BASE64_STANDARD.encode(key)))?;
        Ok(texts(&reply, "lease").first().and_then(|id| id.parse().ok()))
    }

    /// Writes a key without a lease.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn put(&self, key: &str, value: &str) -> Result<(), ServerError> {
        let request = format!(
            r#"{{"key":"{}","value":"{}"}}"#,
            BASE64_STANDARD.encode(key),
            BASE64_STANDARD.encode(value)
        );
        self.ask("kv/put", &request).map(drop)
    }

    /// The ids of all leases.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn leases(&self) -> Result<Vec<i64>, ServerError> {
        let reply = self.ask("lease/leases", "{}")?;
        Ok(texts(&reply, "ID").iter().filter_map(|id| id.parse().ok()).collect())
    }

    /// How many seconds a lease still lasts; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn lease_lasts(&self, id: i64) -> Result<Option<u64>, ServerError> {
        let reply = self.ask("lease/timetolive", &format!(r#"{{"ID":"{id}"}}"#))?;
        Ok(texts(&reply, "TTL").first().and_then(|left| left.parse().ok()))
    }

    /// Ends a lease, and deletes its keys.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn revoke(&self, id: i64) -> Result<(), ServerError> {
        self.ask("lease/revoke", &format!(r#"{{"ID":"{id}"}}"#)).map(drop)
    }

    /// The ids of the leases for locks. `EtcdNode` marks leases for fencing counters by bit 62;
    /// they are left out.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub fn lock_leases(&self) -> Result<Vec<i64>, ServerError> {
        let mut leases = self.leases()?;
        leases.retain(|id| id & (1 << 62) == 0);
        Ok(leases)
    }

    /// Stores the id of the restart guard, before authentication is enabled.
    pub(super) fn admit(&self, id: &str) -> Result<(), ServerError> {
        let key = BASE64_STANDARD.encode("#redlock:id");
        let value = BASE64_STANDARD.encode(id);
        self.send("kv/put", &format!(r#"{{"key":"{key}","value":"{value}"}}"#), None).map(drop)
    }

    /// Creates a user with exactly the permissions that the library documents, and enables
    /// authentication.
    pub(super) fn enable_auth(&self) -> Result<(), ServerError> {
        let user = Self::USER;
        let password = self.password();
        for name in ["root", user] {
            self.send("auth/user/add", &format!(r#"{{"name":"{name}","password":"{password}"}}"#), None)?;
            self.send("auth/role/add", &format!(r#"{{"name":"{name}"}}"#), None)?;
            self.send("auth/user/grant", &format!(r#"{{"user":"{name}","role":"{name}"}}"#), None)?;
        }

        for prefix in &self.options.prefixes {
            // The range ends at the first key after those with this prefix.
            let mut end = prefix.clone().into_bytes();
            if let Some(last) = end.last_mut() {
                *last += 1;
            }

            let key = BASE64_STANDARD.encode(prefix);
            let end = BASE64_STANDARD.encode(end);
            let permission = format!(r#"{{"permType":"READWRITE","key":"{key}","range_end":"{end}"}}"#);
            self.send("auth/role/grant", &format!(r#"{{"name":"{user}","perm":{permission}}}"#), None)?;
        }

        self.send("auth/enable", "{}", None).map(drop)
    }
}

/// The values of all fields with this name, in a JSON text without escapes.
pub(super) fn texts(json: &str, field: &str) -> Vec<String> {
    let lead = format!(r#""{field}":""#);
    json.split(&lead).skip(1).filter_map(|rest| rest.split('"').next()).map(str::to_owned).collect()
}

fn decoded(base64: &str) -> String {
    String::from_utf8_lossy(&BASE64_STANDARD.decode(base64).unwrap_or_default()).into_owned()
}
