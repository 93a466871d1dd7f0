//! Takes over the data directory of an etcd at the first start.

use synod_server::engine::has_data_of_etcd;

use crate::config::ServeConfig;
use crate::failure::Failure;

/// Goes on with the data of an etcd that had this directory. Returns whether there was any.
pub fn take_over_etcd(config: &ServeConfig) -> Result<bool, Failure> {
    if config.wal_dir.is_some() && has_data_of_etcd(&config.data_dir) {
        return Err(Failure::usage(format!(
            "--wal-dir: etcd's data is taken over only if its log lies in {0}/member/wal. Make the member with `synod snapshot \
             restore {0} --data-dir ...`, and serve that directory with an empty --wal-dir",
            config.data_dir.display()
        )));
    }
    let taken = synod_server::engine::take_over_etcd(&config.data_dir);
    let Some(taken) = taken.map_err(|error| Failure::usage(error.to_string()))? else { return Ok(false) };
    taken.notes.iter().for_each(|message| tracing::warn!("{message}"));
    tracing::info!(
        revision = taken.revision,
        kept = %taken.kept.display(),
        "has taken over the data of etcd, whose own files are kept for the way back: delete them when you are content"
    );
    Ok(true)
}
