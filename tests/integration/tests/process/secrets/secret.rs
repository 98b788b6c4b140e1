//! The encodings in which a secret could leak.

use base64::prelude::{BASE64_STANDARD, Engine as _};

/// A value that no output may contain.
pub(crate) struct Secret {
    /// The secret's name in a failure message.
    what: String,
    forms: Vec<String>,
}

impl Secret {
    pub(crate) fn new(what: impl Into<String>, bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        let mut forms = vec![
            percent_encoded(bytes, "%"),
            percent_encoded(bytes, "%").to_lowercase(),
            // Whole groups of three bytes match whatever follows the secret.
            BASE64_STANDARD.encode(&bytes[..bytes.len() / 3 * 3]),
            hex(bytes),
            hex(bytes).to_uppercase(),
            // As Debug prints a list of bytes.
            format!("{bytes:?}").trim_matches(['[', ']']).to_owned(),
            bytes.escape_ascii().to_string(),
        ];
        forms.extend(String::from_utf8(bytes.to_vec()));
        Self { what: what.into(), forms }
    }

    /// Takes an owner token as a server stores it. Both its hex digits and its bytes are secret.
    pub(crate) fn token(digits: &str) -> [Self; 2] {
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        [Self::new("an owner token", digits), Self::new("the bytes of an owner token", bytes)]
    }

    #[track_caller]
    pub(crate) fn is_not_in(&self, text: &str) {
        let found = self.forms.iter().find(|form| text.contains(&***form));
        assert!(found.is_none(), "{} as {found:?} in: {text}", self.what);
    }

    pub(crate) fn is_in(&self, text: &str) -> bool {
        self.forms.iter().any(|form| text.contains(&**form))
    }
}

/// Percent-encodes everything but letters and digits.
pub(crate) fn percent_encoded(bytes: &[u8], sign: &str) -> String {
    let encode = |byte: &u8| match byte.is_ascii_alphanumeric() {
        true => char::from(*byte).to_string(),
        false => format!("{sign}{byte:02X}"),
    };
    bytes.iter().map(encode).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn a_secret_is_found_in_every_form() {
    let secret = Secret::new("a password", "p/w d+1");
    for text in [
        "x p/w d+1 x".to_owned(),
        "redis://u:p%2Fw%20d%2B1@h".to_owned(),
        "p%2fw%20d%2b1".to_owned(),
        // The Base64 of "p/w d+1" has this prefix, whatever follows.
        format!("Basic {}==", "cC93IGQr"),
        "702f7720642b31".to_owned(),
        format!("{:?}", "p/w d+1".as_bytes()),
        format!("{:?}", Some(b"p/w d+1")),
        format!("{:?}", "a p/w d+1 \n"),
    ] {
        assert!(secret.is_in(&text), "{text}");
    }
    assert!(!secret.is_in("p/w d-1, p w d 1"));
    let [digits, bytes] = Secret::token("00ff10");
    assert!(digits.is_in("redlock:a=00ff10") && bytes.is_in("Token([0, 255, 16])"));
}
