//! Reads the server configuration and the users of the shipped Kubernetes manifest.

use serde::Deserialize as _;
use yaml_serde::{Deserializer, Value};

use crate::Result;

const MANIFEST: &str = include_str!("../../../../examples/deploy/kubernetes/redis.yaml");

/// The user of lock clients, in the manifest and in the fixture.
const CLIENT: &str = "locker";

/// The directives that only fit a pod.
const OF_THE_POD: [&str; 5] = ["port", "bind", "protected-mode", "dir", "aclfile"];

pub(super) struct Manifest {
    /// The lines of `redis.conf`, and all users but that of lock clients.
    pub(super) directives: Vec<String>,
    /// The ACL rule of lock clients, without their password.
    pub(super) rights: String,
}

impl Manifest {
    pub(super) fn read() -> Result<Self> {
        let (clients, others): (Vec<_>, Vec<_>) =
            lines("users.acl")?.into_iter().partition(|line| line.split_whitespace().nth(1) == Some(CLIENT));
        let client = clients.first().ok_or(format!("redis.yaml has no user {CLIENT}"))?;
        let rights = client
            .split_whitespace()
            .skip(2)
            .filter(|word| !["reset", "on"].contains(word) && !word.starts_with('>'));
        let mut directives = lines("redis.conf")?;
        directives
            .retain(|line| line.split_whitespace().next().is_some_and(|name| !OF_THE_POD.contains(&name)));
        directives.extend(others);
        Ok(Self { directives, rights: rights.collect::<Vec<_>>().join(" ") })
    }
}

/// The lines of a file in a ConfigMap or Secret.
fn lines(file: &str) -> Result<Vec<String>> {
    for document in Deserializer::from_str(MANIFEST) {
        let object = Value::deserialize(document)?;
        if let Some(text) = ["data", "stringData"].iter().find_map(|files| object[*files][file].as_str()) {
            return Ok(text.lines().map(str::to_owned).collect());
        }
    }
    Err(format!("redis.yaml has no {file}").into())
}
