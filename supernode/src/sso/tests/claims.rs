//! Logins with the claims of real providers, from the verified token to the tables.

use dbfs_tests::fuzz::Target;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use serde_json::{Value, json};

use super::accounts::{groups_of, run};
use crate::config::Sso;
use crate::core::id_token::Verified;
use crate::machine::fixture::TestGroup;
use crate::sso::claims::{admit, limit_groups, needs_profile, plan_login};
use crate::sso::core::spelling;

fn settings(yaml: &str) -> Sso {
    Sso { issuer: "https://id.example".to_owned(), ..common::config::parse(yaml).unwrap() }
}

/// Like a supernode, this reads `profile` only if the token lacks something.
fn plan(config: &Sso, token: &Value, profile: &Value) -> Result<log::SsoLogin, String> {
    let subject = token["sub"].as_str().unwrap_or("1").to_owned();
    let id = Verified { subject, claims: token.clone(), digest: blake3::hash(b""), valid_millis: 1000 };
    let profile = if needs_profile(config, token) { profile } else { &Value::Null };
    plan_login(config, &id, profile).map_err(|error| error.message)
}

/// The user's name, or the code of the refusal.
fn log_in(bench: &mut TestGroup, yaml: &str, token: &Value) -> String {
    let mut login = limit_groups(&bench.tables, plan(&settings(yaml), token, &Value::Null).unwrap()).unwrap();
    login.group_names = login.groups.iter().map(|group| spelling::name_group(group)).collect();
    bench.now += 1;
    login.token_digest = bench.now.to_be_bytes().to_vec().into();
    run(bench, login)
}

/// The group that stands for the provider's group `claim`.
fn group_for(bench: &mut TestGroup, claim: &str) -> String {
    let user = log_in(bench, "", &json!({"groups": [claim]}));
    groups_of(bench, &user).concat()
}

/// Like [`log_in`], at the provider `issuer`.
fn log_in_at(bench: &mut TestGroup, issuer: &str, yaml: &str, token: &Value) -> String {
    let config = Sso { issuer: issuer.to_owned(), ..settings(yaml) };
    let Ok(mut login) = admit(&bench.tables, &config, plan(&config, token, &Value::Null).unwrap()) else {
        return "refused".to_owned();
    };
    bench.now += 1;
    login.token_digest = bench.now.to_be_bytes().to_vec().into();
    run(bench, login)
}

#[test]
fn public_provider_creates_users_only_under_a_restriction() {
    let token = json!({"preferred_username": "eve", "groups": ["staff"]});
    for issuer in [
        "https://accounts.google.com/",
        "https://GitLab.com:443",
        "https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0",
    ] {
        let mut bench = TestGroup::new();
        let settings = ["", "admin_group: staff", "allowed_groups: [staff]", ""];
        let users = settings.map(|yaml| log_in_at(&mut bench, issuer, yaml, &token));
        assert_eq!(users, ["refused", "refused", "eve", "eve"], "{issuer}");
    }
    for issuer in ["https://gitlab.com.example.org", "https://login.microsoftonline.com/1234/v2.0"] {
        assert_eq!(log_in_at(&mut TestGroup::new(), issuer, "", &token), "eve", "{issuer}");
    }
}

#[test]
fn group_that_anyone_can_create_at_a_public_provider_is_not_mapped() {
    let mut bench = TestGroup::new();
    assert_eq!(bench.change("root", Change::CreateGroup("finance".into())), "ok");
    let token = json!({"groups": ["acme", "acme/web", "acme-2", "finance"]});
    // Known groups stay, also without the restriction.
    for yaml in ["allowed_groups: [/acme]", ""] {
        let user = log_in_at(&mut bench, "https://gitlab.com", yaml, &token);
        assert_eq!(groups_of(&bench, &user), ["acme", "acme.web"]);
    }
}

#[test]
fn withheld_or_unreadable_groups_refuse_the_login() {
    let overage = json!({"_claim_names": {"groups": "src1"}});
    let none = json!({});
    for (token, profile, cause) in [
        (&overage, &none, "too many groups"),
        (&none, &overage, "too many groups"),
        (&overage, &json!({"groups": []}), "too many groups"),
        (&json!({"hasgroups": true}), &none, "too many groups"),
        (&json!({"hasgroups": "true", "groups": ["a"]}), &none, "too many groups"),
        (&json!({"groups": {"a": 1}}), &none, "not a list"),
        (&json!({"groups": ["a", {"name": "b"}]}), &none, "not a list"),
        (&none, &json!({"groups": [7]}), "not a list"),
    ] {
        for yaml in ["", "allowed_groups: [a]"] {
            assert!(plan(&settings(yaml), token, profile).unwrap_err().contains(cause), "{token} {profile}");
        }
    }
    assert_eq!(plan(&settings(""), &overage, &json!({"groups": ["a"]})).unwrap().groups, ["a"]);
    let unrelated = json!({"_claim_names": {"address": "src1"}, "hasgroups": false});
    for (yaml, token) in [("groups_claim: roles", &overage), ("groups_claim: ''", &overage), ("", &unrelated)] {
        assert!(plan(&settings(yaml), token, &none).unwrap().groups.is_empty(), "{yaml}");
    }
}

#[test]
fn membership_survives_a_list_that_exceeds_a_command() {
    let mut bench = TestGroup::new();
    assert_eq!(group_for(&mut bench, "zoo"), "zoo");
    let many = Vec::from_iter((0..1001).map(|number| format!("g{number}")).chain(["zoo".to_owned()]));
    let user = log_in(&mut bench, "", &json!({"groups": many}));
    assert_eq!(groups_of(&bench, &user)[0], "zoo");
}

