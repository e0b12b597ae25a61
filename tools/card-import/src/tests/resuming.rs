//! Resuming from result files, with a node that may have lost lines.

use crate::resume::{ImportIds, Resumed, resume};
use std::io::Write as _;
use tally_domain::RequestId;

const CURRENT: RequestId = RequestId([0xcc; 16]);
const SALTED: RequestId = RequestId([0xaa; 16]);
const UNSALTED: RequestId = RequestId([0xbb; 16]);
const FIRST: RequestId = RequestId([1; 16]);
const SECOND: RequestId = RequestId([2; 16]);
const NEW: RequestId = RequestId([9; 16]);
const TOKENS: &str = "2,tok_a\n4,tok_b\n5,tok_c\n7,tok_d\n";

struct Files(tempfile::TempDir);

impl Files {
    fn new(out: &str, rejects: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("out"), out).unwrap();
        std::fs::write(dir.path().join("rejects"), rejects).unwrap();
        Self(dir)
    }

    fn with_runs(self, file: &str, runs: &str) -> Self {
        std::fs::write(self.0.path().join(format!("{file}.runs")), format!("runs,{CURRENT}\n{runs}")).unwrap();
        self
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.path().join(name)).unwrap_or_default()
    }

    /// The node fails if it is asked about a run that `progress` lacks.
    async fn resume(&self, progress: &[(RequestId, u64)]) -> anyhow::Result<Resumed> {
        let node = async |run| {
            let found = progress.iter().find(|(id, _)| *id == run);
            found.map(|(_, line)| *line).ok_or_else(|| anyhow::anyhow!("no response"))
        };
        let ids = ImportIds { current: CURRENT, salted: SALTED, unsalted: Some(UNSALTED) };
        resume((&self.0.path().join("out"), &self.0.path().join("rejects")), ids, NEW, node).await
    }

    async fn assert_refused(&self, expected: &str) {
        let before = [self.read("out"), self.read("rejects")];
        let error = self.resume(&[]).await.err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!([self.read("out"), self.read("rejects")], before);
    }
}

#[tokio::test]
async fn import_continues_after_the_last_line_that_both_the_file_and_the_node_have() {
    for (first, second, last_line, rejected, runs) in [
        (4, 9, 7, 2, format!("0,{FIRST}\n4,{SECOND}\n")),
        (4, 6, 5, 1, format!("0,{FIRST}\n4,{SECOND}\n")),
        // The first run stored lines 5 and 7 too, but the file has the second run's tokens for them.
        (7, 0, 4, 1, format!("0,{FIRST}\n")),
        (2, 0, 2, 0, format!("0,{FIRST}\n")),
        (0, 0, 0, 0, String::new()),
    ] {
        let files = Files::new(
            &format!("import,{CURRENT}\n{TOKENS}9,tok_"),
            &format!("import,{CURRENT}\n3,bad\n6,bad\n8,bad\n"),
        )
        .with_runs("out", &format!("0,{FIRST}\n4,{SECOND}\n"));
        let mut resumed = files.resume(&[(FIRST, first), (SECOND, second)]).await.unwrap();
        assert_eq!((resumed.last_done_line, resumed.rejected_before), (last_line, rejected));
        assert_eq!(files.read("rejects").lines().count() as u64, 1 + rejected);
        let void = files.read(&format!("out.void-{NEW}"));
        assert_eq!(resumed.void.is_some(), last_line < 7);
        if let Some(named) = &resumed.void {
            assert!(named.warning().contains(&format!("lines {void:.1} to 7 are void")), "{}", named.warning());
        }
        resumed.out.write_all(void.as_bytes()).unwrap();
        assert_eq!(files.read("out"), format!("import,{CURRENT}\n{TOKENS}"));
        assert_eq!(files.read("out.runs"), format!("runs,{CURRENT}\n{runs}{last_line},{NEW}\n"));
        files.assert_refused("another import is writing").await;
    }
}

