//! The rules of `tests/tiers.txt` for one test binary. The head of that file describes the format.

use super::Tier;

pub(super) struct Rules<'a>(Vec<Rule<'a>>);

struct Rule<'a> {
    /// The name of a test, or the beginning of names followed by `*`.
    pattern: &'a str,
    tiers: &'static [Tier],
}

impl Rule<'_> {
    fn matches(&self, test: &str) -> bool {
        self.pattern.strip_suffix('*').map_or(test == self.pattern, |prefix| test.starts_with(prefix))
    }
}

impl<'a> Rules<'a> {
    pub(super) fn parse(text: &'a str, binary: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let words: Vec<&str> = line.split_whitespace().take_while(|word| !word.starts_with('#')).collect();
            let (tiers, owner, pattern): (&[Tier], _, _) = match words[..] {
                [] => continue,
                ["first", owner, pattern] => (&[Tier::First], owner, pattern),
                ["second", owner, pattern] => (&[Tier::Second], owner, pattern),
                ["both", owner, pattern] => (&[Tier::First, Tier::Second], owner, pattern),
                _ => {
                    return Err(format!(
                        "tests/tiers.txt:{number}: expected first, second or both, a binary and a test"
                    ));
                }
            };
            if owner == binary {
                rules.push(Rule { pattern, tiers });
            }
        }
        Ok(Self(rules))
    }

    /// Fails if a rule matches none of `tests`. Otherwise a test that is renamed would change its tier unnoticed.
    pub(super) fn check_all_match(&self, tests: &[String]) -> Result<(), String> {
        match self.0.iter().find(|rule| !tests.iter().any(|test| rule.matches(test))) {
            Some(rule) => Err(format!("tests/tiers.txt: no test matches {}; correct or remove it", rule.pattern)),
            None => Ok(()),
        }
    }

    pub(super) fn includes(&self, tier: Tier, test: &str) -> bool {
        let rule = self.0.iter().rfind(|rule| rule.matches(test));
        rule.map_or(tier == Tier::First, |rule| rule.tiers.contains(&tier))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# A comment\r\nsecond real *\r\n\nfirst real files::* # why\nboth real files::random\n";

    #[test]
    fn last_matching_rule_decides_and_the_default_is_the_first_tier() {
        let tiers = |binary, test| {
            [Tier::First, Tier::Second].map(|tier| Rules::parse(TEXT, binary).unwrap().includes(tier, test))
        };
        assert_eq!(tiers("real", "faults::kill"), [false, true]);
        assert_eq!(tiers("real", "files::random_names"), [true, false]);
        assert_eq!(tiers("real", "files::random"), [true, true]);
        assert_eq!(tiers("model", "faults::kill"), [true, false]);
    }

    #[test]
    fn malformed_and_outdated_rules_are_errors() {
        assert!(Rules::parse("\nthird real *", "model").is_err_and(|error| error.contains(":2:")));
        let rules = Rules::parse(TEXT, "real").unwrap();
        assert_eq!(rules.check_all_match(&["files::random".to_owned()]), Ok(()));
        assert!(rules.check_all_match(&["files::renamed".to_owned()]).unwrap_err().contains("files::random"));
    }
}
