//! Removes the credentials of a request from the error text of its reply. Servers and proxies quote requests, and the
//! text goes to logs and to users.

const HIDDEN: &str = "(hidden)";
/// A shorter text could be an ordinary word, and replacing it would reveal the secret.
const PART_BYTES_MIN: usize = 8;

/// Replaces each of `secrets` in `text`. A quote may have escaped the punctuation of a secret, so the long runs of
/// letters and digits between it are replaced too.
pub fn hide_secrets(text: &str, secrets: &[&str]) -> String {
    let runs = secrets.iter().flat_map(|secret| secret.split(|it: char| !it.is_ascii_alphanumeric()));
    let parts = secrets.iter().copied().chain(runs).filter(|part| part.len() >= PART_BYTES_MIN);
    parts.fold(text.to_owned(), |text, part| text.replace(part, HIDDEN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_hidden_also_in_an_escaped_quote() {
        for (text, expected) in [
            ("bad token Zm9vYmFyMTIz+cXV1eDQ1Ng==.", "bad token (hidden)."),
            ("token%3A%20Zm9vYmFyMTIz%2BcXV1eDQ1Ng%3D%3D", "token%3A%20(hidden)%2B(hidden)%3D%3D"),
            ("the secret is wrong", "the secret is wrong"),
        ] {
            assert_eq!(hide_secrets(text, &["Zm9vYmFyMTIz+cXV1eDQ1Ng==", "secret", ""]), expected);
        }
    }
}
