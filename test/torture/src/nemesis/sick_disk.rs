//! One member cannot read its tables and value files for a time, while it is under load.

use anyhow::Context as _;

use super::Nemesis;
use crate::damage::files_below;
use crate::read_errors::{ReadError, Unreadable};

impl Nemesis {
    pub(super) async fn fail_reads(&mut self, one: usize) -> anyhow::Result<()> {
        // A stop leaves tables and value files, and the next process has none of them in its
        // caches.
        self.supervisor.stop(&mut self.cluster, one).await?;
        let store = self.cluster.members[one].data.join("member/store").canonicalize()?;
        let mut files = files_below(&store)?;
        files.retain(|file| {
            file.parent().is_some_and(|it| it.ends_with("1/tables") || it.ends_with("values"))
        });
        let files = files.into_iter().map(|file| store.join(file)).collect();
        self.supervisor.wait_until_ready(&mut self.cluster).await?;

        let error = self.rng.pick(&ReadError::ALL);
        self.faulty.insert(one);
        let member = &mut self.cluster.members[one];
        let trace = member.log.with_extension("failed-calls");
        let process = member.process.as_mut().context("it is ready")?;
        let tracer = Unreadable { files, error }.attach(process, &trace).await?;
        let time = self.up_to(self.pace.long);
        self.wait(time).await?;
        let failed = tracer.end().await?;
        self.shared.journal().add("reads of files failed", failed);
        self.supervisor.timeline.push(format!("{error} for {time:.1?}, in {failed} calls"));
        Ok(())
    }
}