#[tokio::test]
async fn run_without_tokens_is_forgotten() {
    let files =
        Files::new(&format!("import,{CURRENT}\n{TOKENS}"), "").with_runs("out", &format!("0,{FIRST}\n7,{SECOND}\n"));
    files.resume(&[(FIRST, 7)]).await.unwrap();
    assert_eq!(files.read("out.runs"), format!("runs,{CURRENT}\n0,{FIRST}\n7,{NEW}\n"));
}

#[tokio::test]
async fn files_of_release_0_3_are_checked_and_older_ones_are_reported_as_unchecked() {
    let files = Files::new(&format!("import,{SALTED}\n{TOKENS}"), "");
    let resumed = files.resume(&[(SALTED, 4)]).await.unwrap();
    assert_eq!((resumed.last_done_line, resumed.last_unchecked_line), (4, 0));

    let files = Files::new(&format!("import,{UNSALTED}\n{TOKENS}"), "");
    for _ in 0..2 {
        let resumed = files.resume(&[]).await.unwrap();
        assert_eq!((resumed.last_done_line, resumed.last_unchecked_line), (7, 7));
    }
}

#[tokio::test]
async fn files_stay_unchanged_if_they_are_edited_or_swapped_or_the_node_is_silent() {
    let out = format!("import,{CURRENT}\n{TOKENS}");
    let runs = format!("0,{FIRST}\n");
    Files::new(&out, "").with_runs("out", &runs).assert_refused("no response").await;
    Files::new("", &out).with_runs("rejects", &runs).assert_refused("swapped").await;
    Files::new(&out, "").assert_refused("out.runs is missing").await;
    Files::new(&out, "").with_runs("out", "0;1").assert_refused("out.runs was edited").await;
    for edited in [out.replace('\n', "\r"), out.replace('\n', "\r\n"), out.replace(',', ";"), out.replace("5,", "3,")] {
        Files::new(&edited, "").with_runs("out", &runs).assert_refused("was edited").await;
    }
}

#[tokio::test]
async fn different_import_may_reuse_an_output_file_that_has_no_results() {
    let other = format!("import,{SECOND}\n");
    let files = Files::new(&other, "");
    files.resume(&[]).await.unwrap();
    assert_eq!(files.read("out"), format!("import,{CURRENT}\n"));
    Files::new(&(other + TOKENS), "").assert_refused("choose a new file").await;
}

#[tokio::test]
async fn unrelated_file_is_not_replaced_by_the_list_of_runs() {
    let files = Files::new("", "");
    std::fs::write(files.0.path().join("out.runs"), "notes").unwrap();
    files.assert_refused("no list of runs").await;
    assert_eq!(files.read("out.runs"), "notes");
}

/// With another ID, an updated program could not resume a half-done import.
#[test]
fn every_option_gives_the_import_id_that_0_4_0_gives() {
    use crate::expiry::Format;

    for (format, expected) in [
        (Format::Mmyy, "9da9b2d80b02cbf60c17205aadcbcefb"),
        (Format::Mmyyyy, "e3d128264323ff0c5230ef89af245e08"),
        (Format::Yymm, "f5ae2a984619a797cf9ca4670b446bff"),
        (Format::Yyyymm, "766ac2f70628494938b19d6d39af44bc"),
        (Format::Yyyymmdd, "35708e7bde81a1df6cb9b20425b18bc5"),
    ] {
        let options = crate::ColumnOptions {
            number_column: Some("1".into()),
            subject_column: Some("2".into()),
            expiry_column: Some("3".into()),
            month_column: Some("4".into()),
            year_column: Some("5".into()),
            holder_column: Some("6".into()),
            transaction_id_column: Some("7".into()),
            transaction_link_id_column: Some("8".into()),
            card_id_column: Some("9".into()),
            ignore_column: vec!["10".into()],
            expiry_format: Some(format),
            ..Default::default()
        };
        let id = crate::import_id(&crate::KeyName::parse("cards").unwrap(), &crate::Digest([7; 32]), &options);
        assert_eq!(id.unwrap().to_string(), expected);
    }
}
