//! Keeps a problem that can no longer be observed, such as the loss of a LAC that has gone, until it is known to be
//! over.

use holdfast_api::{Condition, ConditionCode};
use serde::{Deserialize, Serialize};

use super::detector::Ended;

const HELD_MAX: usize = 4_096;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldProblems(Vec<Held>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Held {
    problem: Condition,
    /// Whether the last check of this process has found the problem.
    #[serde(skip)]
    is_observed: bool,
}

impl HeldProblems {
    /// Takes the result of a check for one code. `is_over` decides about each problem that the check has not found,
    /// given its subject and whether the previous check did. Returns how many problems exceed the limit.
    pub(super) fn update(
        &mut self,
        now_s: u64,
        code: ConditionCode,
        mut found: Vec<Condition>,
        is_over: impl Fn(&str, bool) -> bool,
    ) -> u64 {
        self.0.retain_mut(|held| {
            if held.problem.code != code.name() {
                return true;
            }
            let Some(at) = found.iter().position(|it| it.subject == held.problem.subject) else {
                return !is_over(&held.problem.subject, std::mem::take(&mut held.is_observed));
            };
            *held = Held::observed(found.remove(at), held.problem.since_unix_s);
            true
        });
        self.0.extend(found.into_iter().map(|problem| Held::observed(problem, now_s)));
        self.0.drain(self.0.len().min(HELD_MAX)..).count() as u64
    }

    pub(super) fn end(&mut self, ended: &Ended) {
        self.0.retain(|Held { problem, .. }| {
            problem.subject != ended.subject
                || problem.code != ended.code
                || problem.since_unix_s > ended.at_s
        });
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = Condition> {
        self.0.iter().map(|held| {
            let mut problem = held.problem.clone();
            if !held.is_observed {
                problem.text += " (last known state: there is no newer measurement)";
            }
            problem
        })
    }
}

impl Held {
    fn observed(problem: Condition, since_unix_s: u64) -> Self {
        Self { problem: Condition { since_unix_s, ..problem }, is_observed: true }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_api::ConditionCode::{LacLoss, RadiusDown};

    use super::*;

    #[test]
    fn unobserved_problem_stays_until_it_is_over_or_dismissed() {
        let mut held = HeldProblems::default();
        let found = || vec![LacLoss.about("a", "loss"), LacLoss.about("b", "loss")];
        held.update(10, LacLoss, found(), |_, _| true);
        held.update(20, LacLoss, found(), |_, _| true);
        held.update(30, RadiusDown, vec![], |_, _| true);
        held.update(30, LacLoss, vec![], |subject, _| subject == "a");
        let ended = |at_s| Ended { code: "lac_loss".into(), subject: "b".into(), at_s };
        held.end(&ended(9));
        let [left] = &Vec::from_iter(held.problems())[..] else { panic!("{held:?}") };
        assert!(left.subject == "b" && left.since_unix_s == 10 && left.text.contains("last known"));
        held.end(&ended(10));
        assert_eq!(held, HeldProblems::default());
    }
}
