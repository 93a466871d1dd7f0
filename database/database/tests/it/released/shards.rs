//! A divided keyspace, whose traffic the released types carry under other names.

use synod_database::auth::{AuthChange, AuthError, Caller};
use synod_database::backup::PageOrder;
use synod_database::shard_map::{ShardChange, ShardError, ShardMap};
use synod_database::{Job, routing};
use synod_machine::{Mono, Output, RequestId, Worker};
use synod_storage::mvcc::{
    Compare, CompareResult, CompareTarget, CopyPage, KeyRange, Operation, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};

use super::*;

/// The plan that gives the keys below `m` to `low`, and the others to `high`.
pub fn division(map: &ShardMap, low: NodeId, high: NodeId) -> Command {
    let mut plan = map.unchanged();
    plan.shards = vec![("".into(), [low].into()), ("m".into(), [high].into())];
    Command::Auth(Caller::Member, AuthChange::Shards(ShardChange::Plan(plan)))
}

/// Puts `z` if `a` exists.
pub fn transaction() -> Operation {
    let (range, result, target) = (KeyRange::key("a"), CompareResult::Greater, CompareTarget::Version(0));
    let success = vec![RequestOp::Put(PutRequest { key: "z".into(), ..PutRequest::default() })];
    Operation::Txn(TxnRequest {
        compare: vec![Compare { range, result, target }],
        success,
        failure: Vec::new(),
    })
}

/// Member 1 holds nothing, member 2 has the key `a`, and member 3 the key `z`.
fn divided() -> World {
    let mut world = founded(&THREE, &[FIRST]);
    let plan = division(&ShardMap::default(), THREE[1], THREE[2]);
    assert_eq!(ask(&mut world, ME, plan), Reply::Completed);
    pass(&mut world, 5_000);
    assert_eq!(summary(ask(&mut world, ME, Command::Propose(put("a", 0)))), "applied at 2");
    assert_eq!(summary(ask(&mut world, ME, Command::Propose(transaction()))), "applied at 3");
    world
}

/// Gives the replica of member 1 a job of the driver's own.
fn work(world: &mut World, id: RequestId, job: Job) -> Reply {
    let mut out = Output::default();
    world.environment.0.get_mut(&ME).unwrap().work(Mono::ZERO, job, &mut out);
    out.done.into_iter().for_each(|done| world.step(ME, Input::Done(done)));
    pass(world, 100);
    world.reply(id).expect("the other members have answered").clone()
}

#[test]
fn a_transaction_spans_shards_that_its_member_lacks() {
    let mut world = divided();
    let replica = world.environment.0[&ME].get(FIRST).unwrap();
    assert!(replica.held_keys().spans().is_empty() && replica.is_divided());
    assert!(world.machine(ME).unwrap().group(FIRST).unwrap().is_divided());
    for consistency in [Consistency::Linearizable, Consistency::Serializable] {
        assert_eq!(summary(ask(&mut world, ME, read("z", consistency))), "1 found at 3");
    }
}

#[test]
fn a_driver_recognizes_decisions_and_quick_jobs() {
    let mut world = divided();
    world.work_at_once = false;
    let id = world.command(ME, Command::Propose(transaction()));
    let (mut decided, mut quick) = (Vec::new(), 0);
    while world.reply(id).is_none() {
        for me in THREE {
            while let Some(job) = world.node(me).jobs.pop_front() {
                quick += usize::from(routing::is_quick(&job));
                let (mut out, now) = (Output::default(), world.now);
                world.environment.0.get_mut(&me).unwrap().work(now, job, &mut out);
                decided.extend(out.done.iter().filter_map(routing::decided_sequence));
                world.replies.extend(out.replies.into_iter().map(|(id, reply)| (now, me, id, reply)));
                out.done.into_iter().for_each(|done| world.step(me, Input::Done(done)));
            }
        }
        world.advance();
    }
    assert_eq!(decided, [id.0]);
    assert!(quick >= 2, "expected a request and a response about one key, found {quick} quick jobs");
}

#[test]
fn a_driver_reads_the_keys_of_other_members() {
    let mut world = divided();
    let mut ids = (1 << 62..).map(RequestId);
    let mut run = |world: &mut World, job: &dyn Fn(RequestId) -> Job| {
        let id = ids.next().unwrap();
        work(world, id, job(id))
    };
    let all = RangeRequest { range: KeyRange::all(), ..RangeRequest::default() };
    for consistency in [Consistency::Linearizable, Consistency::Serializable] {
        let key = run(&mut world, &|id| routing::read_job(id, get("a"), consistency));
        let page = run(&mut world, &|id| routing::page_job(id, &all, consistency));
        assert_eq!([key, page].map(summary), ["1 found at 3", "2 found at 3"]);
    }
    let compacted = world.environment.0[&ME].get(FIRST).unwrap().compacted();
    let (mut order, mut pages) = (PageOrder::new(compacted, 3), 0);
    while let Some(wanted) = order.wanted() {
        let reply = run(&mut world, &|id| routing::copy_job(id, wanted, compacted, 3));
        let Reply::Read { answer: Ok(Answer::Range(page)), .. } = reply else { panic!("found {reply:?}") };
        order.advance(&CopyPage::of(&page.kvs[0].value).unwrap()).unwrap();
        pages += 1;
    }
    assert!(pages >= 2, "expected pages of both shards, found {pages}");
}

#[test]
fn the_errors_of_shards_are_denials() {
    let mut world = divided();
    let denied = |error| Reply::Denied(AuthError::Shards(error));
    assert_eq!(ask(&mut world, ME, division(&ShardMap::default(), ME, ME)), denied(ShardError::MapChanged));
    world.crash(THREE[2], 0);
    pass(&mut world, 5_000);
    let too_few = ShardError::TooFewReplicas { in_touch: 0, replicas: 1 };
    assert_eq!(ask(&mut world, ME, Command::Propose(put("z", 0))), denied(too_few));
    assert_eq!(ask(&mut world, ME, read("z", Consistency::Linearizable)), denied(ShardError::Unreachable));
}
