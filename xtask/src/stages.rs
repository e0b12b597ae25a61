//! Runs the stages of a check, and reports the time of each stage and test.
//!
//! A failed stage does not stop the stages that can run without it, so one run reports all failures.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use quick_xml::events::Event;

use crate::command::target_dir;

/// Enough to show where a run's time goes. The file of times has the rest.
const SLOWEST_SHOWN: usize = 10;

/// The stages and tests that have run.
#[derive(Default)]
pub(crate) struct Stages {
    stages: Vec<Stage>,
    /// The slowest comes first.
    tests: Vec<TestTime>,
}

struct Stage {
    name: String,
    seconds: f64,
    failure: Option<anyhow::Error>,
}

struct TestTime {
    program: String,
    name: String,
    seconds: f64,
}

impl Stages {
    /// Runs one stage and returns whether it passed.
    pub(crate) fn run(&mut self, name: &str, work: impl FnOnce() -> anyhow::Result<()>) -> bool {
        self.run_tests(name, |_| work())
    }

    /// As [`Self::run`], for a stage that calls [`Self::add_test_times`].
    pub(crate) fn run_tests(&mut self, name: &str, work: impl FnOnce(&mut Self) -> anyhow::Result<()>) -> bool {
        println!("\n==> {name}");
        let start = Instant::now();
        let failure = work(self).err();
        let passed = failure.is_none();
        self.stages.push(Stage { name: name.to_owned(), seconds: start.elapsed().as_secs_f64(), failure });
        passed
    }

    /// Reads nextest's report, which has the XML format of `JUnit`.
    pub(crate) fn add_test_times(&mut self, report: &str) -> anyhow::Result<()> {
        let mut reader = quick_xml::Reader::from_str(report);
        loop {
            match reader.read_event()? {
                Event::Start(element) | Event::Empty(element) if element.name().0 == "testcase" => {
                    let get = |name: &str| -> anyhow::Result<String> {
                        let attribute = element.try_get_attribute(name)?;
                        Ok(attribute.with_context(|| format!("a test has no {name}"))?.value.into_owned())
                    };
                    let seconds = get("time")?.parse()?;
                    self.tests.push(TestTime { program: get("classname")?, name: get("name")?, seconds });
                }
                Event::Eof => break,
                _ => {}
            }
        }
        self.tests.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
        Ok(())
    }

    /// Prints the summary, and writes all times to `target/times/<run>.tsv`. The error lists every stage that failed.
    pub(crate) fn finish(self, root: &Path, run: &str) -> anyhow::Result<()> {
        if !self.tests.is_empty() {
            println!("\n==> the slowest of {} tests", self.tests.len());
        }
        for TestTime { program, name, seconds } in self.tests.iter().take(SLOWEST_SHOWN) {
            println!("{seconds:>7.1} s  {program} {name}");
        }
        println!("\n==> summary of {run}");
        let mut failures = Vec::new();
        for Stage { name, seconds, failure } in &self.stages {
            println!("{seconds:>7.1} s  {:<6}  {name}", if failure.is_some() { "FAILED" } else { "ok" });
            failures.extend(failure.iter().map(|error| format!("{name} FAILED: {error:#}")));
        }
        let total: f64 = self.stages.iter().map(|stage| stage.seconds).sum();
        let folder = target_dir(root).join("times");
        let file = folder.join(format!("{run}.tsv"));
        println!("{total:>7.1} s  in total; all times are in {}", file.display());
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&file, self.table()));
        ensure!(failures.is_empty(), "\n{}", failures.join("\n"));
        written.with_context(|| format!("cannot write {}", file.display()))
    }

    fn table(&self) -> String {
        let mut table = String::from("seconds\tprogram\tname\n");
        table.extend(self.stages.iter().map(|stage| format!("{:.2}\tstage\t{}\n", stage.seconds, stage.name)));
        table.extend(self.tests.iter().map(|test| format!("{:.2}\t{}\t{}\n", test.seconds, test.program, test.name)));
        table
    }
}
