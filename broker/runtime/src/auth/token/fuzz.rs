//! Feeds arbitrary key sets and tokens to the verifier.

use std::sync::LazyLock;

use replicamq_config::{Embedded, Issuer};

use super::TokenLogin;
use super::jwt::{Key, Unverified, is_jwt};

const NOW_MS: u64 = 1_000_000;

static ISSUER: LazyLock<Issuer> = LazyLock::new(|| {
    let text =
        "store = 'memory'\n[[issuer]]\nname = 'a'\nurl = 'https://a.example'\naudience = 'mq'";
    let sources = Embedded {
        texts: vec![text.to_owned()],
        ..Embedded::default()
    };
    sources
        .load()
        .expect("the text is valid")
        .config
        .authentication
        .issuers
        .remove(0)
});

/// The input is a key set and a token, on one line each.
fn verify(data: &[u8]) -> Option<TokenLogin> {
    let (keys, token) = str::from_utf8(data).ok()?.split_once('\n')?;
    let keys = Key::parse_set(keys).unwrap_or_default();
    let token = Unverified::parse(is_jwt(token).then_some(token)?).ok()?;
    let claims = token
        .verify(&ISSUER, super::jwt::Audience::Broker, &keys, NOW_MS)
        .ok()?;
    claims.login(&ISSUER).ok()
}

/// Panics if an accepted token has expired or names no user.
#[cfg_attr(
    not(fuzzing),
    expect(unreachable_pub, reason = "exported to the fuzzer only")
)]
pub fn fuzz_tokens(data: &[u8]) {
    assert!(verify(data).is_none_or(|it| it.expires_ms > NOW_MS && !it.subject.is_empty()));
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn no_mutation_of_a_token_or_its_keys_gives_another_identity() {
        let valid = include_bytes!("../../../../../tests/fuzz/corpus/tokens/ES256");
        assert_eq!(verify(valid).unwrap().subject, "ann");
        replicamq_fuzzing::replay("tokens", |data| {
            fuzz_tokens(data);
            let Some(original) = verify(data) else { return };
            let mut rng = StdRng::seed_from_u64(1);
            for _ in 0..300 {
                let mut mutated = data.to_vec();
                mutated[rng.random_range(..data.len())] = rng.random_range(..128);
                assert!(verify(&mutated).is_none_or(|login| login == original));
            }
        });
    }
}
