//! Keeps the user's locale, and the settings for the user's own servers, away from a test server.
//!
//! All other variables arrive, because a server may need one such as `LD_LIBRARY_PATH` or
//! `JAVA_HOME`.

use std::env;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::process::Command;

/// Redis 8 refuses to start with a locale that is not installed.
const NAMES: &[&str] = &["LANG", "LANGUAGE"];

/// Some machines need options for Java. Only a choice of collector or heap size conflicts with
/// ours.
const JAVA_OPTIONS: &[&str] = &["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// The beginnings of Java's options for the size of the heap.
const HEAP_OPTIONS: &[&str] = &[
    "-Xms",
    "-Xmx",
    "-Xmn",
    "-XX:InitialHeapSize=",
    "-XX:MinHeapSize=",
    "-XX:MaxHeapSize=",
    "-XX:SoftMaxHeapSize=",
];

/// etcd refuses to start if a variable repeats one of its arguments.
const PREFIXES: &[&str] = &["LC_", "ETCD_", "MEMCACHED_", "PG"];

/// Older versions of etcd need this on Arm.
const NEEDED: &str = "ETCD_UNSUPPORTED_ARCH";

/// Keeps `command` from inheriting those variables. The ones that it sets itself stay.
pub(super) fn hide_users_settings(command: &mut Command) {
    for (name, value) in env::vars_os() {
        let is_chosen = command.get_envs().any(|(chosen, _)| chosen == name);
        if is_chosen {
            continue;
        }

        if JAVA_OPTIONS.iter().any(|java| name == *java) {
            command.env(name, without_conflicts(&value));
        } else if is_users_setting(&name.to_string_lossy()) {
            command.env_remove(name);
        }
    }
}

fn is_users_setting(name: &str) -> bool {
    if name == NEEDED {
        return false;
    }

    NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Removes the options for Java that conflict with ours, and keeps the others.
fn without_conflicts(options: &OsStr) -> OsString {
    let mut options = split_options(options.as_bytes());
    options.retain(|option| !is_conflict(&String::from_utf8_lossy(option)));
    OsString::from_vec(options.join(&b' '))
}

/// Splits at white space outside of quotes, as Java does.
fn split_options(text: &[u8]) -> Vec<&[u8]> {
    let mut options = Vec::new();
    let mut start = 0;
    let mut quote = None;

    for (index, &byte) in text.iter().enumerate() {
        match quote {
            Some(open) if byte == open => quote = None,
            None if matches!(byte, b'"' | b'\'') => quote = Some(byte),
            None if byte.is_ascii_whitespace() => {
                options.push(&text[start..index]);
                start = index + 1;
            }
            _ => {}
        }
    }

    options.push(&text[start..]);
    options
}

fn is_conflict(option: &str) -> bool {
    let option = option.trim_matches(['"', '\'']);
    let is_collector = option.starts_with("-XX:+Use") && option.ends_with("GC");
    is_collector || HEAP_OPTIONS.iter().any(|heap| option.starts_with(heap))
}

#[test]
fn only_conflicting_java_options_are_removed() {
    for (given, kept) in [
        ("-Xmx2g -XX:ReservedCodeCacheSize=32m\t-XX:+UseG1GC -Da=b", "-XX:ReservedCodeCacheSize=32m -Da=b"),
        ("-Da='b  -Xmx1g c' \"-Xms1g\" -XX:+DisableExplicitGC", "-Da='b  -Xmx1g c' -XX:+DisableExplicitGC"),
        ("-XX:InitialHeapSize=1g -XX:SoftMaxHeapSize=1g", ""),
    ] {
        assert_eq!(without_conflicts(given.as_ref()), kept);
    }
}
