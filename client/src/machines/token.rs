//! The text of a join token: `dbfs1-`, then 72 hexadecimal digits for the CA's pin (16 bytes), the secret (16 bytes),
//! and the start of the BLAKE3 digest of both (4 bytes).

use std::fmt;
use std::str::FromStr;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};

use crate::error::Error;

const PREFIX: &str = "dbfs1-";
const CHECKSUM_BYTES: usize = 4;

/// Lets one machine join, and identifies the installation's CA. Parsing finds it in any surrounding text, such as the
/// output of `dbfs invite`.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    pub(crate) ca_pin: [u8; 16],
    pub(crate) secret: [u8; 16],
}

impl JoinToken {
    /// Whether the first certificate of `ca_pem` is the CA of the token's installation.
    pub fn pins(&self, ca_pem: &str) -> bool {
        common::tls::ca_pin(ca_pem).is_ok_and(|pin| pin == self.ca_pin)
    }

    /// Names the token's invitation in lists and in the audit log. It is not secret.
    pub fn id(&self) -> String {
        proto::machines::invitation_id(blake3::hash(&self.secret).as_bytes())
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = [self.ca_pin, self.secret].concat();
        let checksum = blake3::hash(&bytes);
        bytes.extend(checksum.as_bytes().iter().take(CHECKSUM_BYTES));
        bytes
    }

    /// Decodes the first word of `text`.
    fn decode(text: &str) -> Option<Self> {
        let bytes = hex::decode(text.split(|it: char| !it.is_ascii_alphanumeric()).next()?).ok()?;
        let (ca_pin, rest) = bytes.split_first_chunk()?;
        Some(Self { ca_pin: *ca_pin, secret: *rest.first_chunk()? }).filter(|token| token.encode() == bytes)
    }
}

impl FromStr for JoinToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.to_ascii_lowercase();
        let mut tokens = text.split(PREFIX).skip(1).filter_map(Self::decode);
        let problem = match tokens.next() {
            Some(token) if tokens.all(|other| other == token) => return Ok(token),
            Some(_) => "the text holds several join tokens",
            None if text.contains(PREFIX) => "the join token is wrong: it is incomplete or mistyped",
            None => "the join token is wrong: it must start with dbfs1-",
        };
        let error = RpcError::new(Kind::Denied, ErrorCode::JoinToken, problem);
        Err(Error::Call { call: "join", source: Box::new(error.hint("copy one whole token from `dbfs invite`")) })
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", hex::encode(self.encode()))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: JoinToken = JoinToken { ca_pin: [0xab; 16], secret: [0x12; 16] };

    #[test]
    fn token_is_found_in_saved_output() {
        let command = format!("DBFS_JOIN_TOKEN={TOKEN} dbfs server --join dbfs1-a");
        let json = format!(r#"{{"command":"{command}","token":"{TOKEN}"}}"#);
        for text in [format!("\u{feff} {TOKEN}\r\n"), TOKEN.to_string().to_uppercase(), command, json] {
            assert_eq!(text.parse::<JoinToken>().unwrap(), TOKEN, "{text}");
        }
    }

    #[test]
    fn damaged_or_ambiguous_token_is_refused() {
        let text = TOKEN.to_string();
        let other = JoinToken { secret: [3; 16], ..TOKEN };
        for (text, problem) in [
            (String::new(), "must start with"),
            (text.replacen("12", "13", 1), "mistyped"),
            (text[..text.len() - 2].to_owned(), "incomplete"),
            (format!("{text}00"), "mistyped"),
            (format!("{text}\n{other}"), "several"),
        ] {
            let error = text.parse::<JoinToken>().unwrap_err();
            assert!(common::error::chain(&error).contains(problem), "{text}: {error:?}");
        }
    }
}
