//! `Findings`: what is wrong with a ledger. One fault can cause very many, so only the first are kept.

const LISTED_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Findings {
    /// All are listed, and take no place from the others.
    gaps: Vec<String>,
    listed: Vec<String>,
    pub(super) count: usize,
}

impl Findings {
    pub(super) fn add(&mut self, finding: String) {
        self.count += 1;
        if self.listed.len() < LISTED_MAX {
            self.listed.push(finding);
        }
    }

    pub(super) fn add_gap(&mut self, finding: String) {
        self.count += 1;
        self.gaps.push(finding);
    }

    pub(super) fn to_text(&self) -> String {
        let unlisted = self.count - self.gaps.len() - self.listed.len();
        let more = (unlisted > 0).then(|| format!("and {unlisted} more"));
        let lines = self.gaps.iter().chain(&self.listed).chain(&more);
        lines.map(|line| format!("  {line}\n")).collect()
    }
}
