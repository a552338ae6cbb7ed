//! Counts votes in a cluster that may not respond to the console.
//!
//! Before 3.5.20, etcd's database does not record a promotion, so a learner may be a voter by now. Each answer assumes
//! the role with which a restart does more harm.

use quorate_domain::clusters::quorum::Tolerance;

/// The names in etcd's member list.
pub(super) struct Roles {
    pub voters: Vec<String>,
    pub learners: Vec<String>,
}

impl Roles {
    pub fn may_have_quorum(&self, is_up: impl Fn(&String) -> bool) -> bool {
        let (voters, learners) = self.count(is_up);
        Tolerance::new(self.voters.len() + learners, voters + learners).has_quorum()
    }

    pub fn tolerates_a_restart(&self, is_up: impl Fn(&String) -> bool) -> bool {
        let (voters, learners) = self.count(is_up);
        Tolerance::new(self.voters.len() + self.learners.len() - learners, voters).tolerated_failures() > 0
    }

    /// The number of voters and of learners that are up.
    fn count(&self, is_up: impl Fn(&String) -> bool) -> (usize, usize) {
        let count = |names: &[String]| names.iter().filter(|name| is_up(name)).count();
        (count(&self.voters), count(&self.learners))
    }
}

#[test]
fn learner_neither_hides_a_quorum_nor_adds_fault_tolerance() {
    // Each letter is a member.
    for (voters, learners, up, may_have_quorum, tolerates_a_restart) in [
        ("abc", "l", "ab", true, false),
        ("abc", "l", "abl", true, false),
        ("abc", "l", "abcl", true, true),
        ("abc", "l", "al", false, false),
        ("ab", "l", "abl", true, false),
        // These learners may have been promoted.
        ("a", "lm", "lm", true, false),
        ("abc", "lm", "abc", true, false),
    ] {
        let names = |letters: &str| letters.chars().map(String::from).collect();
        let roles = Roles { voters: names(voters), learners: names(learners) };
        let is_up = |name: &String| up.contains(name.as_str());
        assert_eq!(
            (roles.may_have_quorum(is_up), roles.tolerates_a_restart(is_up)),
            (may_have_quorum, tolerates_a_restart),
            "voters {voters}, learners {learners}, up {up}"
        );
    }
}
