//! `synod check`: checks whether a history is consistent. As in etcdctl, `check perf` and
//! `check datascale` are about a running cluster.

use synod_cli_support::{Exit, Failure};
use synod_ctl::Context;
use synod_ctl::check::ClusterCheck;

const EXAMPLES: &str = "\
Examples:
  Check whether a history, such as one from Jepsen, is linearizable:
      synod check history.edn
      zcat history.edn.gz | synod check -

  Also write a web page that shows the problem:
      synod check etcd.log --html why.html

  Check another consistency model, or all models:
      synod check txns.edn --model serializable
      synod check history.edn --model all

  Check the report of one of etcd's robustness tests:
      synod check report/

  Record a history from a real or a simulated cluster, and check it:
      synod bench mixed --history h.jsonl && synod check h.jsonl
      synod lab run database --drawn --history h.jsonl && synod check h.jsonl

  Check whether a running cluster is fast enough:
      synod check perf

The exit code is 0 if the history satisfies the model, 1 if it violates it,
2 if the result is unknown, and 64 if the file is not a history.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, disable_help_subcommand = true)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
// clap names a group after its struct, and the history's has the same name.
#[group(skip)]
pub struct Arguments {
    #[command(subcommand)]
    cluster: Option<ClusterCheck>,
    #[command(flatten)]
    history: synod_check_cli::Arguments,
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    match &arguments.cluster {
        Some(check) => synod_ctl::check::run(context, check),
        None => synod_check_cli::run(&arguments.history),
    }
}