#[test]
fn allowed_domain_needs_an_exact_verified_address() {
    let config = settings("allowed_domains: '@Work.example, büro.example'");
    let admits = |token: Value, profile: Value| plan(&config, &token, &profile).is_ok();
    let verified = |email: &str| json!({"email": email, "email_verified": true});
    for email in ["a@work.example", "A@WORK.Example", "a@büro.example"] {
        assert!(admits(verified(email), Value::Null), "{email}");
    }
    for domain in ["x.work.example", "homework.example", "work.example.org", "x@work.example", "wor\u{212a}.example"] {
        assert!(!admits(verified(&format!("a@{domain}")), Value::Null), "{domain}");
    }
    let email = "a@work.example";
    let thin = json!({"email": email, "preferred_username": email, "groups": []});
    assert!(admits(thin.clone(), verified(email)));
    assert!(!admits(thin, verified("a@home.example")));
    assert!(admits(json!({"email": email, "email_verified": "true"}), Value::Null));
    assert!(admits(json!({"email": email, "xms_edov": true}), Value::Null));
    assert!(!admits(json!({"email": email, "email_verified": "false"}), Value::Null));

    let google = Sso { issuer: "https://accounts.google.com".to_owned(), ..config.clone() };
    let tokens = [json!({"hd": "work.example"}), json!({"hd": "home.example"}), verified(email)];
    assert_eq!(tokens.map(|token| plan(&google, &token, &Value::Null).is_ok()), [true, false, false]);
    let unset_variable = settings("allowed_domains: ''");
    assert!(plan(&unset_variable, &verified("a@"), &Value::Null).unwrap_err().contains("allowed_domains"));
}

#[test]
fn subject_claim_keeps_accounts_and_never_matches_another_claim() {
    let mut bench = TestGroup::new();
    for (claim, sub, oid, name) in [
        ("sub", "1", "a", "eve"),
        ("oid", "2", "1", "eve-2"),
        ("oid", "1", "a", "eve"),
        ("oid", "of a new client", "a", "eve"),
        ("sub", "a", "b", "eve-3"),
    ] {
        let token = json!({"sub": sub, "oid": oid, "name": "Eve"});
        assert_eq!(log_in(&mut bench, &format!("subject_claim: {claim}"), &token), name, "{token}");
    }
    let token = json!({"blank": " ", "list": ["a"], "float": 1e30, "long": "x".repeat(256), "email": "a@b"});
    for claim in ["absent", "blank", "list", "float", "long", "email"] {
        let refusal = plan(&settings(&format!("subject_claim: {claim}")), &token, &Value::Null).unwrap_err();
        assert!(refusal.contains("subject_claim"), "{claim}");
    }
}

#[test]
fn names_of_every_script_are_transliterated() {
    let mut bench = TestGroup::new();
    for (preferred, name) in [
        ("Søren", "soren"),
        ("Łukasz.Æbelø@example.org", "lukasz.aebelo"),
        ("Zoe\u{308} Groß", "zoe-gross"),
        ("Ольга Петрова", "olga-petrova"),
        ("Νίκος", "nikos"),
        ("李明", "liming"),
        ("r\u{43e}\u{43e}t", "root-2"),
        ("🙂", "mail"),
    ] {
        let token = json!({"sub": preferred, "preferred_username": preferred, "email": "mail@example.org"});
        assert_eq!(log_in(&mut bench, "", &token), name);
    }
}

#[test]
fn group_created_in_advance_is_used_once_and_not_by_an_imitation() {
    let mut bench = TestGroup::new();
    let long = "x".repeat(64);
    for name in ["sales-emea", "r-d-oslo", "okonomi", "prodazhi", "finance", "group", &long[..63]] {
        assert_eq!(bench.change("root", Change::CreateGroup(name.to_owned())), "ok");
    }
    assert_eq!(["finance", "sales-emea"].map(|group| bench.set_member(group, "root", true)), ["ok"; 2]);
    for imitation in ["okonomi!", " okonomi", "oko\u{200b}nomi", "\u{43e}konomi", "\u{ff4f}konomi"] {
        assert!(group_for(&mut bench, imitation).starts_with("okonomi-"), "{imitation}");
    }
    assert!(["fínance", "🙂", &long].iter().all(|claim| group_for(&mut bench, claim).contains('-')));
    let used = ["Sales - EMEA", "R&D (Oslo)", "Økonomi", "Продажи"].map(|claim| group_for(&mut bench, claim));
    assert_eq!(used, ["sales-emea", "r-d-oslo", "okonomi", "prodazhi"]);
    assert!(["Sales – EMEA", "sales-emea"].iter().all(|claim| group_for(&mut bench, claim).starts_with("sales-emea-")));
}

mod fuzz {
    use super::*;

    #[test]
    fn claims_give_valid_names_or_a_refusal() {
        let config = settings("{allowed_domains: [b.example], subject_claim: oid}");
        let read = move |bytes: &[u8]| {
            let Ok(token) = serde_json::from_slice(bytes) else { return false };
            let Ok(login) = plan(&config, &token, &Value::Null) else { return false };
            assert!(login.name.is_ascii());
            assert!(login.groups.iter().all(|it| proto::account::check_name(&spelling::name_group(it).name).is_ok()));
            true
        };
        let token = json!({"oid": 7, "email": "ø@b.example", "email_verified": true, "groups": ["/Я - 李 (x)"]});
        dbfs_tests::fuzz::run(&[Target::parser("claims", [token.to_string()], read)]);
    }
}
