//! Chooses the directory for a new log. Implements tests/spec/manager.md 3.3.

/// What the choice needs to know about a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    /// The number of current and future logs in it.
    pub(super) logs: usize,
    pub(super) is_online: bool,
    pub(super) is_cordoned: bool,
}

/// The indexes of the directories to try: those with the fewest logs first, and in their order if they have equally many. If only
/// cordoned directories are online, returns the first of them.
#[must_use]
pub(super) fn by_preference(candidates: &[Candidate]) -> Vec<usize> {
    let online = || {
        let all = candidates.iter().enumerate();
        all.filter(|(_, candidate)| candidate.is_online)
    };
    let mut uncordoned: Vec<(usize, &Candidate)> = online()
        .filter(|(_, candidate)| !candidate.is_cordoned)
        .collect();
    if uncordoned.is_empty() {
        return online().map(|(at, _)| at).take(1).collect();
    }
    uncordoned.sort_by_key(|(_, candidate)| candidate.logs);
    uncordoned.into_iter().map(|(at, _)| at).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(candidates: &[(usize, bool, bool)]) -> Vec<usize> {
        let candidates: Vec<_> = candidates
            .iter()
            .map(|&(logs, is_online, is_cordoned)| Candidate {
                logs,
                is_online,
                is_cordoned,
            })
            .collect();
        by_preference(&candidates)
    }

    #[test]
    fn manager_md_3_3_the_fewest_logs_and_the_first_of_those_alike() {
        assert_eq!(
            order(&[
                (3, true, false),
                (1, true, false),
                (1, true, false),
                (0, false, false)
            ]),
            [1, 2, 0]
        );
    }

    #[test]
    fn manager_md_3_3_cordoned_directories_get_nothing_unless_all_are() {
        assert_eq!(order(&[(0, true, true), (9, true, false)]), [1]);
        assert_eq!(
            order(&[(0, false, false), (5, true, true), (0, true, true)]),
            [1]
        );
        assert_eq!(order(&[(0, false, false)]), [0usize; 0]);
    }
}
